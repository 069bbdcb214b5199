"""When an execution that waits gives up its slot, and what becomes of its other branches. Runs on the event loop.

- If all branches wait, the run is suspended at once, and the processor *unwinds*: it gets a `CancelledError`.
- If a branch is at work outside steps, the run first *stays* for a short time. Nothing tells whether that work ends, so
  the run is then suspended all the same. The processor unwinds at once, which frees its locks and connections.
- If the processor awaited that branch, this is a *late failure*. The server shows it on the run, and executes the run
  again after a delay. The run then *overstays*, for longer after each late failure.
- A branch that fails while the run overstays, or after the suspension, is a late failure too. So a timer that the flow
  has left running never fails an attempt.
- A branch that goes on after the suspension wakes the run. Its next execution stays twice as long as the work took.

Threads can't be seen before they use the context, so a plain function stays only after one of them has woken the run.
"""

from __future__ import annotations

import asyncio
import math
import sys
import threading
import time
from collections.abc import Collection
from contextvars import ContextVar

from ._branches import Branches, Task, unhandled_error
from ._error_fields import error_fields
from ._errors import cause_of
from ._lease import Lease, logger
from ._times import time_of

_STAY_SECONDS = 0.1
"""Short beside sleeps, so that a timer which the flow has left running doesn't fail it."""
_LONG_STAY_SECONDS = 1
"""Beside a signal or a child, which may come at any moment."""
_WORK_SECONDS_MAX = 60
_OVERSTAY_SECONDS = (0, 4, 12, 30, _WORK_SECONDS_MAX)
"""By the number of late failures. The last one repeats, because an endless task keeps its locks for that long."""
_DEADLINE_SHARE = 0.9
_RENEWAL_SHARE = 0.1
"""Unless its run was woken, an execution stays again only in this first part of its timeout. Steps need the rest."""
_ERROR_LENGTH_MAX = 500
_WHY = "the run waits, and will be executed again"
_REMEDY = "if the flow needs that work, put it into a step"
_ENDLESS_REMEDY = "Start an endless task with asyncio.create_task, and cancel it in finally"

calling_thread: ContextVar[threading.Thread | None] = ContextVar("taskd thread", default=None)
"""The thread of a plain function for which the loop executes this code. None if that thread is unwinding."""


def is_unwinding() -> bool:
    return isinstance(sys.exc_info()[1], asyncio.CancelledError)


class Suspension:
    def __init__(self, lease: Lease, branches: Branches) -> None:
        self._lease, self._branches = lease, branches
        self.has_begun = False
        self.may_overstay = True
        """False once the worker drains."""
        self.waiting_threads: set[threading.Thread | None] = {None}
        self._busy_seconds: float = lease.run.get("busyMs", 0) / 1_000
        self._idle_since: float | None = None
        self._began = 0.0
        self._first_asked = math.inf
        """Not set here, because a run without steps must not use the loop."""
        self._has_stayed = self._overstays = False
        self._has_woken = False
        self._ended: list[Task] = []
        """The branches that have ended since the stay began."""

    def progressed(self) -> None:
        """The code has asked for something, or has got an outcome. A stay begins anew."""
        self._first_asked = min(self._first_asked, self._lease.loop.time())
        if not self.has_begun:
            self._has_stayed |= self._idle_since is not None
            self._idle_since, self._overstays = None, False
            self._ended.clear()

    def consider(self, waiting: Collection[Task | None], *, only_sleeps: bool, is_held: bool) -> float | None:
        """Call this while the execution waits. If it stays, returns the seconds after which to call again."""
        branches, now = self._branches, self._lease.loop.time()
        working = set() if is_held else branches.at_work(waiting)
        awaited = set(filter(branches.is_awaited, working))
        if not self.has_begun:
            if self._idle_since is None or self._lease.steps_executing:
                self._idle_since = now
            stayed = now - self._idle_since
            if working or (self._busy_seconds and branches.root is None and not is_held):
                least = _STAY_SECONDS if only_sleeps and branches.root not in working else _LONG_STAY_SECONDS
                stay = max(least if working else 0, 2 * self._busy_seconds + _STAY_SECONDS)
                failures = self._lease.run.get("lateFailures", 0) if awaited and self.may_overstay else 0
                extra = _OVERSTAY_SECONDS[: failures + 1][-1]
                if (left := self._stay_left(stay + extra, stayed, is_woken=bool(self._busy_seconds or extra))) > 0.001:
                    self._overstays = stayed > stay - 0.001
                    return min(left, _STAY_SECONDS)
            self._begin(working)
            if awaited:
                self._cut_off(awaited, stayed)
        branches.tasks &= working  # What the others do from now on is a reaction to the unwinding.
        self._lease.stop(_WHY)
        self._check_ended()
        return None

    def begin_now(self) -> None:
        """For a wait inside a step, which can't end before the run is executed again."""
        if not self._lease.stopping.is_set():
            self._begin(set())
            self._unwind()

    def used_context(self) -> None:
        """The caller has come to a step or a wait after the suspension."""
        if self._branches.root is not None:
            if asyncio.current_task() in self._branches.tasks and not is_unwinding():
                self.went_on()
        elif calling_thread.get() not in self.waiting_threads:
            # A thread that joins a waiting one comes right after each suspension, however long the run has stayed.
            if self._busy_seconds and self._lease.loop.time() - self._began < _STAY_SECONDS:
                self._warn("a thread went on just after the run was suspended, and is stopped until a wait ends")
            else:
                self.went_on()

    def went_on(self) -> None:
        since = self._began if self._idle_since is None else self._idle_since
        if self._busy_seconds < _WORK_SECONDS_MAX:
            self._wake(max(1, math.ceil(1_000 * (self._lease.loop.time() - since))))
        else:
            self._give_up()

    def failed(self, error: BaseException) -> None:
        if not self._has_woken:
            fields = error_fields(cause_of(error) or error)
            what = f"{fields['name']}: {fields['message']}"[:_ERROR_LENGTH_MAX]
            self._wake(0, self._logged(f"a branch has failed while its run was waiting ({what})", error))

    def processor_failed(self, error: Exception) -> None:
        if self._overstays and not self._lease.stopping.is_set():
            self._begin(set())
            self.failed(error)

    def wake_for_another_worker(self) -> None:
        """Any thread may call this."""
        if not self._has_woken:
            self._has_woken = True
            self._lease.wake(0, None)

    def branch_ended(self, task: Task) -> None:
        if self._idle_since is not None and task in self._branches.tasks:
            self._ended.append(task)
            if self.has_begun:  # Until then, the processor may handle an error.
                self._check_ended()

    def _check_ended(self) -> None:
        while self._ended:
            if error := unhandled_error(self._ended.pop()):
                self.failed(error)

    def _stay_left(self, stay: float, stayed: float, *, is_woken: bool) -> float:
        if deadline := time_of(self._lease.run["deadline"]):
            left, used = deadline.timestamp() - time.time(), self._lease.loop.time() - self._first_asked
            if self._has_stayed and not is_woken and used > _RENEWAL_SHARE * (used + left):
                return 0
            stay = min(stay, _DEADLINE_SHARE * (left + stayed))
        return stay - stayed

    def _begin(self, working: set[Task]) -> None:
        self.has_begun, self._began = True, self._lease.loop.time()
        if self._branches.root is None:
            self._lease.may_finish_step = True
        if working:
            what = self._name_of(working)
            self._lease.warn(f"the run gives up its slot while {what} is at work outside steps: {_REMEDY}")

    def _cut_off(self, awaited: set[Task], stayed: float) -> None:
        cause = f"{self._name_of(awaited)} was cancelled after {stayed:.1f} s of work outside steps"
        self._wake(0, f"{self._logged(f'{cause}, because its run waits')}. {_ENDLESS_REMEDY}")

    def _name_of(self, branches: set[Task]) -> str:
        names = (getattr(each.get_coro(), "__qualname__", "a task") for each in branches)
        return "the processor" if self._branches.root in branches else min(names)

    def _give_up(self) -> None:
        self._warn(f"a branch has worked outside steps for {_WORK_SECONDS_MAX} s, and is stopped until a wait ends")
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
        self._lease.stop(_WHY)
