"""Executes a processor until its run ends. The real scheduler decides, with a log in memory and a clock of its own."""

import contextlib
import inspect
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Any, Unpack

from .._errors import Interrupted
from .._execution import Outcome
from .._processor import Processor
from .._threads import Threads
from ._calling_thread import CallingThread
from ._handle import AsyncTestRun, TestRun
from ._kit_worker import KitWorker
from ._options import BatchOptions, Options
from ._plan import Plan


def run_processor(processor: Callable[..., Any], arguments: Any = None, **options: Unpack[Options]) -> Any:
    """Returns the result of one attempt, or raises its error. Values arrive as from a server, and waits take no time.

    It needs the server's wheel. The first call starts a scheduler in a child process, which opens no port and stores
    nothing. Each call has runs and a clock of its own there.

    A plain function executes on the calling thread, so it shares the test's database transaction. A batch processor
    gets `arguments` as its only item. The `Throttled` of a step is raised too. If the run can never end, as with a wait
    for which no signal comes, it raises `AssertionError`.

    After a cancel, after `finish_within` or after a failure for good, each step's `undo` is called first. It then
    raises `Cancelled`, `AttemptStopped` or the processor's error, or `UndoIncomplete` if work may be left.
    The `timeout` of a task or a step passes in real time. An undo waits only 30 s for a function that goes on after it.
    """
    return result_of(plan := _plan(processor, arguments, options), outcomes_here(plan)[0])


async def arun_processor(processor: Callable[..., Any], arguments: Any = None, **options: Unpack[Options]) -> Any:
    """Like `run_processor`, but on the current event loop."""
    return result_of(plan := _plan(processor, arguments, options), (await outcomes_on_loop(plan))[0])


def run_batch(processor: Processor[..., Any], items: Sequence[Any], **options: Unpack[BatchOptions]) -> list[Any]:
    """Calls a batch processor once, and returns the result or the error of each run."""
    return _results(plan := _batch_plan(processor, items, options), outcomes_here(plan))


async def arun_batch(
    processor: Processor[..., Any], items: Sequence[Any], **options: Unpack[BatchOptions]
) -> list[Any]:
    return _results(plan := _batch_plan(processor, items, options), await outcomes_on_loop(plan))


def outcomes_here(plan: Plan, kind: type[KitWorker] = KitWorker) -> list[Outcome]:
    thread, drive = CallingThread(), plan.options.get("drive")
    if inspect.iscoroutinefunction(drive):
        raise TypeError("drive is an async function: use arun_processor, or give a plain function")
    worker = kind(plan, thread.start, has_one_thread=True)
    run = TestRun(worker, thread.work_until)
    try:
        return thread.run(worker.outcomes(drive and (lambda: thread.call(lambda: drive(run)))))
    finally:
        worker.close(Interrupted("the test was interrupted"))


async def outcomes_on_loop(plan: Plan, kind: type[KitWorker] = KitWorker) -> list[Outcome]:
    drive = plan.options.get("drive")

    def driving() -> Awaitable[object]:
        if drive is None or not inspect.isawaitable(driven := drive(AsyncTestRun(worker))):
            raise TypeError("drive is a plain function: use run_processor, or give an async function")
        return driven

    with contextlib.closing(Threads()) as threads:
        worker = kind(plan, threads.start)
        return await worker.outcomes(drive and driving)


def result_of(plan: Plan, outcome: Outcome) -> Any:
    result, error = outcome
    if error is not None:
        raise error
    return plan.processor._result(result)


def _results(plan: Plan, outcomes: Sequence[Outcome]) -> list[Any]:
    return [plan.processor._result(result) if error is None else error for result, error in outcomes]


def _plan(processor: Callable[..., Any], arguments: Any, options: Mapping[str, Any]) -> Plan:
    if unknown := options.keys() - Options.__optional_keys__:
        raise TypeError(f"there is no option {min(unknown)!r}: pass the run's arguments as one dict")
    return Plan(processor, [arguments], options)


def _batch_plan(processor: Processor[..., Any], items: Sequence[Any], options: Mapping[str, Any]) -> Plan:
    if unknown := options.keys() - BatchOptions.__optional_keys__:
        raise TypeError(f"there is no option {min(unknown)!r} for a batch")
    if (batch := getattr(processor, "batch", None)) is None:
        raise TypeError("this is no batch processor: register it with batch=taskd.Batch(…), or use run_processor")
    if not 1 <= len(items) <= batch.size:
        raise ValueError(f"there are {len(items)} items: pass 1 to {batch.size}, as the processor's batch allows")
    return Plan(processor, items, options, is_batch=True)
