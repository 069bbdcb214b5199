"""The runs that a batch processor gets in one call."""

import itertools
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from ._costs import checked_uses
from ._errors import InvalidRequest
from ._lease import BatchLease, Lease
from ._model import Duration, Json, milliseconds, seconds


@dataclass(frozen=True)
class Batch:
    """For `@worker.processor(batch=…)`: a call gets up to `size` runs, and waits at most `wait` for them."""

    size: int
    wait: Duration
    uses: Mapping[str, int] | None = field(default=None, hash=False)
    """Each call pays these costs to their budgets, however many runs it has."""

    def __post_init__(self) -> None:
        if not isinstance(self.size, int) or self.size < 1:
            raise InvalidRequest(f"the size of a batch is {self.size!r}: give a whole number from 1")
        if seconds(self.wait) < 0:
            raise InvalidRequest(f"the wait of a batch is {self.wait!r}: give a duration from 0")
        object.__setattr__(self, "uses", checked_uses(self.uses) or None)


def batch_fields(batch: Batch) -> Json:
    """The settings as a worker's login has them."""
    return {"size": batch.size, "waitMs": milliseconds(batch.wait)} | ({"uses": batch.uses} if batch.uses else {})


def checked_batch(batch: object) -> Batch | None:
    if batch is None or isinstance(batch, Batch):
        return batch
    raise InvalidRequest(f"batch is {batch!r}: write taskd.Batch(size=100, wait=0.05)")


def in_batches(leases: Sequence[Lease]) -> Iterator[Lease]:
    """Joins the leases of each batch. The server lists them next to each other, in one answer."""
    for batch, group in itertools.groupby(leases, lambda each: each.run.get("batch")):
        members = list(group)
        yield from members if batch is None else [BatchLease(members)]
