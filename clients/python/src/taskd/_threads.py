"""Threads that don't keep the process alive after the drain, as those of an executor would."""

from __future__ import annotations

import contextvars
import threading
from collections.abc import Callable
from concurrent.futures import FIRST_COMPLETED, Future, ThreadPoolExecutor, wait
from typing import Any


def start_daemon(name: str, call: Callable[[], Any]) -> Future[Any]:
    ended: Future[Any] = Future()
    ended.set_running_or_notify_cancel()

    def work() -> None:
        try:
            ended.set_result(call())
        except BaseException as error:
            ended.set_exception(error)

    threading.Thread(target=contextvars.copy_context().run, args=(work,), name=name, daemon=True).start()
    return ended


class DaemonExecutor(ThreadPoolExecutor):
    """For `asyncio.to_thread`. The pool limits the calls at once, but its threads only wait, and not after `close`."""

    def __init__(self) -> None:
        super().__init__()
        self._closed: Future[None] = Future()

    def submit(self, call: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Future[Any]:
        def relay() -> Any:
            ended = start_daemon("taskd call", lambda: call(*args, **kwargs))
            wait([ended, self._closed], return_when=FIRST_COMPLETED)
            return ended.result(0)

        return super().submit(relay)

    def close(self) -> None:
        self.shutdown(wait=False, cancel_futures=True)
        self._closed.set_result(None)
