"""Executes one run: calls its processor, sends the rest of its log, and then reports how it has ended."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import functools
import inspect
import traceback
from collections.abc import Callable, Sequence
from typing import Any

from ._context import AsyncContext, Context
from ._error_fields import error_fields
from ._errors import (
    Cancelled,
    Interrupted,
    InvalidRequest,
    NotFound,
    RetryAfter,
    TaskdError,
    cause_of,
    is_final,
    stored_step_of,
)
from ._journal import Journal
from ._lease import Lease, logger
from ._middleware import Middleware, around, around_async
from ._model import Json, milliseconds
from ._processor import Processor
from ._threads import Job, start_alone

_ERROR_LENGTH_MAX = 4_000
STOP_GRACE = 10.0

Outcome = tuple[Any, BaseException | None]
Ending = tuple[str, Json]
"""The operation that ends an execution, and its body."""


async def execute(
    lease: Lease,
    processor: Processor[..., Any],
    middleware: Sequence[Middleware] = (),
    start: Callable[[Job], None] = start_alone,
) -> None:
    await report(lease, await perform(lease, processor, middleware, start, STOP_GRACE))


async def perform(
    lease: Lease,
    processor: Processor[..., Any],
    middleware: Sequence[Middleware],
    start: Callable[[Job], None],
    grace: float | None,
) -> Ending:
    """Calls the processor. `start` gives a plain function a thread. After a stop, waits only `grace` seconds."""
    journal, context = _begin(lease, processor)
    call = functools.partial(_call, processor, context)

    async def call_wrapper() -> Any:
        # A plain function that wraps an async one may block, and may return the coroutine or its result.
        returned = _in_thread(lease, call, start)
        with contextlib.suppress(asyncio.CancelledError):  # A stop can't end the thread, so keep waiting.
            await asyncio.shield(returned)
        result, error = await returned
        if error is not None:
            raise error
        if not inspect.isawaitable(result):
            return result
        lease.check()
        return await result

    with journal.spans.active():
        if isinstance(context, AsyncContext):
            inner = call if inspect.iscoroutinefunction(processor.function) else call_wrapper
            ended = _in_task(lease, lambda: around_async(middleware, context, inner))
        else:
            ended = _in_thread(lease, lambda: around(middleware, context, call), start)
    if await ends_in_time(lease, ended, grace):
        await journal.close()
        return _ending(lease, journal, ended.result())
    text = "run %s has not stopped within %g s (%s). Its function still executes, but its slot is free again: %s"
    logger.warning(text, lease.run["id"], grace, lease.why, 'let it call ctx.check(), or use pool="process"')
    return _ending(lease, journal, None)


def perform_here(
    lease: Lease, processor: Processor[..., Any], middleware: Sequence[Middleware], close: Callable[[Journal], None]
) -> Ending:
    """Calls a plain function in this thread, which is not that of the lease's loop."""
    journal, context = _begin(lease, processor)
    with journal.spans.active():
        outcome = _outcome(lease, lambda: around(middleware, context, lambda: _call(processor, context)))
    close(journal)
    return _ending(lease, journal, outcome)


def is_async(processor: Processor[..., Any]) -> bool:
    return inspect.iscoroutinefunction(inspect.unwrap(processor.function, stop=inspect.iscoroutinefunction))


async def ends_in_time(lease: Lease, ended: asyncio.Future[Any], grace: float | None) -> bool:
    """Waits for `ended`, but only `grace` seconds after a stop, or after the step that a first cancel waits for."""
    woken, on_stop = asyncio.Event(), lease.on_stop

    def wake() -> None:
        on_stop()
        woken.set()

    lease.on_stop = wake
    ended.add_done_callback(lambda _: woken.set())
    if not lease.stopping.is_set():
        await woken.wait()
    was_in_step = False
    while not ended.done():
        await asyncio.wait([ended], timeout=grace)
        if lease.is_abandoned or not lease.may_finish_step or not (was_in_step or lease.steps_executing):
            break
        was_in_step = lease.steps_executing > 0
    return ended.done()


async def report(lease: Lease, ending: Ending) -> None:
    await lease.close_log()
    if lease.is_abandoned:
        return
    try:
        try:
            await lease.post(*ending)
        except InvalidRequest as refusal:
            if ending[0] != "reports":
                raise
            await lease.post(*failure(lease, refusal))
    except NotFound as refusal:
        logger.warning("run %s: the server did not take the report: %s", lease.run["id"], refusal)
    except TaskdError as error:
        logger.warning("run %s could not be reported, and may be executed again: %s", lease.run["id"], error)


def failure(lease: Lease, error: BaseException) -> Ending:
    return "reports", _report(lease, None, error)


def _begin(lease: Lease, processor: Processor[..., Any]) -> tuple[Journal, Context | AsyncContext]:
    journal = Journal(lease)
    return journal, (AsyncContext if is_async(processor) else Context)(lease, journal, processor)


def _call(processor: Processor[..., Any], context: Context | AsyncContext) -> Any:
    args, kwargs = processor.bind(context.raw["arguments"])
    return processor.function(context, *args, **kwargs)


def _outcome(lease: Lease, call: Callable[[], Any]) -> Outcome:
    try:
        lease.check()
        return call(), None
    except BaseException as error:
        return None, error


def _ending(lease: Lease, journal: Journal, outcome: Outcome | None) -> Ending:
    if journal.is_suspended:
        journal.spans.end(None)
        return "suspensions", {}
    journal.spans.end(Interrupted(lease.why) if outcome is None else outcome[1])
    body = {"error": lease.why} if outcome is None or lease.is_abandoned else _report(lease, *outcome)
    return "reports", (body | journal.spans.fields("reports") if "error" in body else body)


def _report(lease: Lease, result: Any, error: BaseException | None) -> Json:
    run, cause = lease.run, cause_of(error)
    if error is None or (run["isCancelled"] and isinstance(cause, Cancelled)):
        return {"result": result}
    if lease.stopping.is_set() and isinstance(cause, asyncio.CancelledError):
        logger.info("run %s has stopped: %s", run["id"], lease.why)
        return {"error": lease.why}
    logger.warning("run %s of %s has failed at attempt %d", run["id"], run["processor"], run["attempt"], exc_info=error)
    text = "".join(traceback.format_exception(error)).rstrip()
    if len(text) > _ERROR_LENGTH_MAX:  # The server keeps the start of a long text, but the message is at its end.
        text = f"{''.join(traceback.format_exception_only(error))[:1_000].rstrip()}\n…{text[-2_900:]}"
    if (step := stored_step_of(cause)) is not None:
        remedy = "Replay from that step or an earlier one. To try a step again before the code sees its error"
        text = f"The error of {step!r} is stored, because the run went on. {remedy}, set step_retry.\n{text}"
    fields = {"error": text, "errorFields": error_fields(cause or error)}
    if isinstance(cause, RetryAfter) and step is None:
        return {**fields, "retryAfterMs": max(0, milliseconds(cause.delay))}
    return {**fields, "final": is_final(cause)}


def _in_task(lease: Lease, call: Callable[[], Any]) -> asyncio.Future[Outcome]:
    has_begun = False  # A task that is cancelled before it begins would give no outcome.

    async def guarded() -> Outcome:
        nonlocal has_begun
        has_begun = True
        try:
            lease.check()
            return await call(), None
        except BaseException as error:  # also SystemExit, which would end the event loop
            return None, error

    def stop() -> None:
        if lease.steps_executing and lease.may_finish_step and not lease.is_abandoned:
            lease.loop.call_later(0.1, stop)
        elif has_begun:
            task.cancel()

    task = asyncio.create_task(guarded())
    lease.on_stop = stop
    return task


def _in_thread(lease: Lease, call: Callable[[], Any], start: Callable[[Job], None]) -> asyncio.Future[Outcome]:
    ended: asyncio.Future[Outcome] = lease.loop.create_future()
    variables = contextvars.copy_context()

    def deliver(outcome: Outcome) -> None:
        with contextlib.suppress(RuntimeError):  # A thread can outlive the loop.
            lease.loop.call_soon_threadsafe(ended.set_result, outcome)

    start((lambda: variables.run(_outcome, lease, call), deliver))
    return ended
