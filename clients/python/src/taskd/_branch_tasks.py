"""Follows the asyncio tasks of a flow, through the public interfaces of tasks, coroutines and the loop's factory."""

import asyncio
import contextlib
import inspect
from collections.abc import Callable, Coroutine, Generator, Iterator
from types import CodeType
from typing import Any

Task = asyncio.Task[Any]
Gate = asyncio.Lock | asyncio.Semaphore
Create = Callable[[Coroutine[Any, Any, Any], bool], Task]
"""Makes a task. With True, that is a `WatchedTask` whatever the loop's own factory is."""
Adopt = Callable[[Coroutine[Any, Any, Any], Create], Task | None]
"""Is asked for each new task. Makes it and returns it, or returns None to leave it alone."""


class Followed(Coroutine[Any, Any, Any]):
    """Stands for a task's coroutine. Knows the future that this awaits, and calls `moved` whenever it executes."""

    def __init__(self, inner: Coroutine[Any, Any, Any], parent: Task | None, moved: Callable[[], object]) -> None:
        self._inner, self.parent, self._moved = inner, parent, moved
        self.awaited: asyncio.Future[Any] | None = None
        self.awaiters: list[Callable[[Any], object]] = []
        """The task's callbacks, such as that of a `gather`."""
        self.may_time_out = False
        """Code has asked how often the task was cancelled, as `asyncio.timeout` does when its block begins."""
        self._task: Task | None = None

    def watch(self, task: Any) -> None:
        """Wraps methods of this one task, because the loop's own factory may have chosen its class."""
        if self._task is None:
            self._task = task
            task.add_done_callback, task.remove_done_callback = self._add_callback, self._remove_callback
            task.cancelling = self._cancelling

    def unwatch(self) -> None:
        """Without this, the task would be in a cycle of references."""
        self.awaiters = []
        for name in ("add_done_callback", "remove_done_callback", "cancelling"):
            with contextlib.suppress(AttributeError):
                delattr(self._task, name)

    def _add_callback(self, callback: Callable[[Any], object], /, **options: Any) -> None:
        # A callback such as `tasks.discard` only drops a reference.
        if not isinstance(getattr(callback, "__self__", None), set | list):
            self.awaiters.append(callback)
        self._call("add_done_callback", callback, **options)

    def _remove_callback(self, callback: Callable[[Any], object], /) -> Any:
        self.awaiters = [each for each in self.awaiters if each != callback]
        return self._call("remove_done_callback", callback)

    def _cancelling(self) -> Any:
        self.may_time_out = True
        return self._call("cancelling")

    def _call(self, method: str, *args: object, **options: object) -> Any:
        return getattr(type(self._task), method)(self._task, *args, **options)

    def send(self, value: Any = None) -> Any:
        if self._task is None:  # An eager task begins before its creator has it.
            self.watch(asyncio.current_task())
        self._moved()
        self.awaited = self._inner.send(value)
        return self.awaited

    def throw(self, *error: Any) -> Any:
        self._moved()
        self.awaited = self._inner.throw(*error)
        return self.awaited

    def close(self) -> None:
        self._inner.close()

    def __await__(self) -> Any:
        return self

    __next__ = send

    def __getattr__(self, name: str) -> Any:
        return getattr(self._inner, name)

    def coroutines(self) -> Iterator[Any]:
        """Yields the calls of `async` functions that it is in, outermost first."""
        inner: Any = self._inner
        while hasattr(inner, "cr_code"):
            yield inner
            inner = inner.cr_await

    def calls(self) -> list[CodeType]:
        return [each.cr_code for each in self.coroutines()]

    def subject(self, code: CodeType) -> Any:
        """Returns the first argument of its call of this function."""
        call = next(each for each in self.coroutines() if each.cr_code is code)
        return inspect.getcoroutinelocals(call)[code.co_varnames[0]]

    def gate(self) -> Gate:
        """Returns the lock or semaphore at which it is queued."""
        gate: Gate = self.subject(self.calls()[-1])
        return gate


class WatchedTask(Task):
    """Knows whether any code has looked at its outcome. None looks at the loser of a race."""

    was_read = False

    def done(self) -> bool:
        is_done = super().done()
        self.was_read |= is_done
        return is_done

    def result(self) -> Any:
        self.done()
        return super().result()

    def exception(self) -> BaseException | None:
        self.done()
        return super().exception()

    def __await__(self) -> Generator[Any, None, Any]:
        self.done()
        return super().__await__()


class TaskFactory:
    """Stands before the loop's own factory while flows execute, and leaves the loop as it was after the last one."""

    @classmethod
    def take(cls, loop: asyncio.AbstractEventLoop, adopt: Adopt) -> TaskFactory:
        factory: TaskFactory = getattr(loop.get_task_factory(), "taskd_factory", None) or cls(loop, adopt)
        factory._users += 1
        return factory

    def __init__(self, loop: asyncio.AbstractEventLoop, adopt: Adopt) -> None:
        self._loop, self._adopt, self._users = loop, adopt, 0
        self._earlier: Any = loop.get_task_factory()
        self._own: Any = lambda loop, coroutine, /, **options: self._construct(coroutine, loop=loop, **options)
        self._is_eager = getattr(self._earlier, "__code__", None) is asyncio.eager_task_factory.__code__
        if self._is_eager:  # anyio's tasks fail unless it recognizes an eager factory.
            self._own = asyncio.create_eager_task_factory(self._construct)
        vars(self._own)["taskd_factory"] = self
        loop.set_task_factory(self._own)

    def release(self) -> None:
        self._users -= 1
        if not self._users and self._loop.get_task_factory() is self._own:
            self._loop.set_task_factory(self._earlier)

    def _construct(self, coroutine: Any, /, *, loop: asyncio.AbstractEventLoop, **options: Any) -> Task:
        def create(coroutine: Any, is_watched: bool) -> Task:
            if is_watched or self._earlier is None or (self._is_eager and not options.pop("eager_start", False)):
                return (WatchedTask if is_watched else asyncio.Task)(coroutine, loop=loop, **options)
            task: Task = self._earlier(loop, coroutine, **options)
            return task

        return self._adopt(coroutine, create) or create(coroutine, False)
