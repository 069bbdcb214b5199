"""An execution's waits for signals: which are open, and from which the code has read. Runs on the event loop."""

import asyncio
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from ._branch_tasks import WatchedTask
from ._branches import watched_branch
from ._errors import InvalidRequest
from ._model import Json


@dataclass(eq=False)
class SignalWait:
    signals: frozenset[str]
    is_list: bool
    about: str | None
    found: tuple[str | None, int] | None = None
    """See `StoredWaits.find`."""
    is_given_up: bool = False
    """It has lost a race, and stays open. The next wait for the same signals takes it over."""


class SignalWaits:
    def __init__(self) -> None:
        self._open: dict[tuple[str, str | None], SignalWait] = {}
        """By the names of their signals, and what these are about."""
        self._asked: set[str] = set()
        self._handed: dict[str, WatchedTask | None] = {}
        """The entries whose outcomes the code has got. With a task: only once the code has looked at that."""

    async def begin(self, signals: str | Sequence[str], about: str | None) -> SignalWait:
        """Raises `InvalidRequest` if an open wait takes one of the signals, unless this one can take it over."""
        is_list = not isinstance(signals, str)
        names = frozenset([signals] if isinstance(signals, str) else signals)
        keys = [(each, about) for each in sorted(names)]
        if any(each in self._open and not self._open[each].is_given_up for each in keys):
            await asyncio.sleep(0)  # A loser that was just cancelled has yet to give up its names.
        for name, _ in filter(self._open.__contains__, keys):
            rival = self._open[name, about]
            if rival.is_given_up and rival.signals == names and is_list == rival.is_list:
                rival.is_given_up = False
                return rival
            cause = f"wait_for {name!r} is used twice at the same time, because the earlier wait is still open"
            remedy = "if it has lost a race, first give its task to ctx.cancel"
            raise InvalidRequest(f"{cause}: {remedy}. To wait for several at once, give each its own about")
        wait = SignalWait(names, is_list, about)
        self._open.update(dict.fromkeys(keys, wait))
        return wait

    def end(self, wait: SignalWait) -> None:
        for name in wait.signals:
            if self._open.get((name, wait.about)) is wait:
                del self._open[name, wait.about]

    def asked(self, entry: str) -> None:
        self._asked.add(entry)

    def handed(self, entry: str) -> None:
        """Call this in the task that gets the outcome."""
        self._handed[entry] = watched_branch()

    def unread(self, stored: Mapping[str, Json]) -> list[str]:
        """Returns the entries of the waits from which the code has read no signal, including the open ones."""
        # Code that has since been removed has probably read the signals that it saw.
        last_step = max((each.get("index", -1) for each in stored.values() if each["kind"] == "step"), default=-1)
        removed = {
            entry
            for entry, each in stored.items()
            if each["kind"] == "waitFor"
            and (each["state"] == "waiting" or not (each.get("isSeen") or each.get("index", -1) < last_step))
        }
        read = {entry for entry, task in self._handed.items() if task is None or task.was_read}
        unread = (self._asked | removed) - read
        return sorted(each for each in unread if stored.get(each, {}).get("state") not in ("timed-out", "cancelled"))
