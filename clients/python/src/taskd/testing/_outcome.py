"""Turns what the server says about a test's runs into results, errors and the test's lists."""

from collections.abc import Callable, Mapping
from typing import Any, Literal

from .._error_copies import error_from
from .._errors import AskRejected, AttemptStopped, Cancelled, Conflict, TaskdError
from .._model import Json
from .._payloads import Payload
from .._values import converted
from ._plan import Plan

Problem = Literal["failed", "unreached", "unknown", "refused", "kept"]


class UndoIncomplete(TaskdError):
    """A real run would end with `is_undo_incomplete`. `__cause__` is the error that has begun the undoing."""

    def __init__(self, steps: Mapping[str, Problem], message: str = "") -> None:
        super().__init__(steps, message)
        self.steps = steps
        """Why the work of each of these steps may be left."""

    def __str__(self) -> str:
        return ": ".join(filter(None, ["the undoing is incomplete", self.args[1]]))


def error_of_end(end: Json, errors: Mapping[Any, BaseException]) -> BaseException | None:
    """Returns None for a success. `errors` are those of the executions, by lease token."""
    if "error" not in end:
        return None
    error: BaseException
    if end.get("isCancelled"):
        error = Cancelled("the run was cancelled")
    elif end.get("isOverdue"):
        error = AttemptStopped("timed-out", "the run has not ended within its finish_within")
    elif end.get("hasTimedOut"):
        error = AttemptStopped("timed-out", "the attempt has timed out")
    else:
        error = errors.get(end.get("leaseToken"), TaskdError(end["error"]))
    if "undoLeft" not in end:
        return error
    incomplete = UndoIncomplete(end["problems"], end["undoLeft"])
    incomplete.__cause__ = error
    return incomplete


def reply_to(name: str, index: int, lists: Json, run_id: str, returns: Any) -> Any:
    """Returns or raises what `ask` does, for the signal with this index."""
    reply = next((each for each in lists["replies"] if each["signal"] == index), None)
    if reply is None:
        remedy = "if it replies later, use signal, advance and the option replies"
        raise Conflict(f"run {run_id} has not replied to the signal {name!r}: {remedy}")
    if "error" in reply:
        message = f"run {run_id} has rejected the signal: {reply['error']}"
        raise AskRejected(message, run_id) from error_from(reply["errorFields"])
    return converted(Payload.of(reply, "value"), Any if returns is None else returns, f"the reply to signal {name!r}")


class Lists:
    """Fills the lists among a test's options. What they had before the test stays."""

    def __init__(self, plan: Plan) -> None:
        readers: dict[str, Callable[[Json], list[Any]]] = {
            "output": lambda all: [*map(_values, all["output"])] if plan.is_batch else _values(all["output"][0]),
            "log": lambda all: [line for text in all["log"] for line in text.split("\n")],
            "payments": lambda all: all["payments"],
            "statuses": lambda all: _values(all["statuses"]),
            "restarts": lambda all: _values(all["restarts"]),
            "replies": lambda all: [*map(_reply, all["replies"])],
            "refused_signals": lambda all: all["refusedSignals"],
            "unread_signals": lambda all: [plan.signals[index] for index in all["unreadSignals"]],
        }
        given = plan.options
        self._lists = [(given[name], len(given[name]), read) for name, read in readers.items() if name in given]

    def fill(self, lists: Json) -> None:
        for given, start, read in self._lists:
            given[start:] = read(lists)


def _values(listed: list[Json]) -> list[Any]:
    return [Payload.of(each, "value").value() for each in listed]


def _reply(reply: Json) -> Json:
    answer = {"error": reply["error"]} if "error" in reply else {"value": Payload.of(reply, "value").value()}
    return {"signal": reply["signal"], "name": reply["name"], **answer}
