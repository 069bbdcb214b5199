"""Gets the values that the server has left out of an execution's steps. Runs on the event loop."""

import asyncio
import itertools
from collections.abc import Awaitable, Callable

from ._model import Json
from ._turns import VALUE_FIELDS, Turns
from ._value_cache import value_cache

_NAMES_MAX = 256


class StepValues:
    def __init__(self, run_id: str, turns: Turns, post: Callable[[list[str]], Awaitable[list[Json]]]) -> None:
        self._run_id, self._turns, self._post = run_id, turns, post
        left_out = [each for each in turns.stored.values() if "isLeftOut" in each and "repliesTo" not in each]
        self._unloaded = {each["name"]: each.get("valueKey", "") for each in left_out}
        """In the order of the journal."""
        self._ahead: dict[str, Json] = {}
        """What is unused of the latest answer, which the server limits to about 1 MiB."""
        self._count = 1
        """The number of steps in the next request. It grows while the code follows the journal."""
        self._loading = asyncio.Lock()

    async def whole(self, stored: Json) -> Json:
        """Returns a step that "isLeftOut" with its value. No other branch gets an outcome meanwhile."""
        name, key = stored["name"], stored.get("valueKey", "")
        if (fields := self._ahead.pop(name, None) or value_cache.get(self._run_id, key)) is None:
            with self._turns.working(), self._turns.paused():
                async with self._loading:
                    fields = self._ahead.pop(name, None) or await self._load(name)
        self._unloaded.pop(name, None)
        if key:
            value_cache.put(self._run_id, key, fields)
        return stored | fields

    async def _load(self, name: str) -> Json:
        self._count = 1 if self._ahead else min(4 * self._count, _NAMES_MAX)
        self._ahead = {}
        later = itertools.dropwhile(lambda each: each[0] != name, self._unloaded.items())
        uncached = (each for each, key in later if each != name and not value_cache.has(self._run_id, key))
        steps = await self._post([name, *itertools.islice(uncached, self._count - 1)])
        self._ahead = {each["name"]: {field: each[field] for field in VALUE_FIELDS & each.keys()} for each in steps}
        return self._ahead.pop(name)
