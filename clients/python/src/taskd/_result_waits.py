"""Tells the server which runs a processor awaits, so that it can lend them its place, or report a deadlock."""

import asyncio
import contextlib
import contextvars
import weakref
from collections.abc import Iterator
from dataclasses import dataclass

from ._branch_tasks import Task
from ._errors import TaskdError
from ._journal import Journal, calling_journal, calling_payments
from ._model import Json

_CHECK_SECONDS = 1
_RENEWAL_SECONDS = 5
"""A new login doesn't know what the earlier one was told."""
_RUNS_MAX = 10_000
_TIMED_RUNS_MAX = 1_000


@dataclass(frozen=True, eq=False)
class _Wait:
    run_id: str
    is_timed: bool
    steps: list[str]
    task: Task | None
    """None if the wait blocks a thread."""


_waits: weakref.WeakKeyDictionary[Journal, set[_Wait]] = weakref.WeakKeyDictionary()
_reporters: set[Task] = set()


@contextlib.contextmanager
def result_wait(run_id: str, *, is_timed: bool) -> Iterator[None]:
    """Surrounds a processor's wait for a result."""
    journal = calling_journal()
    assert journal
    task = None
    with contextlib.suppress(RuntimeError):  # This thread has no loop.
        task = asyncio.current_task()
    wait, loop = _Wait(run_id, is_timed, calling_payments(), task), journal._lease.loop
    with contextlib.suppress(RuntimeError):  # A thread can outlive the loop.
        loop.call_soon_threadsafe(_add, journal, wait, context=contextvars.Context())
    try:
        yield
    finally:
        with contextlib.suppress(RuntimeError):
            loop.call_soon_threadsafe(lambda: _waits.get(journal, set()).discard(wait))


def _add(journal: Journal, wait: _Wait) -> None:
    if journal not in _waits:
        _reporters.add(reporter := asyncio.create_task(_report(journal)))
        reporter.add_done_callback(_reporters.discard)
    _waits.setdefault(journal, set()).add(wait)


async def _report(journal: Journal) -> None:
    lease, waits = journal._lease, _waits[journal]
    told, told_at = _body(set()), 0.0
    while waits or any(told.values()):
        await asyncio.sleep(_CHECK_SECONDS)
        endless = {each for each in waits if not each.is_timed}
        if len(endless) > _RUNS_MAX or not _only_waits(journal, endless):
            endless = set()
        body = _body(endless)
        if timed := sorted({each.run_id for each in waits - endless}):
            body["timedRuns"] = timed[:_TIMED_RUNS_MAX]
        if body != told or (any(body.values()) and lease.loop.time() - told_at >= _RENEWAL_SECONDS):
            with contextlib.suppress(TaskdError):  # The run has ended.
                await lease.post("awaited-runs", body, retry_for=0)
            told, told_at = body, lease.loop.time()
    del _waits[journal]


def _body(waits: set[_Wait]) -> Json:
    steps = {step for each in waits for step in each.steps}
    return {"runs": sorted({each.run_id for each in waits}), "steps": sorted(steps)}


def _only_waits(journal: Journal, waits: set[_Wait]) -> bool:
    """False if an `async` processor may have a timer, as in `asyncio.wait_for`, or awaits more than these results."""
    branches = journal.branches
    if branches.root is None:
        return True
    # Only a processor without branches is known to be the task that awaits a thread.
    return branches.are_endless({each.task or (branches.root if len(branches.tasks) == 1 else None) for each in waits})
