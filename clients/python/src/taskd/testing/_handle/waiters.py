"""How the two kinds of `TestRun` wait for the server."""

import asyncio
from collections.abc import Awaitable, Callable
from concurrent.futures import Future
from typing import Any

from .._kit_worker import KitWorker


class Waiter:
    def __init__(self, worker: KitWorker, work_until: Callable[[Future[Any]], Any]) -> None:
        self._worker, self._work_until = worker, work_until

    def _answer(self, answer: Future[Any]) -> Any:
        return answer.result()


class AsyncWaiter:
    def __init__(self, worker: KitWorker) -> None:
        self._worker = worker

    def _answer(self, answer: Future[Any]) -> Awaitable[Any]:
        return asyncio.wrap_future(answer)

    _work_until = _answer
