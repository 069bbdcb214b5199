"""The *branches* of an `async` processor: its own task, and the tasks that it creates outside steps.

asyncio has no public way to ask what a task awaits. All uses of its private attributes are in this file. If one is
missing, a branch counts as being at work, which costs time but loses nothing.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection
from contextvars import ContextVar
from typing import Any

Task = asyncio.Task[Any]

_TURNS_MAX = 100
"""A task that spins on `asyncio.sleep(0)` never comes to rest."""

branches_here: ContextVar[Branches | None] = ContextVar("taskd branches", default=None)


class Branches:
    def __init__(self) -> None:
        self.root: Task | None = None
        self.tasks: set[Task] = set()
        self.on_end: Callable[[Task], object] = lambda _: None

    def enter(self) -> None:
        """Call this in the processor's task."""
        self.root = root = asyncio.current_task()
        assert root
        self.tasks.add(root)
        branches_here.set(self)
        loop = root.get_loop()
        if not isinstance(factory := loop.get_task_factory(), _Factory):
            loop.set_task_factory(_Factory(factory))

    def add(self, task: Task) -> None:
        if task not in self.tasks:
            self.tasks.add(task)
            task.add_done_callback(self._ended)

    @property
    def has_ended(self) -> bool:
        return self.root is not None and self.root.done()

    @property
    def is_alone(self) -> bool:
        return len(self.tasks) == 1 and asyncio.current_task() is self.root

    async def settled(self) -> None:
        """Returns when the loop has nothing to call for these branches, so each has reacted to all that it has got."""
        ready = getattr(asyncio.get_running_loop(), "_ready", None)
        for _ in range(_TURNS_MAX if self.root else 0):
            if ready is not None and not any(each._context.get(branches_here) is self for each in ready.copy()):
                return
            await asyncio.sleep(0)

    def at_work(self, waiting: Collection[Task | None]) -> set[Task]:
        """Returns the branches that are not `waiting` for taskd, and await something else than other branches."""
        return {each for each in self.tasks if not (each in waiting or each.done() or self._joins(each))}

    def is_awaited(self, task: Task) -> bool:
        return task is self.root or any(each != self._ended for each, _ in getattr(task, "_callbacks", None) or ())

    def _joins(self, task: Task) -> bool:
        if (awaited := getattr(task, "_fut_waiter", None)) is None or awaited.done():
            return False
        if self._is_own(awaited):
            return True
        # `wait`, `wait_for`, `as_completed` and `TaskGroup` await a plain future, which doesn't name their tasks.
        inner: Any = task.get_coro()
        while frame := getattr(inner, "cr_frame", None):
            if frame.f_globals.get("__name__") in ("asyncio.tasks", "asyncio.taskgroups"):
                names = frame.f_locals
                if not asyncio.iscoroutine(names.get("fut")):
                    joined = [names["fut"]] if "fut" in names else names.get("fs", ())
                    return frame.f_code is not asyncio.sleep.__code__ and all(map(self._is_own, joined))
            inner = inner.cr_await
        return False

    def _is_own(self, future: Any) -> bool:
        if gathered := getattr(future, "_children", None):
            return all(map(self._is_own, gathered))
        return future in self.tasks or (asyncio.isfuture(future) and future.done())

    def _ended(self, task: Task) -> None:
        self.on_end(task)
        self.tasks.discard(task)


def unhandled_error(task: Task) -> BaseException | None:
    """Returns the error of a task that has ended, unless some code has taken it."""
    return task.exception() if getattr(task, "_log_traceback", False) else None


class _Factory:
    """Notes the tasks that branches create. The loop's earlier factory still makes them."""

    def __init__(self, earlier: Callable[..., Any] | None) -> None:
        self._create = earlier or (lambda loop, coroutine, **options: asyncio.Task(coroutine, loop=loop, **options))

    def __call__(self, loop: asyncio.AbstractEventLoop, coroutine: Any, /, **options: Any) -> Task:
        task: Task = self._create(loop, coroutine, **options)
        if (branches := branches_here.get()) and asyncio.current_task(loop) in branches.tasks:
            branches.add(task)
        return task
