"""A worker's events: their listeners, and which event ends an attempt.

The listeners of an attempt are called where its processor executes, so they get the real exception, and share context
variables with the processor. If that thread is stuck, or that child has died, another thread of the worker calls them.
No listener is called on the event loop, because it may block.
"""

import asyncio
import contextlib
import difflib
import inspect
import time
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass, field
from typing import Any, Literal, get_args

from . import _sentry
from ._errors import AttemptStopped, cause_of, throttled_in
from ._journal import calling_run
from ._lease import Ending, Lease, logger
from ._model import Json

Event = Literal["ready", "child_started", "started", "completed", "failed", "stopped", "suspended", "error", "fatal"]
Listener = Callable[..., object]

_OF_ATTEMPTS = ("started", "completed", "failed", "stopped", "suspended")
IN_CHILDREN = ("child_started", *_OF_ATTEMPTS)


@dataclass(frozen=True)
class Attempt:
    """An attempt of a run, as listeners and `current_run` describe it. `raw` has all fields, as `Context.raw` does."""

    id: str
    """The run's id."""
    processor: str
    job: str | None
    attempt: int
    """Counted from 1."""
    labels: Mapping[str, str]
    raw: Json = field(repr=False)
    ran: float = 0
    """In an event that ends the attempt: the seconds since "started"."""
    is_final: bool = False
    """In an event that ends the attempt: the run ends with it, and is not executed again."""


def current_run() -> Attempt | None:
    """Returns the run whose processor, middleware or listener executes the current code. Of a batch, the first run."""
    run = calling_run()
    return None if run is None else _attempt_of(run)


def _attempt_of(run: Json, ran: float = 0, is_final: bool = False) -> Attempt:
    return Attempt(run["id"], run["processor"], run["job"], run["attempt"], run.get("labels", {}), run, ran, is_final)


class Listeners:
    def __init__(self, by_event: Mapping[str, Sequence[Listener]] | None = None) -> None:
        self.by_event = {name: tuple((by_event or {}).get(name, ())) for name in get_args(Event)}
        self.around: Callable[[], AbstractContextManager[object]] = contextlib.nullcontext
        """Is entered around the listeners of each event."""

    @property
    def observe_attempts(self) -> bool:
        return any(map(self.by_event.get, _OF_ATTEMPTS)) or _sentry.is_set_up()

    def of(self, event: str) -> tuple[Listener, ...]:
        if event not in self.by_event:
            similar = [f"did you mean {each!r}?" for each in difflib.get_close_matches(str(event), self.by_event, 1)]
            raise ValueError(
                f"a worker has no event {event!r}: {''.join(similar) or 'use ' + ', '.join(self.by_event)}"
            )
        return self.by_event[event]

    def emit(self, loop: Callable[[], asyncio.AbstractEventLoop], event: Event, *details: object) -> None:
        """An `async` listener executes on the loop, and this waits for it. Only "child_started" raises their errors."""
        with self.around() if self.by_event[event] else contextlib.nullcontext():
            for listener in self.by_event[event]:
                try:
                    if inspect.isawaitable(pending := listener(*details)):
                        asyncio.run_coroutine_threadsafe(_awaited(pending), loop()).result()
                except BaseException:
                    if event == "child_started":
                        raise
                    logger.exception("a listener for the event %r has failed; no run is affected", event)


async def _awaited(pending: Awaitable[object]) -> None:
    await pending


class Observer:
    """Emits the events of one call of a processor. Its methods block."""

    def __init__(self, lease: Lease, listeners: Listeners) -> None:
        self._lease, self._listeners, self._start = lease, listeners, time.monotonic()

    def started(self) -> None:
        for each in self._lease.members:
            self._listeners.emit(lambda: self._lease.loop, "started", _attempt_of(each.run))

    def ended(self, endings: Sequence[Ending]) -> None:
        ran = time.monotonic() - self._start
        for lease, ending in zip(self._lease.members, endings, strict=True):
            event, detail, is_final = _end_of(lease, *ending)
            if event == "failed" and is_final:
                try:
                    _sentry.report(lease.run, detail)
                except Exception:
                    logger.exception("run %s could not be reported to Sentry", lease.run["id"])
            self._listeners.emit(lambda: self._lease.loop, event, _attempt_of(lease.run, ran, is_final), detail)


def _end_of(lease: Lease, operation: str, body: Json) -> tuple[Event, Any, bool]:
    """Returns the event, its second argument, and whether the run ends."""
    run, error = lease.run, lease.error
    if lease.cause in ("lease-lost", "worker-stops"):
        # A run with a single attempt never starts twice.
        return "stopped", lease.cause, run["attemptsMax"] == 1
    if operation == "suspensions" or "throttle" in body:
        return "suspended", throttled_in(cause_of(error)), False
    if "error" not in body:
        # A run that was executed again to undo its work ends as cancelled.
        if run.get("isCancelled"):
            return "stopped", "cancelled", True
        return ("suspended", None, False) if "restart" in body else ("completed", lease.result, True)
    if lease.cause == "cancelled":
        will_undo = (lease.has_stored or run.get("steps")) and not run.get("isCancelled")
        return "stopped", "cancelled", not will_undo
    if error is None or (lease.cause == "timed-out" and isinstance(cause_of(error), asyncio.CancelledError)):
        stopped = AttemptStopped("timed-out" if lease.cause == "timed-out" else "crashed", body["error"])
        stopped.__cause__, error = error, stopped
    return "failed", error, bool(body.get("final")) or run["attemptsMax"] <= run["attempt"]
