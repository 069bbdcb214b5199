"""Executes one run: calls its processor, sends the rest of its log, and then reports how it has ended."""

from __future__ import annotations

import asyncio
import inspect
import traceback
from collections.abc import Callable
from typing import Any

from ._context import AsyncContext, Context
from ._errors import FINAL, Cancelled, InvalidRequest, NotFound, RetryAfter, TaskdError, cause_of
from ._journal import Journal
from ._lease import Lease, logger
from ._model import Json, milliseconds
from ._threads import start_daemon

_ERROR_LENGTH_MAX = 4_000
_STOP_GRACE = 10

Outcome = tuple[Any, BaseException | None]


async def execute(lease: Lease, processor: Callable[..., Any]) -> None:
    journal, run = Journal(lease), lease.run
    given = run["arguments"]
    args = () if given is None or isinstance(given, dict) else (given,)
    kwargs = given if isinstance(given, dict) else {}
    if inspect.iscoroutinefunction(processor):
        result, error = await _in_task(lease, lambda: processor(AsyncContext(lease, journal), *args, **kwargs))
    else:
        wraps_async = inspect.iscoroutinefunction(inspect.unwrap(processor, stop=inspect.iscoroutinefunction))
        context = (AsyncContext if wraps_async else Context)(lease, journal)
        result, error = await _in_thread(lease, lambda: processor(context, *args, **kwargs))
        if wraps_async and inspect.isawaitable(result):
            result, error = await _in_task(lease, lambda: result)
    await journal.close()
    await lease.close_log()
    if lease.is_abandoned:
        return
    try:
        if journal.is_suspended:
            await lease.post("suspensions", {}, repeatable=True)
            return
        try:
            # A repeated report does no harm: the server answers that it has no such run.
            await lease.post("reports", _report(lease, result, error), repeatable=True)
        except InvalidRequest as refusal:
            await lease.post("reports", _report(lease, None, refusal), repeatable=True)
    except NotFound as refusal:
        logger.warning("run %s: the server did not take the report: %s", run["id"], refusal)
    except TaskdError as failure:
        logger.warning("run %s could not be reported, and may be executed again: %s", run["id"], failure)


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
    if isinstance(cause, RetryAfter):
        return {"error": text, "retryAfterMs": max(0, milliseconds(cause.delay))}
    return {"error": text, "final": isinstance(cause, FINAL)}


async def _in_task(lease: Lease, call: Callable[[], Any]) -> Outcome:
    async def guarded() -> Outcome:
        lease.on_stop = task.cancel
        try:
            lease.check()
            return await call(), None
        except BaseException as error:  # also SystemExit, which would end the event loop
            return None, error

    task = asyncio.create_task(guarded())
    return await task


async def _in_thread(lease: Lease, call: Callable[[], Any]) -> Outcome:
    def guarded() -> Outcome:
        try:
            lease.check()
            return call(), None
        except BaseException as error:
            return None, error

    def warn() -> None:
        if not ended.done():
            text = "run %s should have stopped (%s), but its function still holds a slot: let it call ctx.check()"
            logger.warning(text, lease.run["id"], lease.why)

    lease.on_stop = lambda: lease.loop.call_later(_STOP_GRACE, warn)
    ended: asyncio.Future[Outcome] = asyncio.wrap_future(start_daemon(f"taskd run {lease.run['id']}", guarded))
    return await ended
