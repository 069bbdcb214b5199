"""The part of a context that never waits, so it is the same for sync and `async` code."""

import asyncio
import contextlib
import logging
from collections.abc import Awaitable, Callable, Coroutine, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from functools import cached_property, partial
from typing import Any, NoReturn, cast, get_args, get_origin

from .._annotations import result_type
from .._costs import checked_used, checked_uses
from .._errors import InvalidRequest
from .._journal import Journal, Try
from .._lease import Lease, RunLogger
from .._model import Duration, Json
from .._packing import pack
from .._payloads import Payload
from .._payments import correct_batch
from .._processor import Processor, checked_catch_up
from .._restart import Restart
from .._retry import Retry, checked_retry
from .._sending import carried
from .._signal_types import check_signal_name
from .._time_limits import checked_timeout
from .._times import time_of
from .._turns import Ask
from .._undo import Undo, UndoFunction, declared_undo
from .._values import UnknownClass, converted
from .fields import call_fields

_WAIT_NAMES_MAX = 100


def _ignored(value: object) -> None:
    """The conversion for an undo, whose value no code reads."""


@dataclass(frozen=True)
class Step:
    """The checked arguments of a step or an undo."""

    ask: Ask
    work: Callable[[str], object]
    retry: Retry | None
    timeout: float | None
    typed: Callable[[Payload], Any] = _ignored
    """Converts the stored value."""


class BaseContext:
    def __init__(self, lease: Lease, journal: Journal, processor: Processor[..., Any]) -> None:
        self._lease, self._journal, self._processor = lease, journal, processor
        self.raw: Json = lease.run
        """All fields of the run, such as `part` and `parts`."""
        self.run_id: str = self.raw["id"]
        self.job: str | None = self.raw["job"]
        self.labels: Mapping[str, str] = self.raw.get("labels", {})
        """The run's children inherit them."""
        self.attempt: int = self.raw["attempt"]
        """Counted from 1."""
        self.attempts_max: int = self.raw["attemptsMax"]
        """How many attempts the run may use."""
        self.is_last_attempt: bool = self.attempts_max <= self.attempt
        """The run becomes a dead letter if this attempt fails. `NonRetryable` and `start_within` can end it earlier."""
        self.fire: datetime | None = time_of(self.raw.get("fire"))
        """The time in the job's schedule that the run is for."""
        self.deadline: datetime | None = time_of(self.raw["deadline"])

    @property
    def stable_id(self) -> str:
        """A UUID that is the same in each attempt and replay, so it can make an effect outside steps happen once.

        It changes with `restart`, and in the replay of a run that was undone.
        """
        return str(self.raw["stableId"])

    @cached_property
    def after(self) -> Mapping[str, Json]:
        """For a job with `after`: the upstream runs by job, each with its `runId`, and its result as `value`."""
        upstream = self.raw.get("after", {}).items()
        return {
            job: {**run, "value": Payload.of(run, "value").value(f"the result of {job!r}")} for job, run in upstream
        }

    @cached_property
    def log(self) -> logging.Logger:
        """Writes to the run's log, from INFO up. The records also reach your own handlers, with a field `run_id`."""
        return RunLogger(self._lease)

    def progress(self, done: float, text: str = "") -> None:
        """Says how much of the run is done, from 0 to 1. Never blocks."""
        self._lease.set_progress(done, text)

    def check(self) -> None:
        """Raises `Interrupted` if the run was cancelled or has timed out, or if the worker has given it up.

        In a batch, it raises only when that holds for all runs. In a step, it also raises after the step's `timeout`.
        If you catch that error and return, the attempt or the step has not succeeded.
        """
        self._journal.check_try()
        if self._lease.await_stop(0) and (self._lease.batch or self._lease).stopping.is_set():
            self._journal.found_stop()
            self._lease.check()

    def restart(self, arguments: Any = None) -> NoReturn:
        """Write `return ctx.restart(arguments)`. The run then begins again with these arguments, usually a dict.

        It has no steps and no attempts used, and its steps get new idempotency keys. It keeps its id, key, labels,
        status and unread signals. Arguments that don't fit raise `InvalidRequest`. If the processor returns anything
        else after this call, the run becomes a dead letter. After a cancel, it raises `Cancelled`.

        The run first waits for the children whose tasks are not cancelled. It fails with the error of such a task if
        no code has looked at that.

        Don't call it inside a step. For mypy, annotate a flow that restarts and has no result with `-> object`, not
        `-> None`.
        """
        self._journal.check_restart()
        sent, _ = self._processor._carried(arguments)
        restart = Restart(Payload(None) if arguments is None else sent.copy())
        self._journal.has_called_restart = True
        return restart  # type: ignore[misc]  # `NoReturn` fits the processor's own return type.

    def _signals_of(self, given: str | Sequence[str]) -> str | list[str]:
        """Checks the first argument of `wait_for`."""
        if not isinstance(given, Sequence) or not (isinstance(given, str) or 0 < len(given) <= _WAIT_NAMES_MAX):
            what = f"a list of {len(given)} names" if isinstance(given, Sequence) else repr(given)
            raise InvalidRequest(f"wait_for got {what}: give a name, or a list of 1 to {_WAIT_NAMES_MAX}")
        for name in [given] if isinstance(given, str) else given:
            check_signal_name(name)
            if self._processor._signals is not None:
                self._processor._signals.check_name(name)
        return given if isinstance(given, str) else list(dict.fromkeys(given))

    def _received(self, signals: str | list[str], stored: Json, returns: Any) -> Any:
        """Returns the value of the signal that ended a wait. Raises `InvalidRequest` if that can't be converted."""
        name, types = stored.get("signal", signals), self._processor._signals
        if stored.get("form") == "undecodable":
            raise InvalidRequest(
                f"signal {name!r} can't be decoded (it is not JSON): send it from a client without a codec"
            )
        payload = Payload.of(stored, "value")
        if types is not None:
            value = self._journal.acceptance.signal(stored, lambda: types.convert(name, payload))
        else:
            value = payload.json if self._processor.plain_json else payload.value(f"the value of signal {name!r}")
        return value if returns is None else _typed(name, returns, payload)

    def _correction(self, totals: Mapping[str, int], step: str | None) -> Coroutine[Any, Any, None]:
        """Checks the arguments of `used` on the caller's thread. The coroutine stores them on the event loop."""
        used, tried = checked_used(totals), self._journal.try_for("used", step)
        if batch := self._processor.batch:
            return correct_batch(self._lease, used, batch.uses or ())
        return self._journal.correct(used, tried)

    def _step(
        self,
        name: str,
        work: Callable[[str], object],
        *,
        retry: Retry | None,
        timeout: Duration | None,
        undo: UndoFunction | None,
        undo_retry: Retry | None,
        uses: Mapping[str, int] | None,
        cancellable: bool,
        catch_up: bool | None,
        returns: Any,
    ) -> Step:
        """Checks the arguments of `step`."""
        retry, limit = checked_retry(retry) or self._processor.step_retry, checked_timeout(name, timeout)
        typed = self._conversion(name, returns, work)
        declared = declared_undo(name, undo, undo_retry, retry=retry, timeout=limit, typed=typed)
        ask = self._journal.ask(
            "step", name, cancellable, checked_uses(uses), declared, catch_up=self._catches_up(catch_up)
        )
        return Step(ask, work, retry, limit, typed)

    def _catches_up(self, given: bool | None) -> bool:
        return self._processor.catch_up if given is None else checked_catch_up(given)

    def _carried(self, step: Step, result: object) -> Json:
        """Returns the fields to store for a step. The work is done, so the value need not fit its annotation."""
        field = f"the value of {step.ask.name!r}"
        payload = pack(result, field, "result")
        with contextlib.suppress(Exception):
            payload, _ = carried(result, field, step.typed, payload=payload, purpose="result")
        return payload.fields("result")

    def _was_interrupted(self, tried: Try, error: Exception) -> bool:
        """True if the error may be the function's reaction to a stop."""
        has_noticed = tried.has_noticed_stop or self._journal.has_found_stop
        has_noticed |= isinstance(error.__context__, asyncio.CancelledError)
        return has_noticed and self._lease.stopping.is_set()

    def _check_return(self, tried: Try) -> None:
        """A function that returns because of a stop may have done only a part of its work."""
        if tried.has_noticed_stop:
            self._lease.check()

    def _child(
        self,
        name: str,
        processor: str | Processor[..., Any],
        arguments: Any,
        app: str | None,
        options: Mapping[str, Any],
        *,
        keep: bool,
    ) -> Json | Exception:
        """Returns the fields that submit a call's child. A call that is already stored needs none."""
        if name in self._journal.turns.stored:
            return {}
        fields = call_fields(processor, arguments, app, options, self.raw["app"])
        return fields | {"keep": True} if keep and isinstance(fields, dict) else fields

    def _undo_of_call(
        self, name: str, processor: object, undo: UndoFunction | None, undo_retry: Retry | None, returns: Any
    ) -> Undo | None:
        typed = self._conversion(name, returns, processor)
        return declared_undo(name, undo, undo_retry, retry=self._processor.step_retry, timeout=None, typed=typed)

    def _conversion(self, name: str, returns: Any, source: object) -> Callable[[Payload], Any]:
        """Converts a value to `returns`, or else to the return type of the function that has made it."""
        if returns is None and self._processor.plain_json:
            return lambda payload: payload.json
        if returns is None and isinstance(source, Processor):
            return source._result
        if returns is None and not callable(source):  # A child that is called by its name may be of any language.
            return partial(_typed, name, Any)
        if returns is None:
            returns = result_type(cast("Callable[..., Any]", source))
            if get_origin(returns) in (Awaitable, Coroutine, asyncio.Future, asyncio.Task):
                returns = (Any, *get_args(returns))[-1]
        return lambda payload: _typed(name, returns, payload.where("lost"))


def _typed(name: str, returns: Any, payload: Payload) -> Any:
    field = f"the value of {name!r}"
    try:
        return converted(payload, returns, field)
    except UnknownClass:  # such as a library's subclass of dict
        return payload.value(field)
