"""Holds back what is new until the server finds that the code fits the run's stored steps. Runs on the event loop.

The server has the rule. It is asked only while the code has yet to come to a stored step.
"""

import asyncio
from collections.abc import Awaitable, Callable

from ._model import Json
from ._turns import Ask, Turns

PATCH_PREFIX = "taskd.patched "
RETURN = "taskd.return"
"""The name under which code that has returned asks whether it may end."""


class Past:
    def __init__(self, turns: Turns, check: Callable[[], Awaitable[tuple[set[str], Json]]]) -> None:
        """`check` returns the entries that the code has asked for, and the server's verdict on these."""
        self._turns, self._check = turns, check
        self._unasked = {entry for entry, each in turns.stored.items() if each.get("isChecked")}
        self._entries = {name: entry for entry in self._unasked if (name := turns.stored[entry]["name"]) != entry}
        """By the server's name, where that differs: a signal's name may be too long for its number."""
        self._checking = asyncio.Lock()
        self._checked: set[str] = set()
        self._held: set[str] = set()
        self._missing: dict[str, None] = {}
        """Oldest first."""
        self._waiting: dict[Ask, asyncio.Future[None]] = {}

    def asked(self, entry: str) -> None:
        if not self._unasked or self._turns.is_suspended:
            return
        self._unasked.discard(entry)
        if self._missing.pop(entry, False) is None and not self._missing:
            self._release()

    @property
    def has_unasked(self) -> bool:
        return bool(self._unasked)

    def may_hold(self, ask: Ask) -> bool:
        stored = self._turns.stored.get(ask.entry)
        is_new = not stored or (stored["kind"] == "step" and stored["state"] == "waiting")
        return is_new and bool(self._unasked) and not ask.catches_up

    async def passed(self, ask: Ask) -> None:
        """Returns when the ask may begin. The run may leave its worker meanwhile."""
        with self._turns.paused():
            async with self._checking:
                if self._unasked and ask.entry not in self._checked:
                    self._judged(*await self._check())
        if ask.entry not in self._held:
            return
        self._waiting[ask] = released = asyncio.get_running_loop().create_future()
        try:
            await self._turns.park_until(ask, released, is_misfit=True)
        except asyncio.CancelledError:
            if not self._turns.is_suspended:  # Otherwise the processor unwinds, and the report names this ask.
                self._waiting.pop(ask, None)
            raise

    @property
    def mismatch(self) -> Json | None:
        """For a suspension."""
        if not self._waiting:
            return None
        missing = self._turns.stored[next(iter(self._missing))]["name"]
        return {"step": next(iter(self._waiting)).name, "missing": missing}

    def _judged(self, checked: set[str], verdict: Json) -> None:
        self._checked, self._held = checked, set(verdict["held"])
        missing = (self._entries.get(name, name) for name in verdict["missing"])
        self._missing = dict.fromkeys(filter(self._unasked.__contains__, missing))
        if verdict["fits"] or (self._held and not self._missing):
            self._release()

    def _release(self) -> None:
        self._unasked, self._held = set(), set()
        for released in self._waiting.values():
            released.set_result(None)
        self._waiting.clear()
