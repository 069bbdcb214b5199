"""Knows the step, call, sleep or wait in which each branch is, so that `cancel` can stop it, and `restart` can wait
for the calls. Runs on the event loop.
"""

import asyncio
import weakref
from collections import deque
from collections.abc import Awaitable, Callable, Coroutine
from dataclasses import dataclass, field
from typing import Any, cast

from ._branch_tasks import Task, WatchedTask
from ._branches import Branches
from ._errors import Cancelled, InvalidRequest, StepCancelled
from ._model import Json
from ._time_limits import Part
from ._turns import Ask, Turns


@dataclass(eq=False)
class OpenPart:
    ask: Ask
    task: Task
    fields: Json
    """What a request needs to name a wait for signals."""
    is_cancelled: bool = False
    is_interrupted: bool = False
    """Its task has got a `CancelledError` for that."""
    has_tried: bool = False
    """The function of its step is executing, or has been interrupted."""
    thread_calls: set[Part] = field(default_factory=set)


class Parts:
    def __init__(self, branches: Branches, turns: Turns, store_cancel: Callable[[OpenPart], Awaitable[Json]]) -> None:
        """`store_cancel` returns the part as it has ended."""
        self._branches, self._turns, self._store_cancel = branches, turns, store_cancel
        self._open: dict[Task, OpenPart] = {}
        self._wanted: weakref.WeakSet[Task] = weakref.WeakSet()
        """Those whose next part is to be cancelled."""
        self._stopped: weakref.WeakSet[Task] = weakref.WeakSet()
        self._callers: dict[Task, None] = {}
        """Those that have made a call, in that order."""
        self._unchecked: deque[Task] = deque()
        """The same, in the order in which `_forget_callers` looks at them."""
        self.left_calls: list[Ask] = []
        """Their tasks were cancelled with asyncio's own means, which leaves their children alone."""
        self._call_ended: asyncio.Future[None] | None = None

    def of_caller(self) -> OpenPart | None:
        return self._open.get(self._branch)

    @property
    def _branch(self) -> Task:
        return self._branches.owner_of(cast(Task, asyncio.current_task()))

    async def run(self, ask: Ask, work: Coroutine[Any, Any, Json], fields: Json) -> Json:
        """`work` begins or finds a part that has claimed its entry, and returns it as it has ended."""
        task = self._branch
        part = self._open[task] = OpenPart(
            ask, cast(Task, asyncio.current_task()), fields, is_cancelled=task in self._wanted
        )
        self._wanted.discard(task)
        if ask.kind == "call" and task not in self._callers:
            self._forget_callers()
            self._callers[task] = None
            self._unchecked.append(task)
        try:
            if part.is_cancelled and self._may_stop(ask):
                work.close()
                return await self._store_cancel(part)
            return await self._unless_cancelled(part, work)
        except asyncio.CancelledError:
            if ask.kind == "call":
                self.left_calls.append(ask)
            raise
        finally:
            del self._open[task]
            if ask.kind == "call" and self._call_ended and not self._call_ended.done():
                self._call_ended.set_result(None)

    def _forget_callers(self) -> None:
        """A task that has ended holds its result. Two checks for each new one keep up with them."""
        for _ in range(min(2, len(self._unchecked))):
            if asyncio.Task.done(task := self._unchecked.popleft()) and not _has_unread_error(task):
                self._callers.pop(task, None)
            else:
                self._unchecked.append(task)

    async def _unless_cancelled(self, part: OpenPart, work: Coroutine[Any, Any, Json]) -> Json:
        try:
            return await work
        except asyncio.CancelledError:
            if not part.is_interrupted or self._turns.is_stopping or getattr(part.task, "uncancel", int)() > 0:
                raise
        return await self._store_cancel(part)

    def stopped(self) -> None:
        """The current branch gets `StepCancelled`."""
        self._stopped.add(self._branch)

    def _may_stop(self, ask: Ask) -> bool:
        return bool(self._turns.stored.get(ask.entry, {}).get("state", "waiting") == "waiting")

    async def cancel(self, task: Task) -> bool:
        if not isinstance(task, asyncio.Task) or task is asyncio.current_task() or task is self._branches.root:
            raise InvalidRequest("cancel needs another task: write task = asyncio.create_task(ctx.wait_for(name))")
        was_read = getattr(task, "was_read", False)
        if not asyncio.Task.done(task):
            self._interrupt(task)
            await asyncio.wait([task])
            self._wanted.discard(task)
        if isinstance(task, WatchedTask):
            task.was_read = was_read
        error = None if task.cancelled() else asyncio.Task.exception(task)
        if isinstance(error, Cancelled) or not isinstance(error, Exception | None):
            raise error
        return task in self._stopped

    def _interrupt(self, task: Task) -> None:
        if (part := self._open.get(task)) is None:
            self._wanted.add(task)
        elif not part.is_cancelled:
            part.is_cancelled, part.is_interrupted = True, self._may_stop(part.ask)
            if part.is_interrupted:
                part.task.cancel()

    async def calls_ended(self) -> None:
        """Waits for all calls that are not cancelled. Raises the first error of a caller that no code has looked at."""
        while True:
            await self._branches.settled()
            for task in [each for each in self._callers if each.done()]:
                del self._callers[task]
                if _has_unread_error(task) and not isinstance(error := task.exception(), StepCancelled):
                    raise cast(BaseException, error)
            if not any(each.ask.kind == "call" and not each.is_cancelled for each in self._open.values()):
                return
            self._call_ended = asyncio.get_running_loop().create_future()
            await self._turns.park_until(Ask("end", "", True, False, {}), self._call_ended)


def _has_unread_error(task: Task) -> bool:
    """This is how asyncio itself knows that an exception was never retrieved."""
    return getattr(task, "_log_traceback", False)
