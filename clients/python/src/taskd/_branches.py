"""The *branches* of an `async` processor: its own task, and the tasks that it creates outside steps."""

import asyncio
import weakref
from collections.abc import Callable, Collection, Coroutine
from contextvars import Context, ContextVar
from functools import partial
from types import CodeType
from typing import Any

from ._branch_states import GROUP_END, MAY_TIME_OUT, State, states_of
from ._branch_tasks import Create, Followed, Gate, Task, TaskFactory, WatchedTask

_HOPS_MAX = 6
"""An outcome reaches the next branch within this many turns of the loop: one for each `gather` or `shield` between."""
_TURNS_MAX = 100
"""A task that spins on `asyncio.sleep(0)` never comes to rest."""

branches_here: ContextVar[Branches | None] = ContextVar("taskd branches", default=None)
_watched: set[CodeType] = set()


def watched[F: Callable[..., Any]](function: F) -> F:
    """A branch that consists only of a call of this `async` function is always a `WatchedTask`."""
    _watched.add(function.__code__)
    return function


def watched_branch() -> WatchedTask | None:
    """Returns the current task if it is such a branch."""
    task = asyncio.current_task()
    return task if isinstance(task, WatchedTask) and _is_watched(task) else None


def _is_watched(task: Task) -> bool:
    return getattr(task.get_coro(), "cr_code", None) in _watched


def note_releases(gate: Gate) -> None:
    """From now on, the branches that release this lock or semaphore have it in their `released`."""
    reference = weakref.ref(gate)

    def noting() -> None:
        own: Any = reference()
        if (branches := branches_here.get()) and branches.released is not None:
            branches.released.add(own)
        type(own).release(own)

    vars(gate).setdefault("release", noting)


class Branches:
    def __init__(self) -> None:
        self.root: Task | None = None
        self.tasks: dict[Task, Followed] = {}
        self.on_end: Callable[[], object] = lambda: None
        self._creating = 0
        """Above 0 while a branch creates a task. An eager task begins then, before it is known."""
        self._factory: TaskFactory | None = None
        self._has_moved = self._is_ending = False
        self._settling: asyncio.Future[None] | None = None
        self._cancelled: set[Task] = set()
        """Those that have got the run's cancel."""
        self._failed_below: set[Task | None] = set()
        """After that cancel: the parents of the branches that have failed."""
        self._outlasting: set[Task] = set()
        self.released: set[Gate] | None = None
        """While they unwind, the locks that they have released. See `note_releases`."""

    def start(self, processor: Coroutine[Any, Any, None]) -> None:
        """Creates the processor's task. Call `release` when no further branches matter."""
        loop = asyncio.get_running_loop()
        self._factory = TaskFactory.take(loop, _adopt)
        token = branches_here.set(self)
        self._creating += 1
        try:
            loop.create_task(processor)  # noqa: RUF006 (`tasks` keeps it)
        finally:
            self._creating -= 1
            branches_here.reset(token)

    def enter(self) -> None:
        """Call this first in the processor's task."""
        self.root = asyncio.current_task()

    def release_after_last(self) -> None:
        """Like `release`, once the branches that are left have ended."""
        self._is_ending = True
        if not self.tasks:
            self.release()

    def release(self) -> None:
        if self._factory:
            self._factory.release()
            self._factory = None

    @property
    def has_ended(self) -> bool:
        return self.root is not None and self.root.done()

    @property
    def is_alone(self) -> bool:
        return len(self.tasks) == 1 and self.root in self.tasks and asyncio.current_task() is self.root

    async def settled(self) -> None:
        """Returns when each branch has reacted to all that it has got."""
        if self._settling is None and self._has_moved and len(self.tasks) > 1:
            self._settling = asyncio.get_running_loop().create_future()
            self._settle(self._settling, _HOPS_MAX, _TURNS_MAX)
        if self._settling is not None:
            await asyncio.shield(self._settling)

    def states(self, waiting: Collection[Task | None]) -> dict[Task, State]:
        """Returns the states of the branches that are not `waiting` for taskd."""
        return states_of(self.tasks, waiting)

    def is_awaited(self, task: Task) -> bool:
        if task is self.root or (task in self.tasks and self.tasks[task].awaiters):
            return True
        return any(each.awaited is task for each in self.tasks.values())

    def has_lost(self, task: Task | None) -> bool:
        """True if the task belongs to a branch that consists only of a sleep or a wait, and that nothing awaits."""
        branch = task and self.owner_of(task)
        return branch is not None and _is_watched(branch) and not self.is_awaited(branch)

    def owner_of(self, task: Task) -> Task:
        """Returns the branch for which `despite_groups` has made this task, or else the task."""
        return (task in self._outlasting and task in self.tasks and self.tasks[task].parent) or task

    def is_awaited_in_step(self, task: Task) -> bool:
        """True if a task that a step's function has created awaits this branch, also through others."""
        graph = asyncio.capture_call_graph(task, limit=0)
        left = list(graph.awaited_by) if graph else []
        while left:
            if (each := left.pop()).future is not self.root:
                if isinstance(each.future, asyncio.Task) and each.future not in self.tasks:
                    return True
                left += each.awaited_by
        return False

    def are_endless(self, waiting: Collection[Task | None]) -> bool:
        """True if the processor can't go on before these branches do, and no timer of asyncio limits any of them."""
        return set(self.states(waiting).values()) <= {"joins"} and not any(
            each.may_time_out or not MAY_TIME_OUT.isdisjoint(each.calls()) for each in self.tasks.values()
        )

    def cancel(self) -> None:
        """A group cancels its tasks only once, so those that have outlasted that need a cancel of their own."""
        self._cancelled.clear()
        for each in (self.root, *self._outlasting):
            if each is not None:
                each.cancel()

    def got_cancel(self) -> None:
        """The current branch gets the run's cancel."""
        if self.root is not None and (task := asyncio.current_task()):
            self._cancelled.add(task)

    async def despite_groups[T](self, work: Coroutine[Any, Any, T]) -> T:
        """If a `TaskGroup` cancels the current branch because another has got the run's cancel, `work` ends first."""
        if not self._cancelled:
            return await work
        own: Any = asyncio.current_task()
        task, is_aborted = asyncio.create_task(work), False
        self._outlasting.add(task)
        task.add_done_callback(self._outlasting.discard)
        while not task.done():
            try:
                await asyncio.wait([task])
            except asyncio.CancelledError:
                if not self._may_abort():
                    task.cancel()
                    raise
                is_aborted = True
        # A group raises its error in its own task anyway.
        if is_aborted and own not in self._failed_below:
            own.uncancel()
            own.cancel()
        return task.result()

    def _may_abort(self) -> bool:
        """True if a branch has failed, or has left the block of a group after it has got the cancel."""
        blocks = (self.tasks[each].calls() for each in self._cancelled if each in self.tasks)
        return bool(self._cancelled and self._failed_below) or any(GROUP_END in each for each in blocks)

    def _settle(self, settling: asyncio.Future[None], hops: int, turns: int) -> None:
        hops = _HOPS_MAX if self._has_moved else hops - 1
        self._has_moved = False
        if hops and turns:
            settling.get_loop().call_soon(self._settle, settling, hops, turns - 1)
        else:
            self._settling = None
            settling.set_result(None)

    def moved(self) -> None:
        """Something has happened to which branches may react."""
        self._has_moved = True

    def _create(self, coroutine: Coroutine[Any, Any, Any], create: Create) -> Task:
        followed = Followed(coroutine, asyncio.current_task(), self.moved)
        self._creating += 1
        try:
            task = create(followed, getattr(coroutine, "cr_code", None) in _watched)
        finally:
            self._creating -= 1
        self._has_moved, self.tasks[task] = True, followed
        followed.watch(task)
        asyncio.Task.add_done_callback(task, partial(self._ended, followed), context=Context())
        return task

    def _ended(self, followed: Followed, task: Task) -> None:
        followed.unwatch()
        self.tasks.pop(task, None)
        if self._cancelled and not task.cancelled() and asyncio.Task.exception(task):
            self._failed_below.add(followed.parent)
        if self._is_ending:
            self.release_after_last()
        self.on_end()


def _adopt(coroutine: Coroutine[Any, Any, Any], create: Create) -> Task | None:
    branches = branches_here.get()
    if branches is None or not (branches._creating or asyncio.current_task() in branches.tasks):
        return None
    return branches._create(coroutine, create)
