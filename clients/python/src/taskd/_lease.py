"""A run that this worker holds: its requests, its log, and whether it must stop."""

import asyncio
import contextlib
import functools
import logging
import threading
from collections import deque
from collections.abc import Callable, Sequence
from typing import Any, Literal, Protocol

from ._error_classes import ErrorClasses
from ._errors import Interrupted, TaskdError
from ._log_secrets import remove_secrets
from ._model import Json

logger = logging.getLogger("taskd")
logger.addFilter(remove_secrets)

_LINES_MAX = 10_000
_LINE_LENGTH_MAX = 8_192
_BATCH_LENGTH = 100_000
_GATHER_SECONDS = 0.04
STORING = frozenset(("steps", "sleeps", "waits", "calls", "patches", "wait-groups", "statuses", "replies"))

StopCause = Literal["cancelled", "timed-out", "lease-lost", "worker-stops"]
Ending = tuple[str, Json]
"""The operation that ends an execution, and its body."""


class LeaseHolder(Protocol):
    """What a lease needs from the worker's session."""

    def throttled(self, lease: Lease, budget: str | None) -> None: ...

    def wake(self, lease: Lease, busy_ms: int | None, warning: str | None) -> None: ...

    async def post(self, lease: Lease, operation: str, body: Json, retry_for: float) -> Any: ...


class Lease:
    """Other threads may call only `check`, `await_stop`, `notice`, `call_later`, `write` and `set_progress`."""

    steps_executing = 0
    is_copy = False
    """`check_open_runs` executes the run's copy."""
    may_finish_step = False
    """The stop is a cancel without force, or a suspension, so the server waits for the steps that are executing."""
    late_undo_seconds = 3_600
    """How long the undoing of a step waits for a function that goes on after its timeout."""
    batch: BatchLease | None = None
    cause: StopCause | None = None
    """None unless the run must stop, and also if it stops for a suspension."""
    noticed: frozenset[StopCause | None] = frozenset()
    """The causes of the stops that the code has learned of. A batch has them for all its runs."""
    error: BaseException | None = None
    """The error that has ended the execution."""
    result: object = None
    """What the processor has returned."""
    has_late_try = False
    """The execution has ended while the function of a step goes on."""
    has_stored = False
    """This execution has added to the run's steps."""
    on_stop_waits: Callable[[], object] | None = None
    """Called after `on_stop`, so that the threads which linger in waits end too."""

    def __init__(self, session: LeaseHolder, run: Json) -> None:
        self.session, self.run = session, run
        self.token: int = run["leaseToken"]
        self.loop = asyncio.get_running_loop()
        self.stopping = threading.Event()
        self.why = ""
        self.on_stop: Callable[[], object] = lambda: None
        self.is_abandoned = False
        self.is_repeating: bool = run.get("isResumed", False)
        """True while the code repeats what an earlier execution has done, and has logged."""
        self._lines: deque[str] = deque()
        self._dropped = 0
        self._progress: deque[Json] = deque(maxlen=1)
        self._is_woken = False
        self._is_closed = False
        self._sender: asyncio.Task[None] | None = None

    @property
    def members(self) -> Sequence[Lease]:
        """The leases of the runs that the processor's call is for."""
        return (self,)

    @property
    def is_undoing(self) -> bool:
        return bool(self.run.get("isUndoing"))

    def awaits_undoing(self, has_failed_for_good: bool) -> bool:
        """True if the run is undone after this execution, and the server waits for that."""
        return not self.is_abandoned and (self.may_finish_step if self.cause else has_failed_for_good)

    def stop(self, why: str, cause: StopCause | None = None) -> None:
        if not self.stopping.is_set():
            self.why, self.cause = why, cause
            self.stopping.set()
            self.on_stop()
            if self.on_stop_waits:
                self.on_stop_waits()

    def abandon(self, why: str, cause: StopCause = "lease-lost") -> None:
        """Stops the run without a report. The server gives it to a worker again, and counts no failed attempt."""
        self.is_abandoned, self.cause = True, cause
        self.stop(why, cause)

    def give_up(self, error: TaskdError) -> None:
        """Abandons the run, because a request for it has failed."""
        if not self.stopping.is_set():
            logger.warning("run %s is given up, and will be executed again: %s", self.run["id"], error)
        self.abandon(str(error))

    def throttled(self, budget: str | None) -> None:
        """The worker begins no run that this run's throttle covers, until the server knows of it."""
        self.session.throttled(self, budget)

    def wake(self, busy_ms: int | None, warning: str | None) -> None:
        """Has the run executed again after its suspension, even if none of its waits has ended.

        Writes `warning` to the run's log. Without `busy_ms`, it does only that.
        """
        self.session.wake(self, busy_ms, warning)

    def stay_longer(self, busy_ms: int) -> None:
        """Like `wake`, for work that was cut off, and so may be endless."""
        self.wake(busy_ms, None)

    @functools.cached_property
    def error_classes(self) -> ErrorClasses:
        return ErrorClasses()

    def count_steps(self, change: int) -> None:
        self.steps_executing += change

    def step_failed(self, error: Exception) -> None:
        """A step's function has raised. Only the test kit needs to know."""

    def check(self) -> None:
        if (self.batch or self).stopping.is_set():
            (self.batch or self).notice()
            raise Interrupted(self.why)

    def await_stop(self, timeout: float | None) -> bool:
        """The code looks for a stop."""
        return self.stopping.is_set() if timeout == 0 else self.stopping.wait(timeout)

    def notice(self) -> None:
        """The code learns that this run must stop."""
        (self.batch or self).noticed |= {self.cause}

    @property
    def is_stop_noticed(self) -> bool:
        """The runs of a batch time out together, so code may look at only one of them."""
        return self.cause is not None and self.cause in (self.batch or self).noticed

    async def post(self, operation: str, body: Json, *, retry_for: float = 30) -> Any:
        self.has_stored |= operation in STORING
        return await self._post(operation, body, retry_for)

    async def _post(self, operation: str, body: Json, retry_for: float) -> Any:
        return await self.session.post(self, operation, body, retry_for)

    def call_later(self, send: Callable[[], object]) -> None:
        """Calls `send` on the event loop, after a moment in which more to send can come."""
        with contextlib.suppress(RuntimeError):  # A thread can outlive the loop.
            self.loop.call_soon_threadsafe(self.loop.call_later, _GATHER_SECONDS, send)

    def write(self, text: str) -> None:
        if self.is_repeating:
            return
        if len(self._lines) < _LINES_MAX:
            self._lines.append(text[:_LINE_LENGTH_MAX])
        else:
            self._dropped += 1
        self._wake_sender()

    def warn(self, text: str) -> None:
        """Writes a warning about the processor's code, as `ctx.log` would."""
        if not self.is_repeating:
            RunLogger(self).warning(text)

    def set_progress(self, done: float, text: str) -> None:
        if self.is_repeating:
            return
        self._progress.append({"progress": min(1, max(0, done)), "text": text[:_LINE_LENGTH_MAX]})
        self._wake_sender()

    async def close_log(self) -> None:
        """Sends what is left of the log. The server takes no lines after the report."""
        self._start_sender()
        self._is_closed = True
        if self._sender is not None:
            await self._sender

    def _wake_sender(self) -> None:
        if not self._is_woken:
            self._is_woken = True
            if self.batch:
                return self.batch.call_later(self._start_sender)
            with contextlib.suppress(RuntimeError):  # A thread can outlive the loop.
                self.loop.call_soon_threadsafe(self._start_sender)

    def _start_sender(self) -> None:
        self._is_woken = False
        if (self._lines or self._progress) and not self._is_closed and (self._sender is None or self._sender.done()):
            self._sender = asyncio.create_task(self._send_logs())

    async def _send_logs(self) -> None:
        while (self._lines or self._progress) and not self.is_abandoned:
            try:
                if self._lines:
                    await self.post("logs", {"text": self._next_batch()}, retry_for=2)
                if self._progress:
                    await self.post("logs", self._progress.pop(), retry_for=2)
            except TaskdError as error:
                logger.warning("run %s: log lines were lost: %s", self.run["id"], error)
                self._lines.clear()

    def _next_batch(self) -> str:
        batch, length = [], 0
        while self._lines and length < _BATCH_LENGTH:
            batch.append(self._lines.popleft())
            length += len(batch[-1]) + 1
        if self._dropped and not self._lines:
            batch.append(f"({self._dropped} lines were dropped, because they came faster than they could be sent)")
            self._dropped = 0
        return "\n".join(batch)


class BatchLease(Lease):
    """Stands for the leases of a batch in their one slot. The call must stop only when all its runs must."""

    def __init__(self, members: Sequence[Lease]) -> None:
        self._members, self._left = members, len(members)
        self.run, self.stopping = members[0].run, threading.Event()
        self.why, self.on_stop, self.is_abandoned = "", lambda: None, False
        self.on_member_stop: Callable[[Lease], object] = lambda _: None
        self.has_stored_output = False
        self._sends: deque[Callable[[], object]] = deque()
        self._has_timer = False
        for each in members:
            each.batch, each.on_stop = self, functools.partial(self._member_stopped, each)

    @property
    def members(self) -> Sequence[Lease]:
        return self._members

    @property
    def loop(self) -> asyncio.AbstractEventLoop:  # type: ignore[override]
        return self._members[0].loop

    def stop(self, why: str, cause: StopCause | None = None) -> None:
        for each in self._members:
            each.stop(why, cause)

    def abandon(self, why: str, cause: StopCause = "lease-lost") -> None:
        self.is_abandoned = True
        for each in self._members:
            each.abandon(why, cause)

    def call_later(self, send: Callable[[], object]) -> None:
        """The runs share one timer, so that they also share their requests."""
        self._sends.append(send)
        if not self._has_timer:
            self._has_timer = True
            super().call_later(self._send_all)

    def notice(self) -> None:
        self.noticed |= {each.cause for each in self._members}

    def _send_all(self) -> None:
        self._has_timer = False
        while self._sends:
            self._sends.popleft()()

    def _member_stopped(self, member: Lease) -> None:
        self.on_member_stop(member)
        self._left -= 1
        if self._left == 0:
            super().stop(member.why, member.cause)


class RunLogger(logging.Logger):
    """Writes to the log of one run, and passes each record on to the handlers of the logger "taskd.run"."""

    def __init__(self, lease: Lease) -> None:
        super().__init__("taskd.run")
        self.parent = logging.getLogger(self.name)
        self.setLevel(self.parent.level or logging.INFO)
        self.addHandler(_RunLogHandler(lease))


class _RunLogHandler(logging.Handler):
    def __init__(self, lease: Lease) -> None:
        super().__init__()
        self._lease = lease

    def emit(self, record: logging.LogRecord) -> None:
        record.run_id = self._lease.run["id"]
        try:
            self._lease.write(("" if record.levelno == logging.INFO else f"{record.levelname}: ") + self.format(record))
        except Exception:
            self.handleError(record)
