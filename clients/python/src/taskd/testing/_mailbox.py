"""Stands in for the scheduler's mailbox of a run: its signals, replies and statuses. They outlast a restart."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass
from typing import Any

from .._model import Duration, Json, milliseconds


@dataclass(frozen=True)
class Signal:
    """A signal that arrives `after` this time from the start of the run."""

    name: str
    value: Any = None
    after: Duration = 0


@dataclass(frozen=True, order=True)
class Arrival:
    at_ms: int
    index: int
    """Its place in the option `signals`."""


class MemoryMailbox:
    def __init__(self, signals: Sequence[Signal]) -> None:
        self.signals = signals
        self.statuses: list[Any] = []
        self.replies: list[Json] = []
        self._free = sorted(Arrival(milliseconds(each.after), index) for index, each in enumerate(signals))
        self._taken: dict[str, Arrival] = {}
        """By the entries of their waits. A wait that is still open has the signal that will end it."""

    def take(self, wait: str, names: Collection[str], before_ms: float) -> Arrival | None:
        """Gives the wait the oldest signal that has one of the names."""
        for each in self._free:
            if self.signals[each.index].name in names and each.at_ms < before_ms:
                self._free.remove(each)
                self._taken[wait] = each
                return each
        return None

    def reply(self, wait: str, value: Any) -> None:
        index = self._taken[wait].index
        self.replies.append({"signal": index, "name": self.signals[index].name, "value": value})

    def end(self, unread_waits: Collection[str]) -> None:
        """The run succeeds or restarts. The signals of these waits return to the inbox."""
        self._free = sorted(self._free + [self._taken[each] for each in unread_waits if each in self._taken])
        self._taken.clear()

    def unread(self, now_ms: float) -> list[Signal]:
        return [self.signals[each.index] for each in self._free if each.at_ms <= now_ms]
