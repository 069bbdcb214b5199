"""Sends the log lines, progress and output of a batch's runs together.

A batch has one open request for logs, and one for output, which waits for the disk. Items that come meanwhile go into
the next one. An item that the server hasn't taken is sent again alone, so that its run gets an error of its own.
"""

from __future__ import annotations

import asyncio
import copy
from collections import deque
from collections.abc import Awaitable, Callable

from ._errors import InvalidRequest
from ._lease import BatchLease
from ._model import Json

_ITEMS_MAX = 1_000
_BYTES_MAX = 512 * 1024
"""The server takes 1 MiB besides the values."""
_ITEM_BYTES_MAX = 16 * 1024
"""Larger items go alone, because several requests at once carry more of them."""

_Item = tuple[bytes, "asyncio.Future[Json | None]"]


class Updates:
    def __init__(self, post: Callable[[bytes], Awaitable[Json]]) -> None:
        self._post = post
        self._queues: dict[tuple[BatchLease, str], deque[_Item]] = {}
        self._senders: set[asyncio.Task[None]] = set()

    async def send(self, batch: BatchLease, operation: str, data: bytes) -> Json | None:
        """Returns the answer, or None if the caller must send `data` alone."""
        if operation not in ("logs", "output") or len(data) > _ITEM_BYTES_MAX:
            return None
        if (batch, operation) not in self._queues:
            self._queues[batch, operation] = deque()
            sender = asyncio.create_task(self._send_all(batch, operation))
            self._senders.add(sender)
            sender.add_done_callback(self._senders.discard)
        answer: asyncio.Future[Json | None] = asyncio.get_running_loop().create_future()
        self._queues[batch, operation].append((data, answer))
        return await answer

    async def _send_all(self, batch: BatchLease, operation: str) -> None:
        while queue := self._queues[batch, operation]:
            items: list[_Item] = []
            room = _BYTES_MAX
            while queue and len(items) < _ITEMS_MAX and (room := room - len(queue[0][0]) - 1) >= 0:
                items.append(queue.popleft())
            try:
                outcomes = await self._outcomes(operation, [data for data, _ in items])
                for (_, answer), outcome in zip(items, outcomes, strict=True):
                    if not answer.done():
                        answer.set_result(outcome)
            except Exception as error:
                for _, answer in items:
                    if not answer.done():
                        answer.set_exception(copy.copy(error))
        del self._queues[batch, operation]

    async def _outcomes(self, operation: str, items: list[bytes]) -> list[Json | None]:
        try:
            answer = await self._post(b'{"%b":[%b]}' % (operation.encode(), b",".join(items)))
        except InvalidRequest:  # Nothing was stored. One item may be the cause, or a proxy's limit on sizes.
            return [None] * len(items)
        return [None if "error" in each else each for each in answer[operation]]
