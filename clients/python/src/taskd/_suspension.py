"""What becomes of an execution's branches when its run is suspended. Runs on the event loop.

The server says when a run that only waits must leave. Its processor then *unwinds*: it gets a `CancelledError`, which
frees its locks and connections. So no `finally` of one execution comes beside the next execution.

- If that *cuts off* work outside steps which the processor awaits, the run is woken, and then stays longer.
- A branch that is not awaited is left alone. If it goes on to a step, it wakes the run, which then stays twice as long
  as that work took.
- A failure that only such a longer stay has let through is a *late failure*. It wakes the run, and uses no attempt. So
  a timer that the flow has left running never fails an attempt.

Threads can't be seen before they use the context, so none is known to be cut off.
"""

import asyncio
import contextlib
import math
import sys
import threading
from collections.abc import Collection
from contextvars import ContextVar

from ._branch_tasks import Gate, Task
from ._branches import Branches, note_releases
from ._error_fields import error_fields
from ._errors import cause_of
from ._lease import Lease, logger

_JOIN_SECONDS = 0.1
"""A thread that joins a waiting one goes on within this time after each suspension."""
_WORK_SECONDS_MAX = 60
_USUAL_STAY_SECONDS = 1
_UNWIND_SECONDS_MAX = 10
_ERROR_LENGTH_MAX = 500
_WHY = "the run waits, and will be executed again"
_REMEDY = "if the flow needs that work, put it into a step"

calling_thread: ContextVar[threading.Thread | None] = ContextVar("taskd thread", default=None)
"""The thread of a plain function for which the loop executes this code. None if that thread is unwinding."""


def is_unwinding() -> bool:
    return isinstance(sys.exc_info()[1], asyncio.CancelledError)


class Suspension:
    def __init__(self, lease: Lease, branches: Branches) -> None:
        self._lease, self._branches = lease, branches
        self.has_begun = self._stays_for_work = False
        self.waiting_threads: set[threading.Thread | None] = {None}
        self._busy_seconds: float = lease.run.get("busyMs", 0) / 1_000
        self._progressed = self._began = 0.0
        self._has_woken = False
        self._unwinding: Collection[Task] = ()
        self._gates: dict[Task, Gate] = {}
        """Where the queued branches stood."""

    def progressed(self) -> None:
        """The code has asked for something, or has got an outcome."""
        if not self.has_begun:
            self._progressed, self._stays_for_work = self._lease.loop.time(), False

    def may_be_at_work(self, waiting: Collection[Task | None]) -> bool:
        """For threads and queued branches, only an earlier execution can have found that out."""
        states = set(self._branches.states(waiting).values())
        is_unsure = self._branches.root is None or "queued" in states
        self._stays_for_work = "at work" in states or (is_unsure and self._busy_seconds > 0)
        return self._stays_for_work

    def begin(self, waiting: Collection[Task | None] | None = None) -> None:
        """Without the branches that are `waiting` for taskd, the run comes back anyway, whatever they all do."""
        if self._lease.stopping.is_set():
            return
        branches = self._branches
        self.has_begun, self._began = True, self._lease.loop.time()
        self._lease.may_finish_step |= branches.root is None
        states = {} if waiting is None else branches.states(waiting)
        working = {each: branches.tasks[each] for each, state in states.items() if state == "at work"}
        if working:
            what = self._name_of(working)
            self._lease.warn(f"the run gives up its slot while {what} is at work outside steps: {_REMEDY}")
        if awaited := list(filter(branches.is_awaited, working)):
            self._cut_off(self._name_of(awaited))
            working = {}
        elif gates := {each: branches.tasks[each].gate() for each, state in states.items() if state == "queued"}:
            self._gates, self._unwinding, branches.released = gates, branches.tasks.keys() - working, set()
            for task, gate in gates.items():
                note_releases(gate)
                task.cancel()
        branches.tasks = working  # What the others do from now on is a reaction to the unwinding.
        self._lease.stop(_WHY)

    def execution_ended(self) -> None:
        self._branches.release_after_last() if self.has_begun else self._branches.release()

    async def close(self) -> None:
        """A lock that no branch releases as it unwinds is held by other code, so a wait for it was work."""
        if (released := self._branches.released) is not None:
            await asyncio.wait(self._unwinding, timeout=_UNWIND_SECONDS_MAX)
            if foreign := [task for task, gate in self._gates.items() if gate not in released]:
                self._cut_off(self._name_of(foreign))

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

    def processor_failed(self, error: Exception) -> None:
        is_late = self._busy_seconds and self._lease.loop.time() - self._progressed > _USUAL_STAY_SECONDS
        if is_late and self._stays_for_work and not self._lease.stopping.is_set():
            self.begin()
            self.failed(error)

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
            self._lease.loop.call_soon_threadsafe(self._forget_branches)

    def _cut_off(self, what: str) -> None:
        stayed, busy_max = self._began - self._progressed, _WORK_SECONDS_MAX / 2
        if stayed >= _WORK_SECONDS_MAX:
            self._give_up(what)
        elif self._busy_seconds < busy_max:
            busy = 2 * max(stayed, 2 * self._busy_seconds, _USUAL_STAY_SECONDS)
            self._has_woken = True
            self._lease.stay_longer(round(1_000 * min(busy, busy_max)))
        else:  # A drain or the attempt's timeout has cut the stay short.
            self._wake(0, self._logged(f"{what} was cancelled after {stayed:.1f} s of work outside steps"))

    def _went_on(self) -> None:
        if self._busy_seconds < _WORK_SECONDS_MAX:
            self._wake(max(1, math.ceil(1_000 * (self._lease.loop.time() - self._progressed))))
        else:
            self._give_up("a branch")

    def _name_of(self, tasks: Collection[Task]) -> str:
        names = (getattr(each.get_coro(), "__qualname__", "a task") for each in tasks)
        return "the processor" if self._branches.root in tasks else min(names)

    def _give_up(self, what: str) -> None:
        self._warn(f"{what} has worked outside steps for {_WORK_SECONDS_MAX} s, and is stopped until a wait ends")
        self._forget_branches()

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
            self._forget_branches()

    def _forget_branches(self) -> None:
        self._branches.tasks.clear()
        self._branches.release()
