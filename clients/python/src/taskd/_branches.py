"""The *branches* of an `async` processor: its own task, and the tasks that it creates outside steps.

asyncio has no public way to ask what a task awaits. All uses of its private attributes are in this file. If one is
missing, a branch counts as being at work, which costs time but loses nothing.
"""

from __future__ import annotations

import asyncio
import gc
import inspect
import itertools
import sys
from collections.abc import Callable, Collection, Coroutine, Generator, Iterator
from contextvars import Context, ContextVar
from types import CodeType, MethodType
from typing import Any, TypeVar

Task = asyncio.Task[Any]
F = TypeVar("F", bound=Callable[..., Any])
T = TypeVar("T")

_TURNS_MAX = 100
"""A task that spins on `asyncio.sleep(0)` never comes to rest."""

branches_here: ContextVar[Branches | None] = ContextVar("taskd branches", default=None)
_watched: set[CodeType] = set()


class WatchedTask(Task):
    """Knows whether any code has looked at its outcome. No code looks at the loser of a race."""

    was_read = False

    def done(self) -> bool:
        is_done = super().done()
        self.was_read |= is_done
        return is_done

    def result(self) -> Any:
        self.done()
        return super().result()

    def __await__(self) -> Generator[Any, None, Any]:
        self.done()
        return super().__await__()


def watched(function: F) -> F:
    """A branch that consists only of a call of this `async` function becomes a `WatchedTask`."""
    _watched.add(function.__code__)
    return function


class Branches:
    def __init__(self) -> None:
        self.root: Task | None = None
        self.tasks: set[Task] = set()
        self.creating = 0
        """Above 0 while a branch creates a task. An eager task begins then, before it is known."""
        self._groups: set[Any] = set()
        self._spared: set[Task] = set()
        self.on_end: Callable[[Task], object] = lambda _: None

    def enter(self) -> None:
        """Call this in the processor's task."""
        self.root = root = asyncio.current_task()
        assert root
        self.tasks.add(root)
        branches_here.set(self)
        _note_tasks_of(root.get_loop())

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
        working = {each for each in self.tasks if not (each in waiting or asyncio.Task.done(each) or self._joins(each))}
        if queued := {each: gate for each in working if (gate := _gate_of(each)) is not None}:
            held = {id(gate) for each in self.tasks - working for gate in _gates_held_by(each)}
            working -= {each for each, gate in queued.items() if id(gate) in held}
        return working

    def is_awaited(self, task: Task) -> bool:
        # A callback such as `tasks.discard` only drops a reference.
        owners = (getattr(each, "__self__", None) for each, _ in getattr(task, "_callbacks", None) or ())
        return task is self.root or any(not isinstance(each, Branches | set | list) for each in owners)

    def cancel(self) -> None:
        """A group cancels its tasks only once, so those that have outlasted that need a cancel of their own."""
        for each in (self.root, *self._spared):
            if each is not None:
                each.cancel()

    def note_groups(self) -> None:
        """Remembers each `TaskGroup` that has a branch now."""
        for task in self.tasks if sys.version_info >= (3, 11) else ():
            owners = (getattr(each, "__self__", None) for each, _ in getattr(task, "_callbacks", None) or ())
            self._groups.update(each for each in owners if isinstance(each, vars(asyncio)["TaskGroup"]))

    async def despite_groups(self, work: Coroutine[Any, Any, T]) -> T:
        """If a noted group cancels the current branch because another has failed, `work` still ends first."""
        if not self._groups:
            return await work
        own: Any = asyncio.current_task()
        task, is_aborted = asyncio.create_task(work), False
        self._spared.add(task)
        task.add_done_callback(self._spared.discard)
        while not task.done():
            try:
                await asyncio.wait([task])
            except asyncio.CancelledError:
                if not any(getattr(each, "_aborting", False) for each in self._groups):
                    task.cancel()
                    raise
                is_aborted = True
        # A group raises its error in its own task anyway.
        if is_aborted and all(getattr(each, "_parent_task", None) is not own for each in self._groups):
            own.uncancel()
            own.cancel()
        return task.result()

    def is_only_queued(self, task: Task) -> bool:
        """True if the task is one of `as_completed`, which calls its `result` only when the code asks for the next."""
        return any(_queues_outcome(each) for each, _ in getattr(task, "_callbacks", None) or ())

    def _joins(self, task: Task) -> bool:
        if (awaited := getattr(task, "_fut_waiter", None)) is None or awaited.done():
            return False
        if self._is_own(awaited):
            return True
        # `wait`, `wait_for`, `as_completed` and `TaskGroup` await a plain future, which doesn't name their tasks.
        for module, coroutine in _calls_of(task):
            if module in ("asyncio.tasks", "asyncio.taskgroups"):
                names = coroutine.cr_frame.f_locals
                if not asyncio.iscoroutine(names.get("fut")):
                    joined = [names["fut"]] if "fut" in names else names.get("fs", ())
                    return coroutine.cr_code is not asyncio.sleep.__code__ and all(map(self._is_own, joined))
        return False

    def _is_own(self, future: Any) -> bool:
        if gathered := getattr(future, "_children", None):
            return all(map(self._is_own, gathered))
        if future in self.tasks or (asyncio.isfuture(future) and future.done()):
            return True
        for callback, _ in getattr(future, "_callbacks", None) or ():
            if inspect.isfunction(callback) and callback.__code__ in asyncio.shield.__code__.co_consts:
                names = inspect.getclosurevars(callback).nonlocals
                if names.get("inner", future) is not future:
                    return self._is_own(names["inner"])
        return False

    def _ended(self, task: Task) -> None:
        self.on_end(task)
        self.tasks.discard(task)


def _queues_outcome(callback: object) -> bool:
    iterator = getattr(asyncio.tasks, "_AsCompletedIterator", ())  # From Python 3.13 on.
    if inspect.ismethod(callback):
        return isinstance(callback.__self__, iterator)
    return inspect.isfunction(callback) and callback.__code__ in asyncio.as_completed.__code__.co_consts


def _calls_of(task: Task) -> Iterator[tuple[str, Any]]:
    """Yields the coroutines that a task is in, outermost first, each after the name of its module."""
    inner: Any = task.get_coro()
    while frame := getattr(inner, "cr_frame", None):
        yield frame.f_globals.get("__name__"), inner
        inner = inner.cr_await


def _gate_of(task: Task) -> object:
    """Returns the lock or semaphore that a task is queued for, or the queue whose consumers it waits for."""
    for module, coroutine in _calls_of(task):
        if module in ("asyncio.locks", "asyncio.queues") and coroutine.__name__ in ("acquire", "put", "join"):
            return coroutine.cr_frame.f_locals.get("self")
    return None


def _gates_held_by(task: Task) -> Iterator[object]:
    """Yields the locks and semaphores whose `async with` a task is in, and the queues in its variables."""
    leave = asyncio.Lock.__aexit__
    for _, coroutine in _calls_of(task):
        yield from (each for each in coroutine.cr_frame.f_locals.values() if issubclass(type(each), asyncio.Queue))
        # The frame's stack has the method that ends the block. From Python 3.14 on, its object follows it.
        for each, following in itertools.pairwise([*gc.get_referents(coroutine, coroutine.cr_frame), None]):
            if each is leave:
                yield following
            elif type(each) is MethodType and each.__func__ is leave:
                yield each.__self__


def timer_contexts(loop: asyncio.AbstractEventLoop) -> list[Context]:
    """Returns the context in which each pending timer was set."""
    return [each._context for each in getattr(loop, "_scheduled", ()) if not each.cancelled()]


def unhandled_error(task: Task) -> BaseException | None:
    """Returns the error of a task that has ended, unless some code has taken it."""
    return task.exception() if getattr(task, "_log_traceback", False) else None


def _note_tasks_of(loop: asyncio.AbstractEventLoop) -> None:
    factory: Any = loop.get_task_factory()
    if sys.version_info >= (3, 12) and getattr(factory, "__code__", None) is asyncio.eager_task_factory.__code__:
        # anyio's tasks fail unless it recognizes an eager factory, so wrap only that factory's constructor.
        construct = factory.__closure__[0].cell_contents
        if not isinstance(getattr(construct, "__self__", None), _Factory):
            noting = _Factory(lambda loop, coroutine, **options: construct(coroutine, loop=loop, **options))
            factory = asyncio.create_eager_task_factory(noting.construct)
            loop.set_task_factory(factory)
    elif not isinstance(factory, _Factory):
        loop.set_task_factory(_Factory(factory))


class _Factory:
    """Notes the tasks that branches create. The loop's earlier factory still makes them, except a `WatchedTask`."""

    def __init__(self, earlier: Callable[..., Any] | None) -> None:
        self._create: Callable[..., Task] = earlier or (
            lambda loop, coroutine, **options: asyncio.Task(coroutine, loop=loop, **options)
        )

    def construct(self, coroutine: Any, /, *, loop: asyncio.AbstractEventLoop, **options: Any) -> Task:
        return self(loop, coroutine, **options)

    def __call__(self, loop: asyncio.AbstractEventLoop, coroutine: Any, /, **options: Any) -> Task:
        branches = branches_here.get()
        if branches is None or not (branches.creating or asyncio.current_task(loop) in branches.tasks):
            return self._create(loop, coroutine, **options)
        branches.creating += 1
        try:
            if getattr(coroutine, "cr_code", None) in _watched:
                task: Task = WatchedTask(coroutine, loop=loop, **options)
            else:
                task = self._create(loop, coroutine, **options)
        finally:
            branches.creating -= 1
        branches.add(task)
        return task
