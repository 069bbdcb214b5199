"""Stands in for the scheduler's mailbox of a run: its signals, replies and statuses. They outlast a restart."""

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
    about: str | None = None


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
        self.refused: list[Json] = []
        self._free = sorted(Arrival(milliseconds(each.after), index) for index, each in enumerate(signals))
        self._taken: dict[str, Arrival] = {}
        """By the entries of their waits. A wait that is still open has the signal that will end it."""

    def take(self, wait: str, names: Collection[str], about: str | None, before_ms: float) -> Arrival | None:
        """Gives the wait the oldest signal that has one of the names."""
        for each in self._free:
            signal = self.signals[each.index]
            if signal.name in names and signal.about == about and each.at_ms < before_ms:
                self._free.remove(each)
                self._taken[wait] = each
                return each
        return None

    def give_back(self, wait: str) -> None:
        """The wait was cancelled before its signal arrived."""
        if wait in self._taken:
            self._free = sorted([*self._free, self._taken.pop(wait)])

    def set_aside(self, wait: str, error: str) -> None:
        self.refused.append({**self._signal_of(wait), "error": error})
        del self._taken[wait]

    def reply(self, wait: str, answer: Json) -> None:
        self.replies.append(self._signal_of(wait) | answer)

    def _signal_of(self, wait: str) -> Json:
        index = self._taken[wait].index
        return {"signal": index, "name": self.signals[index].name}

    def end(self, unread_waits: Collection[str]) -> None:
        """The run succeeds or restarts. The signals of these waits return to the inbox."""
        self._free = sorted(self._free + [self._taken[each] for each in unread_waits if each in self._taken])
        self._taken.clear()

    def unread(self, now_ms: float) -> list[Signal]:
        return [self.signals[each.index] for each in self._free if each.at_ms <= now_ms]
