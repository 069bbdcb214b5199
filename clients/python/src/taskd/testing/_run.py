"""Executes a processor until its run ends, as a worker would."""

from __future__ import annotations

import asyncio
import contextlib
import math
import queue
import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any, TypedDict

from .._errors import Cancelled, InvalidRequest
from .._execution import perform
from .._middleware import Middleware
from .._model import with_defaults
from .._processor import Destination, Processor
from .._threads import Job, Threads, start_daemon
from .._values import to_json
from ._memory import Children, MemoryLease, MemoryRun, Signal

if TYPE_CHECKING:
    from typing_extensions import Unpack

_EXECUTIONS_MAX = 1_000


class Options(TypedDict, total=False):
    signals: Sequence[Signal]
    children: Children
    """For each processor that the run calls: a plain function from its JSON arguments to its result."""
    cancel: threading.Event
    """Set it, for example in a step, to cancel the run."""
    attempt: int
    labels: Mapping[str, str]
    """`ctx.labels` has these, and the processor's default labels."""
    middleware: Sequence[Middleware]


def run_processor(processor: Callable[..., Any], arguments: Any = None, **options: Unpack[Options]) -> Any:
    """Returns the result of one attempt, or raises its error. Values pass through JSON, and waits take no time.

    A plain function executes on the calling thread, so it shares the test's database transaction.
    """
    jobs: queue.SimpleQueue[Job | None] = queue.SimpleQueue()
    ended = start_daemon("taskd test", lambda: asyncio.run(_run(processor, arguments, options, jobs.put)))
    ended.add_done_callback(lambda _: jobs.put(None))
    while job := jobs.get():
        job[1](job[0]())
    return ended.result()


async def arun_processor(processor: Callable[..., Any], arguments: Any = None, **options: Unpack[Options]) -> Any:
    """Like `run_processor`, but on the current event loop."""
    with contextlib.closing(Threads()) as threads:
        return await _run(processor, arguments, options, threads.start)


async def _run(given: Callable[..., Any], arguments: Any, options: Options, start: Callable[[Job], None]) -> Any:
    if unknown := options.keys() - Options.__optional_keys__:
        raise TypeError(f"there is no option {min(unknown)!r}: pass the run's arguments as one dict")
    processor = given if isinstance(given, Processor) else Processor(given, "test", Destination("test"))
    fields = {"processor": processor.name, "arguments": arguments, "attempt": options.get("attempt", 1)}
    fields["labels"] = with_defaults(processor._options, options).get("labels") or {}
    cancel = options.get("cancel", threading.Event())
    memory = MemoryRun(fields, options.get("signals", ()), options.get("children", {}), cancel)
    raised: list[BaseException] = []

    @contextlib.contextmanager
    def keep_error(_: object) -> Iterator[None]:
        try:
            yield
        except BaseException as error:
            raised.append(error)
            raise

    middleware = [keep_error, *options.get("middleware", ())]
    for _ in range(_EXECUTIONS_MAX):
        raised.clear()
        operation, body = await perform(MemoryLease(memory), processor, middleware, start, math.inf)
        if operation == "suspensions":
            memory.resume()
        elif "error" in body:
            raise raised[0] if raised else InvalidRequest(body["error"])
        elif memory.is_cancelled:
            raise Cancelled("the run was cancelled")
        else:
            return processor._signature.result_of(to_json(body["result"]))
    raise AssertionError(f"the run has not ended after {_EXECUTIONS_MAX} waits: let its loop end in this test")
