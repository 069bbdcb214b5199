"""Tells the state of a branch that is not in a wait of taskd's, by what it awaits.

- It *joins* others: it awaits one of them, a `gather`, `wait` or `shield` of them, the end of a `TaskGroup`, or a queue
  that a waiting one consumes.
- It is *queued* at a lock or a semaphore, which other branches or other code may hold.
- Otherwise it is *at work*. That is also the answer in a doubt, because it costs time but loses nothing.
"""

import asyncio
import contextlib
import inspect
from collections.abc import Callable, Collection, Iterator, Mapping
from functools import cached_property
from typing import Any, Literal

from ._branch_tasks import Followed, Task

State = Literal["joins", "queued", "at work"]

GROUP_END = asyncio.TaskGroup.__aexit__.__code__
_WAIT, _TIME_LIMIT, _GET = (each.__code__ for each in (asyncio.wait, asyncio.wait_for, asyncio.Queue.get))
MAY_TIME_OUT = {_WAIT, _TIME_LIMIT, _GET}
_GATES = {asyncio.Lock.acquire.__code__, asyncio.Semaphore.acquire.__code__}
_FOR_CONSUMERS = {asyncio.Queue.put.__code__, asyncio.Queue.join.__code__}


def states_of(tasks: Mapping[Task, Followed], waiting: Collection[Task | None]) -> dict[Task, State]:
    others = {each for each in tasks.keys() - waiting if each and not asyncio.Task.done(each)}
    childless = others.copy()
    for followed in tasks.values():
        if not childless:
            break
        if followed.parent in childless and followed.awaiters:
            childless.remove(followed.parent)
    moment = _Moment(tasks, waiting)
    return {each: moment.state_of(tasks[each], is_parent=each not in childless) for each in others}


class _Moment:
    """Computes what it needs about all branches at most once."""

    def __init__(self, tasks: Mapping[Task, Followed], waiting: Collection[Task | None]) -> None:
        self._tasks, self._waiting = tasks, waiting

    def state_of(self, followed: Followed, *, is_parent: bool) -> State:
        awaited, calls = followed.awaited, followed.calls()
        if awaited in self._tasks:
            return "joins"
        if awaited is None or awaited.done():
            return "at work"
        innermost = calls[-1] if calls else None
        if innermost in _GATES:
            return "queued"
        if at_queue := _FOR_CONSUMERS.intersection(calls):
            joins = followed.subject(at_queue.pop()) in self._queues_of_waiting
        elif _WAIT in calls:
            joins = self._are_own(followed.subject(_WAIT))
        elif innermost is _GET:  # `as_completed` awaits a queue.
            joins = calls[-2:][0].co_filename == _WAIT.co_filename and all(map(self._are_own, self._completions))
        else:
            joins = (is_parent and (_is_gather(awaited) or GROUP_END in calls)) or awaited in self._joined
        return "joins" if joins else "at work"

    def _are_own(self, futures: Collection[asyncio.Future[Any]]) -> bool:
        """False if one is other work, such as that of `run_in_executor`, whose end may decide a race."""
        return all(each.done() or each in self._joined for each in set(futures) - self._tasks.keys())

    @cached_property
    def _referents(self) -> list[object]:
        """What the callbacks refer to with which asyncio's own functions await branches."""
        callbacks = {each for followed in self._tasks.values() for each in followed.awaiters if _is_of_asyncio(each)}
        return [each for callback in callbacks for each in _referents_of(callback)]

    @cached_property
    def _joined(self) -> set[asyncio.Future[Any]]:
        """The futures that a branch's end will end, such as that of a `shield`."""
        return {each for each in self._referents if asyncio.isfuture(each)}

    @cached_property
    def _completions(self) -> list[set[asyncio.Future[Any]]]:
        """For each `as_completed`, the futures that it has yet to give."""
        return [each for each in self._referents if isinstance(each, set)]

    @cached_property
    def _queues_of_waiting(self) -> set[asyncio.Queue[Any]]:
        waiting = (followed for task, followed in self._tasks.items() if task in self._waiting)
        calls = (call for each in waiting for call in each.coroutines())
        variables = (each for call in calls for each in inspect.getcoroutinelocals(call).values())
        return {each for each in variables if issubclass(type(each), asyncio.Queue)}


def _is_of_asyncio(thing: object) -> bool:
    return getattr(thing, "__module__", None) == asyncio.gather.__module__


def _is_gather(future: asyncio.Future[Any]) -> bool:
    return _is_of_asyncio(type(future))


def _referents_of(callback: Callable[[Any], object]) -> Iterator[object]:
    if inspect.ismethod(callback):
        yield from vars(callback.__self__).values()
    for cell in getattr(callback, "__closure__", None) or ():
        with contextlib.suppress(ValueError):  # The variable has no value.
            yield cell.cell_contents
