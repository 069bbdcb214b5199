"""Sends the requests of all runs of a login together, as *items*, on a bounded number of connections.

The server answers a request as soon as any item's answer is ready, or when the next request comes. So one open request
is enough for all items that wait, and a second one carries new items.
"""

import asyncio
import contextvars
import copy
import itertools
from collections import deque
from collections.abc import Awaitable, Callable
from typing import Any

from ._errors import InvalidRequest, OutcomeUnknown, TaskdError
from ._http import error_of

_ITEMS_MAX = 1_000
_OPEN_ITEMS_MAX = 20_000
_BYTES_MAX = 512 * 1024
"""The server takes 1 MiB besides the values."""
_ITEM_BYTES_MAX = 16 * 1024
"""Larger ones go alone, because several requests at once carry more of them."""
_ALONE_MAX = 32
_POLL_DELAY_SECONDS = 0.001
"""Code that has got an answer mostly sends its next item within this time, which saves a request without items."""
_REFUSED = object()


class SharedRequests:
    def __init__(self, post: Callable[[bytes], Awaitable[Any]], failed: Callable[[TaskdError], object]) -> None:
        """`failed` is called if answers may be lost. It must call `close`."""
        self._post, self._failed = post, failed
        self._loop, self._context = asyncio.get_running_loop(), contextvars.Context()
        self._ids = itertools.count()
        self._unsent: deque[tuple[int, bytes]] = deque()
        self._answers: dict[int, asyncio.Future[Any]] = {}
        self._requests: set[asyncio.Task[None]] = set()
        self._planned: asyncio.Handle | None = None
        self._is_urgent = False
        self._alone = asyncio.Semaphore(_ALONE_MAX)

    async def send(self, operation: str, data: bytes, send_alone: Callable[[], Awaitable[Any]]) -> Any:
        """`data` is a JSON object. Returns its answer, or raises its error."""
        if len(data) <= _ITEM_BYTES_MAX:
            answer = self._answers[number := next(self._ids)] = self._loop.create_future()
            self._unsent.append((number, b'{"id":%d,"operation":"%b",%b' % (number, operation.encode(), data[1:])))
            self._plan()
            if (value := await answer) is not _REFUSED:
                return value
        async with self._alone:
            return await send_alone()

    def close(self, error: TaskdError) -> None:
        for each in self._requests:
            each.cancel()
        self._unsent.clear()
        while self._answers:
            if not (answer := self._answers.popitem()[1]).done():
                answer.set_exception(copy.copy(error))

    @property
    def _room(self) -> int:
        """How many items the next request may carry."""
        return min(len(self._unsent), _ITEMS_MAX, _OPEN_ITEMS_MAX - len(self._answers) + len(self._unsent))

    def _plan(self) -> None:
        if self._is_urgent or len(self._requests) > 1:
            return
        if self._room:
            if self._planned:
                self._planned.cancel()
            self._planned, self._is_urgent = self._loop.call_soon(self._start, context=self._context), True
        elif self._answers and not (self._requests or self._planned):
            self._planned = self._loop.call_later(_POLL_DELAY_SECONDS, self._start, context=self._context)

    def _start(self) -> None:
        self._planned, self._is_urgent = None, False
        items: dict[int, bytes] = {}
        count, size = self._room, 0
        while len(items) < count and (size := size + len(self._unsent[0][1])) <= _BYTES_MAX:
            number, items[number] = self._unsent.popleft()
        if self._answers:
            self._requests.add(request := self._loop.create_task(self._exchange(items)))
            request.add_done_callback(self._ended)
            self._plan()

    def _ended(self, request: asyncio.Task[None]) -> None:
        self._requests.remove(request)
        self._plan()

    async def _exchange(self, items: dict[int, bytes]) -> None:
        try:
            self._hand_out((await self._post(b'{"requests":[%b]}' % b",".join(items.values())))["answers"])
        except Exception as error:
            if items and isinstance(error, InvalidRequest):
                # None of them was taken. One may be the cause, or a proxy's limit on sizes.
                self._hand_out([{"id": each, "answer": _REFUSED} for each in items])
            else:
                self._failed(error if isinstance(error, TaskdError) else OutcomeUnknown(f"a bad answer: {error!r}"))

    def _hand_out(self, answers: list[Any]) -> None:
        for each in answers:
            if not (answer := self._answers[each["id"]]).done():
                if "error" in each:
                    answer.set_exception(error_of(each["status"], **each["error"]))
                else:
                    answer.set_result(each["answer"])
            del self._answers[each["id"]]
