"""Keeps the large values of suspended runs for their next executions. All workers of a process share one cache.

Only a step that the server has just listed leads to a value, so the cache can't bring back what was erased.
"""

import contextlib
import marshal
import threading

from ._model import Json

_BYTES_MAX = 64 * 2**20
_SMALLEST_BYTES = 64 * 2**10
"""Smaller values have no key."""


class ValueCache:
    """The run that was used longest ago makes room first.

    A run never makes room for itself: each execution begins at its first step, so it would drop each value just before
    it is needed.
    """

    def __init__(self, bytes_max: int = _BYTES_MAX) -> None:
        self._bytes_max = self._room = bytes_max
        self._runs: dict[str, dict[str, bytes]] = {}
        self._lock = threading.Lock()

    def has(self, run: str, key: str) -> bool:
        return key in self._runs.get(run, ())

    def get(self, run: str, key: str) -> Json | None:
        """Returns a copy, which the code may change."""
        with self._lock:
            if (kept := self._runs.get(run, {}).get(key)) is None:
                return None
            self._runs[run] = self._runs.pop(run)
        fields: Json = marshal.loads(kept)
        return fields

    def put(self, run: str, key: str, fields: Json) -> None:
        with self._lock, contextlib.suppress(ValueError):  # The value is nested too deeply.
            values = self._runs[run] = self._runs.pop(run, {})
            if key in values or (self._room < _SMALLEST_BYTES and len(self._runs) == 1):
                return
            kept = marshal.dumps(fields)
            while self._room < len(kept) <= self._bytes_max and (oldest := next(iter(self._runs))) != run:
                if self._runs[oldest]:
                    self._room += len(self._runs[oldest].popitem()[1])
                else:
                    del self._runs[oldest]
            if len(kept) <= self._room:
                self._room -= len(kept)
                values[key] = kept

    def drop(self, run: str) -> None:
        if run in self._runs:
            with self._lock:
                self._room += sum(map(len, self._runs.pop(run, {}).values()))


value_cache = ValueCache()
