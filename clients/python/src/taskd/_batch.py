"""The runs that a batch processor gets in one call."""

from __future__ import annotations

import asyncio
import functools
import itertools
import threading
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass

from ._errors import InvalidRequest
from ._lease import Lease
from ._model import Duration, seconds

_REQUESTS_AT_ONCE_MAX = 32


@dataclass(frozen=True)
class Batch:
    """For `@worker.processor(batch=…)`: a call gets up to `size` runs, and waits at most `wait` for them."""

    size: int
    wait: Duration

    def __post_init__(self) -> None:
        if not isinstance(self.size, int) or self.size < 1:
            raise InvalidRequest(f"the size of a batch is {self.size!r}: give a whole number from 1")
        if seconds(self.wait) < 0:
            raise InvalidRequest(f"the wait of a batch is {self.wait!r}: give a duration from 0")


def checked_batch(batch: object) -> Batch | None:
    if batch is None or isinstance(batch, Batch):
        return batch
    raise InvalidRequest(f"batch is {batch!r}: write taskd.Batch(size=100, wait=0.05)")


class BatchLease(Lease):
    """Stands for the leases of a batch in their one slot. The call must stop only when all its runs must."""

    def __init__(self, members: Sequence[Lease]) -> None:
        self._members, self._left = members, len(members)
        self.run, self.stopping = members[0].run, threading.Event()
        self.why, self.on_stop, self.is_abandoned = "", lambda: None, False
        self.on_member_stop: Callable[[Lease], object] = lambda _: None
        self.requests = asyncio.Semaphore(_REQUESTS_AT_ONCE_MAX)
        """Each run sends its own lines, output and large result, and each open request needs a connection."""
        self.has_stored_output = False
        for each in members:
            each.batch, each.on_stop = self, functools.partial(self._member_stopped, each)

    @property
    def members(self) -> Sequence[Lease]:
        return self._members

    @property
    def loop(self) -> asyncio.AbstractEventLoop:  # type: ignore[override]
        return self._members[0].loop

    def stop(self, why: str) -> None:
        for each in self._members:
            each.stop(why)

    def abandon(self, why: str) -> None:
        self.is_abandoned = True
        for each in self._members:
            each.abandon(why)

    def _member_stopped(self, member: Lease) -> None:
        self.on_member_stop(member)
        self._left -= 1
        if self._left == 0:
            super().stop(member.why)


def in_batches(leases: Sequence[Lease]) -> Iterator[Lease]:
    """Joins the leases of each batch. The server lists them next to each other, in one answer."""
    for batch, group in itertools.groupby(leases, lambda each: each.run.get("batch")):
        members = list(group)
        yield from members if batch is None else [BatchLease(members)]
