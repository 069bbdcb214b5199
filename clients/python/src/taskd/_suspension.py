"""What becomes of an execution's branches when its run is suspended. Runs on the event loop.

The server says when a run that only waits must leave. Its processor then *unwinds*: it gets a `CancelledError`, which
frees its locks and connections. If that could cancel work outside steps, the processor is *left* as it is, and unwinds
only when it goes on, when its run comes back, when the worker stops, or after a minute.

- A branch that goes on after the suspension wakes the run. Its next execution stays twice as long as the work took.
- If the processor fails after the suspension, that is a *late failure*. It wakes the run, and uses no attempt.

Threads can't be seen before they use the context, so a plain function always unwinds at once.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
import sys
import threading
from collections.abc import Callable, Collection
from contextvars import Context, ContextVar

from ._branch_tasks import Task
from ._branches import Branches
from ._error_fields import error_fields
from ._errors import cause_of
from ._lease import Lease, logger
from ._model import Json

_JOIN_SECONDS = 0.1
"""A thread that joins a waiting one goes on within this time after each suspension."""
_WORK_SECONDS_MAX = 60
_UNWIND_SECONDS_MAX = 10
_KEPT_MAX = 10_000
_ERROR_LENGTH_MAX = 500
_WHY = "the run waits, and will be executed again"
_REMEDY = "if the flow needs that work, put it into a step"

calling_thread: ContextVar[threading.Thread | None] = ContextVar("taskd thread", default=None)
"""The thread of a plain function for which the loop executes this code. None if that thread is unwinding."""


class _Kept(threading.local):
    """The suspensions on this thread's loop whose branches may still go on or are unwinding, oldest first."""

    def __init__(self) -> None:
        self.by_run: dict[str, Suspension] = {}


_kept = _Kept()


def is_unwinding() -> bool:
    return isinstance(sys.exc_info()[1], asyncio.CancelledError)


async def close_earlier(run: Json) -> None:
    """Unwinds what an earlier execution of this run has left, and waits for its `finally`."""
    if _kept.by_run and (earlier := _kept.by_run.get(run["idempotencyBase"])):
        earlier.close()
        if root := earlier._branches.root:
            await asyncio.wait([root], timeout=_UNWIND_SECONDS_MAX)
        earlier._forget()


class Suspension:
    def __init__(self, lease: Lease, branches: Branches) -> None:
        self._lease, self._branches = lease, branches
        self.has_begun = self.is_left = False
        self.waiting_threads: set[threading.Thread | None] = {None}
        self.on_unwind: Callable[[], object] = lambda: None
        self._busy_seconds: float = lease.run.get("busyMs", 0) / 1_000
        self._progressed = self._began = 0.0
        self._has_woken = False
        self._working: set[Task] = set()
        self._timer: asyncio.TimerHandle | None = None

    def progressed(self) -> None:
        """The code has asked for something, or has got an outcome."""
        if not self.has_begun:
            self._progressed = self._lease.loop.time()

    def begin(self, waiting: Collection[Task | None] | None = None) -> None:
        """Without the branches that are `waiting` for taskd, the processor unwinds whatever they all do."""
        if self._lease.stopping.is_set():
            return
        branches, loop = self._branches, self._lease.loop
        self.has_begun, self._began = True, loop.time()
        self._lease.may_finish_step |= branches.root is None
        states = {} if waiting is None else branches.states(waiting)
        unsure = {each for each, state in states.items() if state != "joins"}
        self._working = {each for each in unsure if states[each] == "at work"}
        if self._working:
            self._lease.warn(f"the run gives up its slot while {self._worker} is at work outside steps: {_REMEDY}")
        self.is_left = any(map(branches.is_awaited, unsure))
        if not self.is_left:  # What the others do from now on is a reaction to the unwinding.
            branches.tasks = {each: branches.tasks[each] for each in self._working}
        if unsure:
            if len(_kept.by_run) >= _KEPT_MAX:
                _kept.by_run.pop(next(iter(_kept.by_run)))._expire()
            _kept.by_run[self._lease.run["idempotencyBase"]] = self
            self._timer = loop.call_later(_WORK_SECONDS_MAX, self._expire, context=Context())
        self._lease.stop(_WHY)

    def execution_ended(self) -> None:
        if self._timer is None:
            self._branches.release()

    def close(self) -> None:
        """Unwinds a processor that was left, and follows no new branches."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
            self._branches.release()
            if self.is_left and self._branches.root:
                self._branches.root.add_done_callback(lambda _: self._forget())
            else:
                self._forget()
        if self.is_left:
            self.is_left = False
            self._branches.tasks.clear()
            self._branches.cancel()
            self.on_unwind()

    def used_context(self) -> None:
        """The caller has come to a step or a wait after the suspension."""
        if self._branches.root is not None:
            if asyncio.current_task() in self._branches.tasks and not is_unwinding():
                self._went_on()
        elif calling_thread.get() not in self.waiting_threads:
            if self._busy_seconds and self._lease.loop.time() - self._began < _JOIN_SECONDS:
                self._warn("a thread went on just after the run was suspended, and is stopped until a wait ends")
            else:
                self._went_on()

    def processor_ended(self, error: Exception | None) -> None:
        if self.is_left:
            self._went_on() if error is None else self.failed(error)

    def failed(self, error: BaseException) -> None:
        if not self._has_woken:
            fields = error_fields(cause_of(error) or error)
            what = f"{fields['name']}: {fields['message']}"[:_ERROR_LENGTH_MAX]
            self._wake(0, self._logged(f"a branch has failed while its run was waiting ({what})", error))

    def wake_for_another_worker(self) -> None:
        """Any thread may call this."""
        if not self._has_woken:
            self._has_woken = True
            self._lease.wake(0, None)
        with contextlib.suppress(RuntimeError):  # The loop may be closed.
            self._lease.loop.call_soon_threadsafe(self.close)

    def _forget(self) -> None:
        if _kept.by_run.get(base := self._lease.run["idempotencyBase"]) is self:
            del _kept.by_run[base]

    def _went_on(self) -> None:
        if self._busy_seconds < _WORK_SECONDS_MAX:
            self._wake(max(1, math.ceil(1_000 * (self._lease.loop.time() - self._progressed))))
        else:
            self._give_up("a branch")

    def _expire(self) -> None:
        self._working.intersection_update(self._branches.tasks)
        if self.is_left and self._working:
            self._give_up(self._worker)
        self.close()

    @property
    def _worker(self) -> str:
        names = (getattr(each.get_coro(), "__qualname__", "a task") for each in self._working)
        return "the processor" if self._branches.root in self._working else min(names)

    def _give_up(self, what: str) -> None:
        self._warn(f"{what} has worked outside steps for {_WORK_SECONDS_MAX} s, and is stopped until a wait ends")
        self._unwind()

    def _warn(self, text: str) -> None:
        if not self._has_woken:
            self._lease.wake(None, self._logged(text))

    def _logged(self, text: str, error: BaseException | None = None) -> str:
        """Writes a warning to the worker's log, and returns it for the run's."""
        logger.warning("run %s: %s: %s", self._lease.run["id"], text, _REMEDY, exc_info=error)
        return f"{text}: {_REMEDY}"

    def _wake(self, busy_ms: int, warning: str | None = None) -> None:
        if not self._has_woken:
            self._has_woken = True
            self._lease.wake(busy_ms, warning)
            self._unwind()

    def _unwind(self) -> None:
        self._branches.tasks.clear()
        self.close()
