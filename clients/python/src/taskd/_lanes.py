"""Limits the open requests of an `AsyncClient`, because each takes a connection, and so a file descriptor."""

import asyncio
import math
from weakref import WeakValueDictionary

_PROMPT_MAX = 64
_WAITING_MAX = 256
_BRIEF_SECONDS = 1


class Lanes:
    """Requests that the server answers at once, within a second, or later have a lane each, on each event loop."""

    def __init__(self) -> None:
        self.answered_at = -math.inf
        """When a request has last succeeded, by `time.monotonic`."""
        self._lanes: WeakValueDictionary[object, asyncio.Semaphore] = WeakValueDictionary()

    def of(self, held: float) -> asyncio.Semaphore:
        """Returns the lane for a request that asks the server to wait for `held` seconds."""
        key = (asyncio.get_running_loop(), held > 0, held > _BRIEF_SECONDS)
        if (lane := self._lanes.get(key)) is None:
            lane = self._lanes[key] = asyncio.Semaphore(_WAITING_MAX if held else _PROMPT_MAX)
        return lane
