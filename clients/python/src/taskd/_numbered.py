"""Finds the entries of waits for signals, of statuses and of times. The code doesn't name these, and a deploy may
widen a wait or remove a status, so their numbers alone don't tell which entry is meant.
"""

import collections
import itertools
from collections.abc import Callable, Container, Mapping, Sequence

from ._model import Json
from ._turns import entry_name, list_entry

_STATUS = "taskd.status #"


def status_entry(number: int) -> str:
    return f"{_STATUS}{number}"


def time_entry(number: int) -> str:
    return f"taskd.now #{number}"


def _signals_of(wait: Json) -> Sequence[str]:
    return wait.get("signals") or [wait["signal"]]


class StoredWaits:
    def __init__(self, stored: Mapping[str, Json], used: Container[str]) -> None:
        """`used` has the entries that the code has claimed."""
        self._stored, self._used = stored, used
        self._by_signal: dict[tuple[str, str | None], collections.deque[str]] = collections.defaultdict(
            collections.deque
        )
        waits = [entry for entry, each in stored.items() if "signals" in each or "signal" in each]
        for entry in sorted(waits, key=lambda each: stored[each].get("index", 0)):
            for signal in _signals_of(stored[entry]):
                self._by_signal[signal, stored[entry].get("about")].append(entry)
        self._counts: collections.Counter[str | None] = collections.Counter()
        self._free: dict[str | None, int] = {}

    def find(
        self, signals: str | Sequence[str], about: str | None, fits: Callable[[Json], bool]
    ) -> tuple[str | None, int]:
        """Returns the oldest unclaimed wait that has this `about` and shares a signal, if it `fits`, or else a free one.

        It is given by its signal, or None for a list, and by its number.
        """
        key, names = (signals, {signals}) if isinstance(signals, str) else (None, set(signals))
        self._counts[key] += 1
        # A library of 0.5.0 went only by the number.
        entry = _entry(key, self._counts[key])
        wait = None if entry in self._used else self._stored.get(entry)
        is_old = wait and "number" in wait and not (wait.get("isChecked") or wait.get("isAside"))
        if not (wait and is_old and about is None and names.intersection(_signals_of(wait))):
            oldest = filter(None, (self._oldest(each, about) for each in names))
            wait = min(oldest, key=lambda each: each.get("index", 0), default=None)
        if wait and fits(wait):
            return None if "signals" in wait else wait["signal"], wait["number"]
        numbers = itertools.count(self._free.get(key, 0) + 1)
        self._free[key] = next(each for each in numbers if not self._is_taken(_entry(key, each)))
        return key, self._free[key]

    def give_back(self, signal: str | None, number: int) -> None:
        """The wait that `find` has given was refused, and stores nothing."""
        if self._free.get(signal) == number:
            self._free[signal] -= 1

    def _oldest(self, signal: str, about: str | None) -> Json | None:
        entries = self._by_signal[signal, about]
        while entries and entries[0] in self._used:
            entries.popleft()
        return self._stored[entries[0]] if entries else None

    def _is_taken(self, entry: str) -> bool:
        return "number" in self._stored.get(entry, {})


def _entry(signal: str | None, number: int) -> str:
    return list_entry(number) if signal is None else entry_name(signal, number)


class StoredStatuses:
    def __init__(self, stored: Mapping[str, Json]) -> None:
        statuses = {int(entry[len(_STATUS) :]): each for entry, each in stored.items() if _is_status(entry)}
        self._taken, self._unclaimed = set(statuses), dict(sorted(statuses.items()))
        self._number = 0

    def find(self, latest: float, value: object, *, may_be_overtaken: bool) -> int:
        """Returns the number of the next status.

        It skips those that were stored before the code's `latest` outcome, since they belong to calls that are gone. If
        the outcomes of another branch may have overtaken the call, its `value` decides first.
        """
        equal = (number for number, each in self._unclaimed.items() if each["value"] == value)
        number = (may_be_overtaken and next(equal, 0)) or self._next(latest)
        self._unclaimed.pop(number, None)
        return number

    def _next(self, latest: float) -> int:
        while True:
            self._number += 1
            unclaimed = self._unclaimed.get(self._number)
            if self._number not in self._taken or (unclaimed and unclaimed.get("index", latest + 1) > latest):
                return self._number


class StoredTimes:
    def __init__(self, stored: Mapping[str, Json]) -> None:
        self._stored, self._numbers = stored, itertools.count(1)

    def find(self, latest: float) -> int:
        """Returns the number of the next time. Like a status, it skips those before the `latest` outcome."""
        stored = self._stored
        return next(each for each in self._numbers if stored.get(time_entry(each), {}).get("index", latest) >= latest)


def _is_status(entry: str) -> bool:
    return entry.startswith(_STATUS) and entry[len(_STATUS) :].isdecimal()
