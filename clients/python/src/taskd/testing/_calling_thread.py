"""Lets the thread that has called a test execute its plain functions, while another thread has the event loop."""

import asyncio
import queue
import threading
from collections.abc import Callable, Coroutine
from concurrent.futures import Future
from typing import Any

from .._threads import Job, start_daemon


class CallingThread:
    def __init__(self) -> None:
        self._thread = threading.current_thread()
        self._jobs: queue.SimpleQueue[Job | None] = queue.SimpleQueue()
        self.start: Callable[[Job], None] = self._jobs.put

    def run[T](self, work: Coroutine[Any, Any, T]) -> T:
        ended: Future[T] = start_daemon("taskd test", lambda: asyncio.run(work))
        return self.work_until(ended)

    def work_until[T](self, ended: Future[T]) -> T:
        """Returns the result of `ended`. Any other thread only waits."""
        if threading.current_thread() is self._thread:
            ended.add_done_callback(lambda _: self._jobs.put(None))
            while not ended.done():
                if job := self._jobs.get():
                    job[1](job[0]())
        return ended.result()

    async def call(self, function: Callable[[], object]) -> None:
        """Calls `function` on this thread, and raises its error."""
        ended: Future[BaseException | None] = Future()
        ended.set_running_or_notify_cancel()

        def guarded() -> BaseException | None:
            try:
                function()
            except BaseException as error:
                return error
            return None

        self.start((guarded, ended.set_result))
        if (error := await asyncio.wrap_future(ended)) is not None:
            raise error
