"""Waits for *late tries*: those that have failed at their timeout, but whose functions go on. Runs on the event loop.

Such a try counts as an executing step for 10 s, so the step's next try, a suspension and the report wait for it. If its
step is about to be undone, the report waits much longer. After that, the try is given up, and its outcome is unknown.
"""

import asyncio
from dataclasses import dataclass

from ._lease import Lease
from ._marks import Marks
from ._turns import Ask, Turns

WAIT_SECONDS = 10
_TICK_SECONDS = 0.1


@dataclass(eq=False)
class LateTry:
    name: str
    entry: str
    ended: asyncio.Future[None]
    held: asyncio.Future[None]
    """Is done when the try no longer counts as an executing step."""
    is_marked: bool = False
    """The server knows that the try is late, and must be told of its end."""


class LateTries:
    def __init__(self, lease: Lease, turns: Turns, marks: Marks) -> None:
        self._lease, self._turns, self._marks = lease, turns, marks
        self._tries: list[LateTry] = []
        self._is_closed = False

    def add(self, ask: Ask, ended: asyncio.Future[None]) -> LateTry:
        late = LateTry(ask.name, ask.entry, ended, self._lease.loop.create_future())
        self._tries.append(late)
        self._lease.count_steps(1)
        self._turns.add_busy(1)
        timer = self._lease.loop.call_later(WAIT_SECONDS, self._release, late)
        ended.add_done_callback(lambda _: timer.cancel())
        ended.add_done_callback(lambda _: self._ended(late))
        return late

    def marked(self, late: LateTry) -> None:
        """The server has stored that the try is late."""
        if late in self._tries:
            late.is_marked = True
        elif not self._is_closed:
            self._marks.end_late_try(late.entry)

    async def before_try(self, name: str) -> None:
        if held := [each.held for each in self._tries if each.name == name]:
            await asyncio.wait(held)

    async def close(self, *, has_failed_for_good: bool) -> None:
        """The processor has ended, and no try counts as executing any more."""
        lease = self._lease
        end = lease.loop.time() + lease.late_undo_seconds
        lease.count_steps(1)  # Otherwise a pool would kill this process after a cancel.
        try:
            while marked := [each.ended for each in self._tries if each.is_marked]:
                if lease.loop.time() >= end or not lease.awaits_undoing(has_failed_for_good):
                    break
                await asyncio.wait(marked, timeout=_TICK_SECONDS)
        finally:
            lease.count_steps(-1)
            self._is_closed = True
        lease.has_late_try = bool(self._tries)
        for each in self._tries:
            cause = f"a try of the step {each.name!r} is given up, because its function goes on after the timeout"
            lease.warn(f"{cause}: give the function's requests a timeout of their own")

    def _ended(self, late: LateTry) -> None:
        self._tries.remove(late)
        if late.is_marked and not self._is_closed:
            self._marks.end_late_try(late.entry)
        self._release(late)

    def _release(self, late: LateTry) -> None:
        if not late.held.done():
            late.held.set_result(None)
            self._lease.count_steps(-1)
            self._turns.add_busy(-1)
