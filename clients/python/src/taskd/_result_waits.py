"""Tells the server which runs a processor awaits, so that it can lend them its place, or report a deadlock."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import functools
import weakref
from collections.abc import Iterator
from dataclasses import dataclass

from ._branches import Branches, Task, timer_contexts
from ._errors import TaskdError
from ._journal import Journal, calling_journal, calling_payments
from ._model import Json

_CHECK_SECONDS = 1
_RENEWAL_SECONDS = 5
"""A new login doesn't know what the earlier one was told."""
_RUNS_MAX = 10_000
_TIMED_RUNS_MAX = 1_000

_is_polling = contextvars.ContextVar("taskd result", default=False)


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
    _is_polling.set(not is_timed)
    try:
        yield
    finally:
        _is_polling.set(False)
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
    """False if an `async` processor has a timer, as in `asyncio.wait_for`, or awaits something else than results."""
    root, loop = journal.branches.root, journal._lease.loop
    if root is None:
        return True
    if id(journal) in _journals_with_timers(loop, int(loop.time())):
        return False
    tasks = {each.task for each in waits if each.task}
    branches = Branches()
    branches.tasks = journal.branches.tasks | tasks  # The journal's lack the tasks that steps have created.
    # Each thread that waits has a task that awaits it.
    return len(branches.at_work(tasks)) <= sum(each.task is None for each in waits)


@functools.lru_cache(maxsize=1)
def _journals_with_timers(loop: asyncio.AbstractEventLoop, _second: int) -> set[int]:
    """All processors share one scan in each second."""
    return {id(each.copy().run(calling_journal)) for each in timer_contexts(loop) if not each.get(_is_polling)}
