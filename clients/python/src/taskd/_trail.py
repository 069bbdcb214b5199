"""The way of one execution's code through its journal. The server draws its conclusions from it."""

from typing import Literal

from ._model import Json

Follows = Literal["a failure", "the cancel"] | None


class Trail:
    def __init__(self) -> None:
        self.events: dict[tuple[str, bool], None] = {}
        """The entries that the code has asked for (False), and whose outcomes it has got (True), in that order."""
        self.catching_up: set[str] = set()
        """The entries that may be later than their place in the code: see `Ask.catches_up`."""
        self.latest: float = -1
        """The highest place among the outcomes that the code has got, except those that catch up."""
        self.latest_entry = ""
        """The entry with that outcome."""
        self.reacts_to: Follows = None
        """What a request that came now would follow."""

    def has_asked(self, entry: str) -> bool:
        return (entry, False) in self.events

    def has_got(self, entry: str) -> bool:
        return (entry, True) in self.events

    def asked(self, entry: str, *, catches_up: bool) -> None:
        self.events[entry, False] = None
        if catches_up:
            self.catching_up.add(entry)

    def got(self, entry: str, stored: Json) -> bool:
        """The code gets this outcome. Returns False if it catches up."""
        self.events[entry, False] = self.events[entry, True] = None
        if stored.get("isAside") or entry in self.catching_up:
            return False
        if stored.get("place", self.latest) >= self.latest:
            self.latest_entry = entry
        self.latest = max(self.latest, stored.get("place", -1))
        return True

    def work_ended(self, *, has_failed: bool) -> None:
        """Call this after `got`, except for a status, a reply or a time."""
        if self.reacts_to != "the cancel":
            self.reacts_to = "a failure" if has_failed else None
