"""Executes a processor until its run ends, as a worker would."""

import asyncio
import contextlib
import functools
import math
import queue
import threading
from collections.abc import Callable, Coroutine, Mapping, Sequence
from concurrent.futures import Future
from typing import Any, NoReturn, TypedDict, Unpack

from .._errors import InvalidRequest
from .._execution import perform
from .._lease import BatchLease
from .._middleware import Middleware
from .._model import ATTEMPTS_DEFAULT, Duration, Json, milliseconds
from .._packing import pack
from .._payloads import Payload
from .._processor import Destination, Processor
from .._task import Task
from .._threads import Job, Threads, start_daemon
from ._mailbox import Signal
from ._marks import Problem, UndoIncomplete
from ._memory import Children, MemoryLease, MemoryRun, child_runs
from ._payments import MemoryPayments

_EXECUTIONS_MAX = 1_000
_RESTARTS_MAX = 10_000

Start = Callable[[Job], None]


class Options(TypedDict, total=False):
    signals: Sequence[Signal]
    children: Children
    """For each processor that the run calls: a task, or a plain function from the arguments to the result."""
    cancel: threading.Event
    """Set it, for example in a step, to cancel the run. The code gets that at its next step or `check`."""
    attempt: int
    attempts_max: int
    """Default: that of the task or the processor, or 14. The failure of the last attempt undoes the steps."""
    finish_within: Duration | None
    """Limits the run's simulated time. Default: that of the task or the processor."""
    labels: Mapping[str, str]
    """`ctx.labels` has these, and the processor's default labels."""
    middleware: Sequence[Middleware]
    output: list[Any]
    """Gets the emitted values, as they arrive. Of a step that was tried again, it gets those of the last try."""
    payments: list[Any]
    """Gets what each try has paid, after `used`: `{"by": "step", "step": name, "costs": {…}}`. No step waits for it.

    What `used` says about the run's own budgets has `"by": "run"`.
    """
    statuses: list[Any]
    """Gets each value of `set_status`, as it arrives."""
    replies: list[Any]
    """Gets each reply: `{"signal": index, "name": name, "value": …}`, with the signal's index in `signals`.

    One of `reject` has `"error"` instead of `"value"`.
    """
    refused_signals: list[Any]
    """Gets each signal that was set aside: `{"signal": index, "name": name, "error": text}`."""
    unread_signals: list[Signal]
    """Gets the signals that had arrived when the run succeeded, and were not read."""
    restarts: list[Any]
    """Gets the arguments of each restart, as JSON. The run goes on through up to 10,000 of them."""


class BatchOptions(TypedDict, total=False):
    attempt: int
    attempts_max: int
    labels: Mapping[str, str]
    middleware: Sequence[Middleware]
    output: list[Any]
    """Gets one list for each run, with the values that it has emitted."""
    payments: list[Any]
    """As for `run_processor`. The payment of the call has `"by": "batch"`."""


def run_processor(processor: Callable[..., Any], arguments: Any = None, **options: Unpack[Options]) -> Any:
    """Returns the result of one attempt, or raises its error. Values arrive as from a server, and waits take no time.

    A plain function executes on the calling thread, so it shares the test's database transaction. A batch processor
    gets `arguments` as its only item. The `Throttled` of a step is raised too.

    After a cancel, after `finish_within` or after a failure for good, each step's `undo` is called first. It then
    raises `Cancelled`, `AttemptStopped` or the processor's error, or `UndoIncomplete` if work may be left.
    A step's `timeout` passes in real time. An undo waits only 30 s for a function that goes on after it.
    """
    return _on_this_thread(lambda start: _run(processor, arguments, options, start))


async def arun_processor(processor: Callable[..., Any], arguments: Any = None, **options: Unpack[Options]) -> Any:
    """Like `run_processor`, but on the current event loop."""
    with contextlib.closing(Threads()) as threads:
        return await _run(processor, arguments, options, threads.start)


def run_batch(processor: Processor[..., Any], items: Sequence[Any], **options: Unpack[BatchOptions]) -> list[Any]:
    """Calls a batch processor once, and returns the result or the error of each run."""
    return _on_this_thread(lambda start: _run_batch(processor, items, options, start))


async def arun_batch(
    processor: Processor[..., Any], items: Sequence[Any], **options: Unpack[BatchOptions]
) -> list[Any]:
    with contextlib.closing(Threads()) as threads:
        return await _run_batch(processor, items, options, threads.start)


def _on_this_thread[T](run: Callable[[Start], Coroutine[Any, Any, T]]) -> T:
    jobs: queue.SimpleQueue[Job | None] = queue.SimpleQueue()
    ended: Future[T] = start_daemon("taskd test", lambda: asyncio.run(run(jobs.put)))
    ended.add_done_callback(lambda _: jobs.put(None))
    while job := jobs.get():
        job[1](job[0]())
    return ended.result()


def _run_child(child: Callable[..., object], children: Children, arguments: Payload) -> Any:
    if not isinstance(child, Task):
        return child(arguments.value("arguments"))
    return _on_this_thread(lambda start: _run(child, arguments, {"children": children}, start, is_child=True))


async def _run(
    given: Callable[..., Any], arguments: Any, options: Options, start: Start, *, is_child: bool = False
) -> Any:
    if unknown := options.keys() - Options.__optional_keys__:
        raise TypeError(f"there is no option {min(unknown)!r}: pass the run's arguments as one dict")
    processor = given if isinstance(given, Processor) else Processor(given, "test", Destination("test"))
    memory = _memory_runs(processor, [arguments], options)[0]
    child_runs.get([]).append(memory)
    try:
        for _ in range(_RESTARTS_MAX + 1):
            report = await _execute(memory, processor, options, start, is_child=is_child)
            if "restart" not in report:
                memory.succeeded(report)
                options.get("unread_signals", []).extend(memory.unread_signals)
                result = Payload.of(report, "result").copy()
                return result if is_child else processor._result(result)
            memory.restart(report)
            options.get("restarts", []).append(Payload.of(report, "arguments").value())
    finally:
        options.get("output", []).extend(memory.output.values)
        options.get("statuses", []).extend(memory.mailbox.statuses)
        options.get("replies", []).extend(memory.mailbox.replies)
        options.get("refused_signals", []).extend(memory.mailbox.refused)
    raise AssertionError(
        f"the run has restarted {_RESTARTS_MAX} times: give it arguments or a signal with which it ends"
    )


async def _execute(
    memory: MemoryRun, processor: Processor[..., Any], options: Options, start: Start, *, is_child: bool
) -> Json:
    """Returns the report of a success or a restart. A child gets one attempt, so each of its failures is final."""
    failure: BaseException | None = None
    for _ in range(executions_max := _EXECUTIONS_MAX + len(memory.mailbox.signals)):
        lease = MemoryLease(memory)
        whole = BatchLease([lease]) if processor.batch else lease
        [(operation, body)] = await perform(whole, processor, options.get("middleware", ()), start, math.inf)
        memory.accept(body)
        is_unfinished = "restart" in body or (lease.cause and "error" in body)
        if memory.must_stop and operation == "reports" and (memory.is_marked or is_unfinished):
            is_executed_again = memory.has_entries
            memory.stop()
            if not is_executed_again:
                raise memory.stop_error
        elif lease.error or "error" in body:
            failure = lease.error or InvalidRequest(body["error"])
            is_last = is_child or body.get("final") or lease.run["attempt"] >= lease.run["attemptsMax"]
            if not is_last or memory.is_cancelled or "throttle" in body:
                raise failure
            if not memory.is_marked:
                _raise_end(memory.problems, failure)
            memory.stop()
        elif operation == "suspensions":
            memory.resume()
        elif not memory.is_cancelled:
            return body
        elif all(each in lease.run["undos"] for each in memory.undos):  # A call may have succeeded meanwhile.
            if "refusedStep" in body and failure is None:
                _raise_end({body["refusedStep"]: "refused", **memory.problems}, memory.stop_error)
            _raise_end(memory.problems, failure or memory.stop_error)
    raise AssertionError(f"the run has not ended after {executions_max} waits: let its loop end in this test")


def _raise_end(problems: Mapping[str, Problem], error: BaseException) -> NoReturn:
    if problems:
        raise UndoIncomplete(problems) from error
    raise error


async def _run_batch(
    processor: Processor[..., Any], items: Sequence[Any], options: BatchOptions, start: Start
) -> list[Any]:
    if unknown := options.keys() - BatchOptions.__optional_keys__:
        raise TypeError(f"there is no option {min(unknown)!r} for a batch")
    if (batch := getattr(processor, "batch", None)) is None:
        raise TypeError("this is no batch processor: register it with batch=taskd.Batch(…), or use run_processor")
    if not 1 <= len(items) <= batch.size:
        raise ValueError(f"there are {len(items)} items: pass 1 to {batch.size}, as the processor's batch allows")
    runs = _memory_runs(processor, items, options)
    leases = [MemoryLease(each) for each in runs]
    endings = await perform(BatchLease(leases), processor, options.get("middleware", ()), start, math.inf)
    options.get("output", []).extend(run.output.values for run in runs)
    return [
        lease.error or processor._result(Payload.of(body, "result").copy())
        for lease, (_, body) in zip(leases, endings, strict=True)
    ]


def _memory_runs(processor: Processor[..., Any], items: Sequence[Any], options: Mapping[str, Any]) -> list[MemoryRun]:
    if isinstance(processor, Task) and not processor.has_function:
        raise TypeError(f"task {processor.name!r} has no function: test the one that @worker.attach returns")
    signals, given = options.get("signals", ()), options.get("children", {})
    children = {name: functools.partial(_run_child, each, given) for name, each in given.items()}
    cancel = options.get("cancel", threading.Event())
    payments = MemoryPayments(options.get("payments", []), processor.batch.uses if processor.batch else None)
    runs, sent_value = [], functools.partial(_sent_value, processor)
    for number, item in enumerate(items, 1):
        settings = _settings(processor, item, options)
        fields = {
            "id": f"0:{number}",
            **pack(settings.get("arguments", item), "arguments").fields("arguments"),
            "attempt": options.get("attempt", 1),
        }
        limit_ms = milliseconds(settings["finish_within"]) if settings.get("finish_within") else math.inf
        fields |= _fields(processor, settings)
        runs.append(MemoryRun(fields, signals, sent_value, children, cancel, payments, limit_ms))
    return runs


def _sent_value(processor: Processor[..., Any], signal: Signal) -> Payload:
    try:
        return processor._carried_signal(signal.name, signal.value)
    except InvalidRequest:
        payload = pack(signal.value, f"the value of signal {signal.name!r}")
        if processor._signals is None or _accepts(functools.partial(processor._signals.convert, signal.name), payload):
            raise
        return payload  # The wait refuses this value too.


def _accepts(convert: Callable[[Payload], object], payload: Payload) -> bool:
    with contextlib.suppress(InvalidRequest):
        convert(payload)
        return True
    return False


def _settings(processor: Processor[..., Any], arguments: Any, options: Mapping[str, Any]) -> Json:
    """Returns the options and the arguments that the run would get from its submit."""
    run = {name: options[name] for name in ("attempts_max", "finish_within", "labels") if name in options}
    try:
        return dict(processor._run_options(arguments, run))
    except InvalidRequest:
        if isinstance(processor, Task) and _accepts(processor.bind, pack(arguments, "arguments")):
            raise
        return run  # The execution refuses these arguments too, and fails only their run.


def _fields(processor: Processor[..., Any], run: Json) -> Json:
    fields: Json = {"processor": processor.name}
    fields |= {"attemptsMax": run.get("attempts_max") or ATTEMPTS_DEFAULT, "labels": run.get("labels") or {}}
    if isinstance(processor, Task):
        fields |= {"app": processor._app} | ({"key": run["key"]} if run.get("key") else {})
    return fields
