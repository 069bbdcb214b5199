"""Calls a step's function with a time limit. The try fails at that limit, even if the function can't be stopped."""

from __future__ import annotations

import asyncio
import concurrent.futures
import threading
from collections.abc import Callable, Coroutine
from typing import Any

from ._errors import InvalidRequest
from ._model import Duration, seconds
from ._threads import start_daemon


def checked_timeout(name: str, timeout: Duration | None) -> float | None:
    if timeout is None:
        return None
    if isinstance(timeout, bool) or seconds(timeout) <= 0:
        raise InvalidRequest(f"the timeout of the step {name!r} is {timeout!r}: give a duration above 0, or None")
    return min(seconds(timeout), threading.TIMEOUT_MAX)


def call_within(limit: float, call: Callable[[], object], overdue: Callable[[], Exception]) -> object:
    """Uses another thread, which goes on after the limit."""
    ended = start_daemon("taskd step", call)
    if not concurrent.futures.wait([ended], limit).done:
        raise overdue()
    return ended.result()


async def await_within(limit: float, work: Coroutine[Any, Any, object], overdue: Callable[[], Exception]) -> object:
    task = asyncio.create_task(work)
    task.add_done_callback(lambda _: task.cancelled() or task.exception())  # A late error is ignored.
    try:
        if not (await asyncio.wait([task], timeout=limit))[0]:
            raise overdue()
    finally:
        task.cancel()
    return task.result()
