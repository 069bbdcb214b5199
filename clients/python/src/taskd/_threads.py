"""Threads that don't keep the process alive after the drain, as those of an executor would."""

import asyncio
import contextvars
import queue
import threading
from collections.abc import Callable, Coroutine
from concurrent.futures import FIRST_COMPLETED, Future, ThreadPoolExecutor, wait
from typing import Any


def await_on[T](loop: asyncio.AbstractEventLoop, coroutine: Coroutine[Any, Any, T]) -> T:
    """Blocks this thread while another one's loop executes the coroutine. Half the cost of asyncio's own function."""
    ended: queue.SimpleQueue[asyncio.Task[T]] = queue.SimpleQueue()
    tasks = []  # The loop doesn't keep a task alive.

    def start() -> None:
        tasks.append(task := asyncio.Task(coroutine, loop=loop))
        task.add_done_callback(ended.put)

    loop.call_soon_threadsafe(start)
    return ended.get().result()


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


Job = tuple[Callable[[], Any], Callable[[Any], None]]
"""A call that doesn't raise, and the receiver of its value."""


class Threads:
    """Reuses threads, and with them their connections to databases. Starts one only if all are busy."""

    def __init__(self) -> None:
        self._idle: list[queue.SimpleQueue[Job | None]] = []
        self._lock = threading.Lock()
        self._is_closed = False

    def start(self, job: Job) -> None:
        with self._lock:
            jobs = self._idle.pop() if self._idle else None
        if jobs is None:
            jobs = queue.SimpleQueue()
            threading.Thread(target=self._work, args=(jobs,), name="taskd run", daemon=True).start()
        jobs.put(job)

    def close(self) -> None:
        with self._lock:
            self._is_closed = True
            while self._idle:
                self._idle.pop().put(None)

    def _work(self, jobs: queue.SimpleQueue[Job | None]) -> None:
        while job := jobs.get():
            value = job[0]()
            with self._lock:  # Become idle before the slot is free, or the next run would start another thread.
                if self._is_closed:
                    jobs.put(None)
                else:
                    self._idle.append(jobs)
            job[1](value)
            del job, value


def start_alone(job: Job) -> None:
    start_daemon("taskd run", lambda: job[1](job[0]()))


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
