"""Begins runs as slots become free, and decides how many runs the worker takes ahead."""

import asyncio
import math
from collections import deque
from collections.abc import Callable, Coroutine
from typing import Any

from ._lease import Lease

AHEAD_MAX = 256
# The worker takes as many runs ahead as it can execute in this time, judging by its last runs.
_AHEAD_SECONDS = 0.04


class Slots:
    def __init__(
        self, count: int, execute: Callable[[Lease], Coroutine[Any, Any, None]], release: Callable[[Lease, bool], None]
    ) -> None:
        """`release` is called once for each lease, with True if its run has begun. A batch is one lease here."""
        self._count, self._execute, self._release = count, execute, release
        self._loop = asyncio.get_running_loop()
        self.executions: dict[asyncio.Task[None], Lease] = {}
        self.waiting: dict[Lease, float] = {}
        """The latest time at which each run may begin. A pause is confirmed once that time has passed."""
        self._began: dict[Lease, float] = {}
        self._run_ids: set[str] = set()
        self._durations: deque[float] = deque(maxlen=32)
        self._timer: asyncio.TimerHandle | None = None

    def add(self, lease: Lease) -> None:
        latest = self.waiting[lease] = self._loop.time() + lease.run.get("beginWithinMs", math.inf) / 1_000
        if self._timer is None and latest < math.inf:
            self._timer = self._loop.call_at(latest, self._return_late)
        self._fill()

    def resize(self, count: int) -> None:
        self._count = count
        self._fill()

    def ahead(self) -> int:
        now = self._loop.time()
        # Runs that still execute count with their time so far, so that nothing keeps queuing behind long ones.
        busy = sum(self._durations) + sum(now - began for began in self._began.values())
        return min(AHEAD_MAX, int(_AHEAD_SECONDS * self._count * len(self._durations) / max(busy, 1e-6)))

    def return_waiting(self, before: float = math.inf) -> None:
        for lease in [each for each, latest in self.waiting.items() if latest <= before]:
            del self.waiting[lease]
            self._release(lease, False)

    def _return_late(self) -> None:
        self.return_waiting(self._loop.time())
        latest = min(self.waiting.values(), default=math.inf)
        self._timer = self._loop.call_at(latest, self._return_late) if latest < math.inf else None

    def _fill(self) -> None:
        while len(self.executions) < self._count:
            # The function of a lost attempt may still execute, and the run's next attempt must not overlap it.
            lease = next((each for each in self.waiting if self._run_ids.isdisjoint(_ids_of(each))), None)
            if lease is None:
                return
            if (now := self._loop.time()) > self.waiting.pop(lease):
                self._release(lease, False)
                continue
            self._began[lease] = now
            self._run_ids.update(_ids_of(lease))
            task = asyncio.create_task(self._execute(lease))
            self.executions[task] = lease
            task.add_done_callback(self._ended)

    def _ended(self, task: asyncio.Task[None]) -> None:
        lease = self.executions.pop(task)
        self._durations.append(self._loop.time() - self._began.pop(lease))
        self._run_ids.difference_update(_ids_of(lease))
        self._release(lease, True)
        self._fill()


def _ids_of(lease: Lease) -> list[str]:
    return [each.run["id"] for each in lease.members]
