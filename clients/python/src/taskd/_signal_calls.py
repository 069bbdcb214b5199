"""The requests of `signal` and `ask`, for both clients."""

import math
import time
from collections.abc import Generator
from dataclasses import dataclass
from typing import Any

from ._answers import SentSignal, sent_signal_of
from ._early_ids import run_path
from ._errors import InvalidRequest, OutcomeUnknown, ResultTimeout, Unavailable
from ._http import Request, path_of
from ._model import Duration, Json, RunKey, seconds
from ._packing import pack
from ._payloads import Payload
from ._signal_types import check_signal_name
from ._submissions import Submission, body_of
from ._submittable import Submittable
from ._values import converted

_FIRST_POLL_SECONDS = 1
"""Short, because only its answer has the ticket with which the wait outlasts a server."""
_POLL_SECONDS = 30
_ASK_AGAIN = "to wait again without a second signal, give each of these calls the same idempotency_key"


@dataclass(frozen=True)
class Outgoing:
    """A signal, and the path of its run."""

    path: str
    body: Json
    is_for_task: bool
    app: str | None
    """Only for a run that is named by its key."""

    def request(self) -> Request:
        return self.post("messages" if self.is_for_task else "signals")

    def post(self, operation: str, **options: Any) -> Request:
        is_keyed = bool(self.body.get("idempotencyKey"))
        return Request("POST", f"{self.path}/{operation}", self.body, repeatable=is_keyed, **options)

    def sent(self, answer: Json) -> SentSignal | None:
        return sent_signal_of(answer) if self.is_for_task else None


def outgoing(
    target: str | RunKey | Submittable[Any],
    given: tuple[Any, ...],
    about: str | None,
    key: str | None,
    submit: Submission | None,
) -> Generator[Request, Any, Outgoing]:
    """`given` has the parameters after the target: the name and the value, and for a task, first its arguments."""
    if not isinstance(about, str | None):
        raise InvalidRequest(f"about is {about!r}: give a text")
    if isinstance(target, Submittable):
        if submit is not None or len(given) > 3 or not isinstance(given[1], str):
            raise TypeError(f"after the task {target.name!r}, give its arguments, the signal's name, and its value")
        arguments, name, value = given[0], given[1], given[2] if len(given) == 3 else None
        check_signal_name(name)
        payload, submit = target._carried_signal(name, value), _start(target, arguments)
        path = path_of("apps", target._app, "idempotency-keys", str(submit["idempotency_key"]))
    elif len(given) > 2:
        raise TypeError("after a run's id or key, give only the signal's name and its value")
    else:
        name, value = given
        payload = pack(value, f"the value of signal {name!r}")
        path = yield from run_path(target)
    is_for_task = isinstance(target, Submittable)
    app = target._app if isinstance(target, Submittable) else target.app if isinstance(target, RunKey) else None
    body = {"name": name, **payload.fields("value")} | ({} if submit is None else {"submit": body_of(submit, app)})
    if about is not None:
        body["about"] = about
    return Outgoing(path, body if key is None else {**body, "idempotencyKey": key}, is_for_task, app)


def _start(task: Submittable[Any], arguments: Any) -> Submission:
    """Returns the run that a signal starts if the key is free."""
    run: Submission = {"processor": task.name}
    run.update(task._run_options(arguments, {}))
    if not run.get("idempotency_key"):
        cause = f"task {task.name!r} has no idempotency_key for these arguments, so a signal can't find its run"
        raise InvalidRequest(f"{cause}: declare one, or give the run's id to client.signal or client.ask")
    return run


class ReplyWait:
    """Surrounds the requests of one `ask`. Send `request` until `is_over` accepts its answer."""

    def __init__(self, signal: Outgoing, timeout: Duration | None) -> None:
        if timeout is not None and seconds(timeout) < 0:
            raise InvalidRequest(f"timeout is {timeout!r}: pass 0 seconds or more, or None for no limit")
        self._signal = signal
        self._end = math.inf if timeout is None else time.monotonic() + seconds(timeout)
        self._accepted: Json | None = None
        self._pause = _FIRST_POLL_SECONDS / 2

    def pause(self) -> float | None:
        """For a call that polls: the seconds until its next request. None until the signal is sent."""
        if self._accepted is None:
            return None
        self._pause = min(1.5 * self._pause, _POLL_SECONDS)
        return min(self._pause, self._end - time.monotonic())

    def request(self, held_max: float = _POLL_SECONDS) -> Request:
        held = max(0, min(held_max if self._accepted else _FIRST_POLL_SECONDS, self._end - time.monotonic()))
        query = f"?waitMs={math.ceil(1000 * held)}"
        options: Json = {"end": self._end, "held": held}
        if self._accepted is None:
            return self._signal.post(f"asks{query}", **options)
        return Request("GET", path_of("replies", self._accepted["ticket"]) + query, repeatable=True, **options)

    def is_over(self, answer: Json) -> bool:
        self._accepted = self._accepted or answer
        if not answer["isReplied"] and time.monotonic() >= self._end:
            cause = f"run {self._accepted['id']} has got the signal, but no reply has come in time"
            raise ResultTimeout(f"{cause}: {_ASK_AGAIN}")
        return bool(answer["isReplied"])

    def reply(self, answer: Json, returns: Any) -> Any:
        field = f"the reply to signal {self._signal.body['name']!r}"
        return converted(Payload.of(answer, "value"), Any if returns is None else returns, field)

    def __enter__(self) -> ReplyWait:
        return self

    def __exit__(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        # `Unavailable` would promise that nothing was changed.
        if self._accepted and isinstance(error, Unavailable):
            cause = f"run {self._accepted['id']} has got the signal, but its reply can't be read ({error})"
            raise OutcomeUnknown(f"{cause}: {_ASK_AGAIN}") from error
