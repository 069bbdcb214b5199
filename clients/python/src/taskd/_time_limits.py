"""Calls a step's function with a time limit. The try fails at that limit, even if the function can't be stopped."""

import asyncio
import concurrent.futures
import contextlib
import threading
from collections.abc import Callable, Coroutine, Generator, Sequence
from contextvars import ContextVar
from typing import Any

from ._errors import InvalidRequest
from ._managers import context_manager
from ._model import Duration, seconds
from ._threads import start_daemon

Part = concurrent.futures.Future[Any] | asyncio.Task[Any]
"""A function, or a call that it has passed to another thread."""
Overdue = Callable[[Sequence[Part]], Exception]
"""Gets the parts that still execute, and returns the try's error."""

_thread_calls: ContextVar[tuple[set[Part], ...]] = ContextVar("taskd thread calls", default=())
"""For each `async` function that may be stopped around the current code."""


def checked_timeout(name: str, timeout: Duration | None) -> float | None:
    if timeout is None:
        return None
    if isinstance(timeout, bool) or seconds(timeout) <= 0:
        raise InvalidRequest(f"the timeout of the step {name!r} is {timeout!r}: give a duration above 0, or None")
    return min(seconds(timeout), threading.TIMEOUT_MAX)


def call_within(limit: float, call: Callable[[], object], overdue: Overdue) -> object:
    """Uses another thread, which goes on after the limit."""
    ended = start_daemon("taskd step", call)
    if not concurrent.futures.wait([ended], limit).done:
        raise overdue([ended])
    return ended.result()


async def await_within(limit: float, work: Coroutine[Any, Any, object], overdue: Overdue) -> object:
    """The function is cancelled at the limit. It may outlast that, and so do its calls of `asyncio.to_thread`."""
    with thread_calls(calls := set[Part]()):
        task = asyncio.create_task(work)
    task.add_done_callback(lambda _: task.cancelled() or task.exception())  # A late error is ignored.
    try:
        is_in_time, _ = await asyncio.wait([task], timeout=limit)
    finally:
        task.cancel()
    if is_in_time:
        return task.result()
    await asyncio.sleep(0)
    raise overdue([each for each in (task, *calls.copy()) if not each.done()])


@context_manager
def thread_calls(calls: set[Part]) -> Generator[None]:
    """`calls` has the unfinished calls that the block and its tasks have passed to other threads."""
    _follow_thread_calls(asyncio.get_running_loop())
    token = _thread_calls.set((*_thread_calls.get(), calls))
    try:
        yield
    finally:
        _thread_calls.reset(token)


def end_of(parts: Sequence[Part]) -> asyncio.Future[None]:
    """Returns a future of the running loop that is done when all parts are."""
    loop, left = asyncio.get_running_loop(), set(parts)
    ended: asyncio.Future[None] = loop.create_future()

    def remove(part: Part) -> None:
        left.remove(part)
        if not left:
            ended.set_result(None)

    def on_done(part: Part) -> None:
        with contextlib.suppress(RuntimeError):  # A thread can outlive the loop.
            loop.call_soon_threadsafe(remove, part)

    for each in parts:
        each.add_done_callback(on_done)
    return ended


def _follow_thread_calls(loop: asyncio.AbstractEventLoop) -> None:
    """Wraps a method of this one loop, because a cancel drops the only link from a task to its thread."""
    earlier = loop.run_in_executor

    def run_in_executor(executor: Any, func: Callable[..., Any], *args: Any) -> asyncio.Future[Any]:
        owners = _thread_calls.get()
        if not (owners and isinstance(executor, concurrent.futures.ThreadPoolExecutor | None)):
            return earlier(executor, func, *args)
        ended: concurrent.futures.Future[None] = concurrent.futures.Future()

        def call() -> Any:
            if not ended.set_running_or_notify_cancel():
                return None
            try:
                return func(*args)
            finally:
                ended.set_result(None)

        future = earlier(executor, call)
        future.add_done_callback(lambda _: ended.cancel())  # Only a call that has not begun can be cancelled.
        for calls in owners:
            calls.add(ended)
            ended.add_done_callback(calls.discard)
        return future

    vars(loop).setdefault("run_in_executor", run_in_executor)
