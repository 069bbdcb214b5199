"""Finds the entries of waits for signals, of statuses and of times. The code doesn't name these, and a deploy may
widen a wait or remove a status, so their numbers alone don't tell which entry is meant.
"""

import collections
import itertools
from collections.abc import Callable, Container, Mapping, Sequence

from ._model import Json
from ._removed import is_removed
from ._trail import Trail
from ._turns import entry_name, list_entry

_STATUS = "taskd.status #"
_TIME = "taskd.now #"


def status_entry(number: int) -> str:
    return f"{_STATUS}{number}"


def time_entry(number: int) -> str:
    return f"{_TIME}{number}"


def signals_of(wait: Json) -> Sequence[str]:
    return [*(wait.get("signals") or [wait["signal"]]), *wait.get("addedSignals", ())]


def taken_signal(wait: Json) -> str | None:
    return wait.get("addedSignal", wait.get("signal")) if wait["state"] == "succeeded" else None


class StoredWaits:
    def __init__(self, stored: Mapping[str, Json], used: Container[str], removed: Sequence[str]) -> None:
        """`used` has the entries that the code has claimed."""
        self._stored, self._used, self._removed = stored, used, removed
        self._by_signal: dict[tuple[str, str | None], collections.deque[str]] = collections.defaultdict(
            collections.deque
        )
        waits = [entry for entry, each in stored.items() if "signals" in each or "signal" in each]
        for entry in sorted(waits, key=lambda each: stored[each].get("index", 0)):
            for signal in signals_of(stored[entry]):
                self._by_signal[signal, stored[entry].get("about")].append(entry)
        self._counts: collections.Counter[str | None] = collections.Counter()
        self._free: dict[str | None, int] = {}

    def find(
        self, signals: str | Sequence[str], about: str | None, fits: Callable[[Json], bool]
    ) -> tuple[str | None, int]:
        """Returns the oldest unclaimed wait with this `about` and a shared signal if it `fits`, or else a free one.

        It is given by its signal, or None for a list, and by its number.
        """
        key, names = (signals, {signals}) if isinstance(signals, str) else (None, set(signals))
        self._counts[key] += 1
        # A library of 0.5.0 went only by the number.
        entry = _entry(key, self._counts[key])
        wait = None if entry in self._used else self._stored.get(entry)
        is_old = wait and "number" in wait and not (wait.get("isChecked") or wait.get("isAside"))
        if not (wait and is_old and about is None and names.intersection(signals_of(wait))):
            oldest = filter(None, (self._oldest(each, about, names) for each in names))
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

    def _oldest(self, signal: str, about: str | None, awaited: Container[str]) -> Json | None:
        def is_over(entry: str) -> bool:
            taken = taken_signal(self._stored[entry])
            return entry in self._used or bool(taken and taken not in awaited and is_removed(self._removed, taken))

        entries = self._by_signal[signal, about]
        while entries and is_over(entries[0]):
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
    def __init__(self, stored: Mapping[str, Json], removed: Sequence[str]) -> None:
        self._free = (each for each in itertools.count(1) if time_entry(each) not in stored)
        self._after: dict[str, collections.deque[str]] = collections.defaultdict(collections.deque)
        """The unclaimed ones, oldest first, by the entry whose outcome they have followed."""
        self._loose: dict[str, float] = {}
        """The indexes of those for which that is not known, or is removed."""
        for entry, each in stored.items():
            if not entry.startswith(_TIME):
                continue
            after = each.get("afterStep")
            if after is None or (after in stored and is_removed(removed, taken_signal(stored[after]) or after)):
                self._loose[entry] = each["index"]
            else:
                self._after[after].append(entry)

    def find(self, trail: Trail, *, may_be_overtaken: bool) -> int:
        """Returns the number of a stored time that has followed the same outcome, or else a free one.

        If the outcomes of another branch may have overtaken the call, it may belong to any that the code has got.
        """
        if times := self._after.get(trail.latest_entry):
            return _number(times.popleft())
        if loose := next((each for each, at in self._loose.items() if may_be_overtaken or at >= trail.latest), None):
            del self._loose[loose]
            return _number(loose)
        for after, times in self._after.items() if may_be_overtaken else ():
            if times and (not after or trail.has_got(after)):
                return _number(times.popleft())
        return next(self._free)


def _number(time: str) -> int:
    return int(time.removeprefix(_TIME))


def _is_status(entry: str) -> bool:
    return entry.startswith(_STATUS) and entry[len(_STATUS) :].isdecimal()
