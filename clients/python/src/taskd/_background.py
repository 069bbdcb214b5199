"""Runs a worker for the length of a `with` or `async with` block, and logs what its start is waiting for."""

import asyncio
import contextlib
from collections.abc import Callable, Coroutine
from concurrent.futures import FIRST_COMPLETED, Future, wait
from typing import Any

from ._lease import logger
from ._threads import DaemonExecutor, start_daemon

_FIRST_NOTICE_SECONDS = 5
_NEXT_NOTICE_SECONDS = 60

Work = Callable[[], Coroutine[Any, Any, None]]


class Block[W]:
    """Calls `serve` in a thread for `with`, and on the current event loop for `async with`.

    The block begins when `entered` is done, or when `serve` has ended. Its end calls `drain`, and waits for `serve`.
    """

    def __init__(self, worker: W, serve: Work, drain: Callable[[], None], entered: Future[None]) -> None:
        self._worker, self._serve, self._drain, self._entered = worker, serve, drain, entered

    def __enter__(self) -> W:
        self._ended = start_daemon("taskd worker", lambda: run_loop(self._serve))
        wait([self._entered, self._ended], return_when=FIRST_COMPLETED)
        if self._ended.done():
            self._ended.result()
        return self._worker

    def __exit__(self, *_: object) -> None:
        self._drain()
        self._ended.result()

    async def __aenter__(self) -> W:
        self._serving = asyncio.create_task(self._serve())
        try:
            await asyncio.wait([asyncio.wrap_future(self._entered), self._serving], return_when=asyncio.FIRST_COMPLETED)
        except asyncio.CancelledError:
            self._serving.cancel()
            raise
        if self._serving.done():
            self._serving.result()
        return self._worker

    async def __aexit__(self, *_: object) -> None:
        self._drain()
        await self._serving


class StartNotices:
    """Logs the `cause` of the wait: first after a few seconds, and then once a minute."""

    def __init__(self, addresses: str, cause: Callable[[], str]) -> None:
        self._addresses, self._cause, self._has_warned = addresses, cause, False
        self._timer = asyncio.get_running_loop().call_later(_FIRST_NOTICE_SECONDS, self._warn)

    def end(self, *, has_started: bool) -> None:
        """The start is logged at the same level as the wait, so that a log filtered to warnings shows both."""
        self._timer.cancel()
        if has_started and self._has_warned:
            logger.warning("the worker has started (servers: %s)", self._addresses)

    def _warn(self) -> None:
        self._has_warned = True
        self._timer = asyncio.get_running_loop().call_later(_NEXT_NOTICE_SECONDS, self._warn)
        logger.warning("the worker is still waiting to start: %s (servers: %s)", self._cause(), self._addresses)


def run_loop(work: Work) -> None:
    async def main() -> None:
        with contextlib.closing(DaemonExecutor()) as executor:
            asyncio.get_running_loop().set_default_executor(executor)
            await work()

    try:
        asyncio.run(main())
    except SystemExit:
        logger.exception("the worker has ended, because a task has called sys.exit: raise an exception instead")
        raise
