"""Executes one run or one batch: calls its processor, sends the rest of its log, and then reports how it has ended."""

import asyncio
import concurrent.futures
import contextlib
import contextvars
import functools
import inspect
from collections.abc import Awaitable, Callable, Sequence
from typing import Any, cast

from . import _sentry
from ._acceptance import call_after
from ._context import AsyncContext, Context
from ._error_classes import class_path
from ._error_fields import error_fields
from ._error_text import error_text
from ._errors import (
    Cancelled,
    Interrupted,
    InvalidRequest,
    NotFound,
    RetryAfter,
    TaskdError,
    cause_of,
    is_final,
    is_refusal,
    mark_refusal,
    stored_step_of,
    throttled_in,
)
from ._events import Listeners, Observer
from ._journal import Journal
from ._late_branches import note_suspended
from ._lease import BatchLease, Ending, Lease, logger
from ._middleware import Middleware, around, around_async
from ._model import Json, milliseconds
from ._output import emitter_of
from ._packing import pack
from ._payloads import Payload
from ._processor import Bound, Processor
from ._restart import RETURN_RESTART, Restart
from ._threads import Job
from ._throttle import Throttle, scope_of
from ._undoing_calls import undo_async, undo_plain

STOP_GRACE = 10.0
_HAND_BACK_GRACE = 1.0

Outcome = tuple[Any, BaseException | None]


async def perform(
    lease: Lease,
    processor: Processor[..., Any],
    middleware: Sequence[Middleware],
    start: Callable[[Job], None],
    grace: float | None,
    listeners: Listeners | None = None,
) -> list[Ending]:
    """Calls the processor, and returns an ending for each member of the lease.

    `start` gives a plain function a thread. After a stop, waits only `grace` seconds.
    """
    call = _begin(lease, processor)
    observer = Observer(lease, listeners) if listeners and listeners.observe_attempts else None
    with _sentry.scope_for(lease.run), call.journals[0].spans.active(), call.journals[0].in_processor():
        variables = contextvars.copy_context()
        if observer and not call.is_async:
            return await _perform_observed(call, middleware, start, grace, observer)
        if observer:
            await ends_in_time(lease, _in_thread(lease, observer.started, start, variables), grace)
            variables = variables.copy()
        if call.is_async:
            ended = variables.run(_in_task, call, lambda: _call_async(call, middleware, start))
        else:
            ended = _in_thread(lease, lambda: _call_plain(call, middleware), start, variables)
        endings = await _endings(call, ended, grace)
        return await variables.run(tell_of_end, lease, observer, endings, start, grace) if observer else endings


async def _perform_observed(
    call: Call, middleware: Sequence[Middleware], start: Callable[[Job], None], grace: float | None, observer: Observer
) -> list[Ending]:
    """Keeps the thread of a plain function until the endings are known, so that all its listeners have that thread."""
    lease = call.lease
    returned: asyncio.Future[Outcome] = lease.loop.create_future()
    decided: concurrent.futures.Future[list[Ending] | None] = concurrent.futures.Future()

    def work() -> None:
        observer.started()
        _deliver(lease, returned, _call_plain(call, middleware))
        if endings := decided.result():
            observer.ended(endings)

    left = _in_thread(lease, work, start)
    try:
        endings = await _endings(call, returned, grace)
        if not returned.done():
            decided.set_result(None)
            return await tell_of_end(lease, observer, endings, start, grace)
        decided.set_result(endings)
    finally:
        if not decided.done():
            decided.set_result(None)
    await ends_in_time(lease, left, grace)
    return endings


def tell_of_end(
    lease: Lease, observer: Observer, endings: list[Ending], start: Callable[[Job], None], grace: float | None
) -> Awaitable[list[Ending]]:
    """Calls the listeners in a thread, with the current context variables. Returns the endings to report."""
    told = _in_thread(lease, lambda: observer.ended(endings), start)

    async def wait() -> list[Ending]:
        await ends_in_time(lease, told, grace)
        return endings

    return wait()


def perform_here(
    lease: Lease,
    processor: Processor[..., Any],
    middleware: Sequence[Middleware],
    close: Callable[[Call], None],
    listeners: Listeners | None = None,
) -> list[Ending]:
    """Calls a plain function in this thread, which is not that of the lease's loop."""
    call = _begin(lease, processor)
    observer = Observer(lease, listeners) if listeners and listeners.observe_attempts else None
    with _sentry.scope_for(lease.run), call.journals[0].spans.active(), call.journals[0].in_processor():
        if observer:
            observer.started()
        outcomes = call.returned(_call_plain(call, middleware))
        close(call)
        endings = call.endings(outcomes)
        if observer:
            observer.ended(endings)
    return endings


def _call_plain(call: Call, middleware: Sequence[Middleware]) -> Outcome:
    def to_fit() -> Any:
        context = cast(Context, call.contexts[0])
        try:
            result = around(middleware, call.contexts, lambda: _plain_to_end(call))
        except Exception:
            if call.may_have_missed_error:
                context._on_loop(call.journals[0].fitted())
            raise
        if call.may_lack_steps:
            context._on_loop(call.journals[0].fitted())
        return result

    return _outcome(call.lease, to_fit)


def _plain_to_end(call: Call) -> Any:
    lease, journal, context = call.lease, call.journals[0], cast(Context, call.contexts[0])
    if not lease.run.get("isCancelled") or lease.batch:
        return call()
    if lease.is_undoing:
        return undo_plain(context, call, lambda outcome: call.endings([outcome])[0])
    try:
        result = call()
    except Exception as error:
        context._on_loop(journal.wind_up(error))
        raise
    context._on_loop(journal.wind_up(None))
    return result


async def _call_async(call: Call, middleware: Sequence[Middleware], start: Callable[[Job], None]) -> Any:
    lease = call.lease

    async def call_wrapper() -> Any:
        # A plain function that wraps an async one may block, and may return the coroutine or its result.
        returned = _in_thread(lease, lambda: _outcome(lease, call), start)
        call.is_in_wrapper = True
        with contextlib.suppress(asyncio.CancelledError):  # A stop can't end the thread, so keep waiting.
            await asyncio.shield(returned)
        call.is_in_wrapper = False
        result, error = await returned
        if error is not None:
            raise error
        if not inspect.isawaitable(result):
            return result
        lease.check()
        return await result

    inner = call if inspect.iscoroutinefunction(call.processor.function) else call_wrapper

    async def to_end() -> Any:
        if lease.is_undoing and not lease.batch:
            return await undo_async(cast(AsyncContext, call.contexts[0]), inner)
        try:
            result = await inner()
            if isinstance(result, Restart):
                await call.journals[0].await_children()
        except Exception as error:
            await call.journals[0].wind_up(error)
            raise
        await call.journals[0].wind_up(None)
        return result

    try:
        result = await around_async(middleware, call.contexts, to_end)
    except Exception:
        if call.may_have_missed_error:
            await call.journals[0].fitted()
        raise
    if call.may_lack_steps:
        await call.journals[0].fitted()
    return result


async def _endings(call: Call, ended: asyncio.Future[Outcome], grace: float | None) -> list[Ending]:
    lease = call.lease
    if await ends_in_time(lease, ended, grace):
        outcomes = call.returned(ended.result())
        await call.close()
        return call.endings(outcomes)
    if lease.cause != "worker-stops":
        text = "run %s has not stopped within %g s (%s). Its function still executes, but its slot is free again: %s"
        logger.warning(text, lease.run["id"], grace, lease.why, 'let it call ctx.check(), or use pool="process"')
    return call.endings([None] * len(lease.members))


def is_async(processor: Processor[..., Any]) -> bool:
    return inspect.iscoroutinefunction(inspect.unwrap(processor.function, stop=inspect.iscoroutinefunction))


async def ends_in_time(lease: Lease, ended: asyncio.Future[Any], grace: float | None) -> bool:
    """Waits for `ended`, but only `grace` seconds after a stop, or after the step that a cancel waits for."""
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
        await asyncio.wait([ended], timeout=_HAND_BACK_GRACE if grace and lease.cause == "worker-stops" else grace)
        if lease.is_abandoned or not lease.may_finish_step or not (was_in_step or lease.steps_executing):
            break
        was_in_step = lease.steps_executing > 0
    return ended.done()


async def report(lease: Lease, endings: Sequence[Ending]) -> None:
    sends = list(map(_send_ending, lease.members, endings, strict=False))
    await (sends[0] if len(sends) == 1 else asyncio.gather(*sends))


async def _send_ending(lease: Lease, ending: Ending) -> None:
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


def all_failed(lease: Lease, text: str) -> list[Ending]:
    return [("reports", {"error": text}) for _ in lease.members]


class Call:
    """The call of a processor for one run."""

    is_in_wrapper = False
    """The plain wrapper of an `async` function is executing, and no cancel reaches it."""

    def __init__(self, lease: Lease, processor: Processor[..., Any]) -> None:
        self.lease, self._leases, self.processor = lease, lease.members, processor
        self.is_async = is_async(processor)
        self.journals = [Journal(each, processor._skippable) for each in self._leases]
        kind = AsyncContext if self.is_async else Context
        self.contexts = [kind(*each, processor) for each in zip(self._leases, self.journals, strict=True)]
        self._raised: dict[Lease, Throttle] = {}
        """The throttles that the processor itself has raised."""

    def __call__(self) -> Any:
        [context] = self.contexts
        acceptance = self.journals[0].acceptance
        args, kwargs = self._bind(self.lease, acceptance.arguments)
        if not acceptance.has_new_defaults:
            return self.processor.function(context, *args, **kwargs)
        return acceptance.call_when_stored(functools.partial(self.processor.function, context, *args, **kwargs))

    @property
    def may_lack_steps(self) -> bool:
        return bool(self.lease.run.get("steps")) and not self.processor.catch_up and self.journals[0].may_lack_steps

    @property
    def may_have_missed_error(self) -> bool:
        """True if an `except` that an earlier execution has entered may have missed a copy without its class."""
        return self.may_lack_steps and bool(self.lease.error_classes.lacked) and not self.lease.stopping.is_set()

    async def close(self) -> None:
        closes = [each.close() for each in self.journals]
        if self._raised and any(each.is_busy or each.throttle for each in self.journals):
            by_end = sorted(self._raised.items(), key=lambda each: each[1].end)
            longest = {scope_of(lease.run, each.error.name): (lease, each) for lease, each in by_end}
            closes += [each.send(lease) for lease, each in longest.values()]
        await (closes[0] if len(closes) == 1 else asyncio.gather(*closes))

    def returned(self, outcome: Outcome) -> Sequence[Outcome]:
        """Returns the outcome of each run. A throttle holds from now on, although its report waits for the output."""
        outcomes = list(map(_packed, self._leases, self.journals, self._split(outcome), strict=False))
        for lease, journal, (_, error) in zip(self._leases, self.journals, outcomes, strict=True):
            if throttled := throttled_in(cause_of(error)):
                self._raised[lease] = Throttle(throttled)
                lease.throttled(throttled.name)
            elif error is not None and not (journal.suspension.has_begun or journal.throttle):
                is_last = lease.run["attempt"] >= lease.run["attemptsMax"]
                journal.has_failed_for_good = is_last or is_final(cause_of(error))
        return outcomes

    def endings(self, outcomes: Sequence[Outcome | None]) -> list[Ending]:
        """An outcome is None if the function still executes."""
        endings = list(map(_ending, self._leases, self.journals, outcomes, strict=False))
        if endings[0][0] == "suspensions":
            note_suspended(self.contexts[0])
        for lease, (operation, body) in zip(self._leases, endings, strict=True) if self._raised else ():
            if operation == "reports" and "throttle" in body:
                body |= self._raised[lease].fields()  # Only the time that is left.
        return endings

    def _bind(self, lease: Lease, accept: Callable[..., Bound]) -> Bound:
        processor = self.processor
        try:
            return accept(Payload.of(lease.run, "arguments"), processor.bind, processor._signature.counterpart)
        except InvalidRequest as error:
            mark_refusal(error)
            raise

    def _split(self, outcome: Outcome) -> Sequence[Outcome]:
        return [outcome]


class _BatchCall(Call):
    """The call of a processor for a batch. A run that has stopped, or whose arguments don't fit, is left out."""

    def __init__(self, lease: Lease, processor: Processor[..., Any]) -> None:
        super().__init__(lease, processor)
        self._left_out: dict[Lease, BaseException] = {}

    def __call__(self) -> Any:
        items: dict[Lease, Any] = {}
        for lease, journal in zip(self._leases, self.journals, strict=True):
            try:
                if lease.stopping.is_set():
                    raise Interrupted(lease.why)
                [items[lease]], _ = self._bind(lease, journal.acceptance.item)
            except (Exception, Interrupted) as error:
                self._left_out[lease] = error
        if any(each.acceptance.has_new_defaults for each in self.journals):
            return call_after(self.lease, self._store_defaults, lambda: self._call(items))
        return self._call(items)

    async def _store_defaults(self) -> None:
        async def store(lease: Lease, journal: Journal) -> None:
            try:
                if journal.acceptance.has_new_defaults:
                    await journal.acceptance.store_defaults()
            except (Exception, Interrupted) as error:
                self._left_out[lease] = error

        await asyncio.gather(*map(store, self._leases, self.journals, strict=True))

    def _call(self, items: dict[Lease, Any]) -> Any:
        called = [each for each in zip(self._leases, self.contexts, strict=True) if each[0] not in self._left_out]
        if not called:
            raise self._left_out[self._leases[0]]
        return self.processor.function([context for _, context in called], [items[lease] for lease, _ in called])

    def _split(self, outcome: Outcome) -> Sequence[Outcome]:
        called = iter(self._of_called(outcome, [each for each in self._leases if each not in self._left_out]))
        return [(None, self._left_out[each]) if each in self._left_out else next(called) for each in self._leases]

    def _of_called(self, outcome: Outcome, leases: Sequence[Lease]) -> Sequence[Outcome]:
        count = len(leases)
        if emitter := emitter_of(cause_of(outcome[1])):
            other = RuntimeError(f"the batch has failed, because a value of its run {emitter} was refused")
            return [outcome if each.run["id"] == emitter else (None, other) for each in leases]
        if outcome[1] is not None:
            return [outcome] * count
        values = outcome[0]
        if isinstance(values, list | tuple) and len(values) == count:
            return [(None, each) if isinstance(each, BaseException) else (each, None) for each in values]
        what = f"{len(values)} values" if isinstance(values, list | tuple) else f"a {type(values).__name__}"
        text = f"the processor has returned {what} for {count} runs: return a list with a value or an error for each"
        return [(None, InvalidRequest(text))] * count


def _begin(lease: Lease, processor: Processor[..., Any]) -> Call:
    return (_BatchCall if isinstance(lease, BatchLease) else Call)(lease, processor)


def _outcome(lease: Lease, call: Callable[[], Any]) -> Outcome:
    try:
        lease.check()
        return call(), None
    except BaseException as error:
        return None, error


def _packed(lease: Lease, journal: Journal, outcome: Outcome) -> Outcome:
    """A result fails its attempt if it can't be sent, or if the code may have returned it because of a stop."""
    lease.result, error = outcome
    if error is None and lease.is_stop_noticed and not lease.is_undoing:
        return None, Interrupted(lease.why)
    if error is not None or journal.has_called_restart:
        return outcome
    try:
        return pack(lease.result, "the result", "result"), None
    except InvalidRequest as refusal:
        return None, refusal


def _ending(lease: Lease, journal: Journal, outcome: Outcome | None) -> Ending:
    if (refusal := journal.output.untold_refusal) and not lease.is_undoing:
        outcome = None, refusal
    elif journal.suspension.has_begun or journal.throttle:
        if journal.branches.root is None and not journal.throttle and outcome and isinstance(outcome[1], Exception):
            journal.suspension.failed(outcome[1])  # The processor has passed on the error of another thread.
        journal.spans.end(None)
        if journal.throttle:
            lease.error = journal.throttle.error
        return "suspensions", journal.suspension_fields()
    if outcome and journal.is_old_failure(cause_of(outcome[1])):
        outcome = None, None
    has_restarted = journal.has_called_restart and not lease.is_undoing
    if has_restarted and outcome and outcome[1] is None and not isinstance(outcome[0], Restart):
        outcome = (
            None,
            InvalidRequest(f"the processor has called restart, but returned another value: {RETURN_RESTART}"),
        )
    journal.spans.end(Interrupted(lease.why) if outcome is None else outcome[1])
    body = {"error": lease.why} if outcome is None or lease.is_abandoned else _report(lease, *outcome)
    if "error" in body:
        body |= journal.spans.fields("reports") | journal.failure_fields(outcome[1] if outcome else None)
        if lease.run.get("steps") or lease.has_stored:
            body |= journal.acceptance.fields("reports")
    else:
        body |= journal.success_fields()
    return "reports", body


def _report(lease: Lease, result: Any, error: BaseException | None) -> Json:
    run, cause = lease.run, cause_of(error)
    if error is None or (isinstance(cause, Cancelled) and run.get("isCancelled")):
        if isinstance(result, Restart):
            return {"restart": True, **result.arguments.fields("arguments")}
        return result.fields("result") if isinstance(result, Payload) else {"result": None}
    lease.error = error
    if lease.stopping.is_set() and isinstance(cause, asyncio.CancelledError):
        logger.info("run %s has stopped: %s", run["id"], lease.why)
        return {"error": lease.why}
    if throttled := throttled_in(cause):
        logger.info("run %s of %s was throttled", run["id"], run["processor"])
        return {"error": f"{type(error).__name__}: {error_fields(error)['message']}", **Throttle(throttled).fields()}
    # The runs of a batch may share an error. Log its traceback once.
    is_new = lease.batch is None or vars(error).setdefault("_taskd_run", run["id"]) == run["id"]
    text = "run %s of %s has failed at attempt %d"
    logger.warning(text, run["id"], run["processor"], run["attempt"], exc_info=error if is_new else None)
    text = error_text(error)
    if (step := stored_step_of(cause)) is not None:
        remedy = "Replay from that step or an earlier one. To try a step again before the code sees its error"
        text = f"The error of {step!r} is stored, because the run went on. {remedy}, set step_retry.\n{text}"
    fields = {"error": text, "errorFields": error_fields(cause or error) | {"errorClass": class_path(error)}}
    if isinstance(cause, RetryAfter) and cause.delay is not None and step is None:
        return {**fields, "retryAfterMs": max(0, milliseconds(cause.delay))}
    return {**fields, "final": is_final(cause)} | ({"refusesArguments": True} if is_refusal(cause) else {})


def _in_task(call: Call, work: Callable[[], Any]) -> asyncio.Future[Outcome]:
    lease, journal = call.lease, call.journals[0]
    ended: asyncio.Future[Outcome] = lease.loop.create_future()
    branches = journal.branches

    def end(outcome: Outcome) -> None:
        ended.set_result(outcome)
        journal.suspension.execution_ended()

    async def guarded() -> None:
        branches.enter()
        # The task's own result would be lost if its processor has stopped the run just before it ends.
        try:
            lease.check()
            end((await work(), None))
        except BaseException as error:  # also SystemExit, which would end the event loop
            end((None, error))

    def stop() -> None:
        if lease.steps_executing and lease.may_finish_step and not lease.is_abandoned:
            lease.loop.call_later(0.1, stop)
        elif branches.root is not None:  # A task that is cancelled before it begins would give no outcome.
            if not (ended.done() or call.is_in_wrapper):
                lease.notice()
            journal.watch_cancels()
            branches.cancel()

    lease.on_stop = stop
    branches.start(guarded())
    return ended


def _in_thread[T](
    lease: Lease, call: Callable[[], T], start: Callable[[Job], None], variables: contextvars.Context | None = None
) -> asyncio.Future[T]:
    """`call` must not raise."""
    ended: asyncio.Future[T] = lease.loop.create_future()
    context = contextvars.copy_context() if variables is None else variables
    start((lambda: context.run(call), lambda value: _deliver(lease, ended, value)))
    return ended


def _deliver[T](lease: Lease, future: asyncio.Future[T], value: T) -> None:
    with contextlib.suppress(RuntimeError):  # A thread can outlive the loop.
        lease.loop.call_soon_threadsafe(future.set_result, value)
