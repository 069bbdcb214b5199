"""What a processor gets as its first argument."""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextlib
import inspect
import logging
import threading
from collections.abc import Awaitable, Callable, Coroutine, Mapping, Sequence
from datetime import datetime
from functools import cached_property, partial
from typing import TYPE_CHECKING, Any, NoReturn, TypeVar, get_args, get_origin, overload

from ._annotations import result_type
from ._branches import watched
from ._costs import checked_used, checked_uses
from ._errors import Interrupted, InvalidRequest
from ._journal import Journal, Try
from ._lease import Lease, RunLogger
from ._messages import AsyncMessage, Message, signal_value
from ._model import Duration, Json, RunOptions, fields_of, run_fields_of, time_of
from ._payments import correct_batch
from ._processor import Processor
from ._restart import Restart
from ._retry import Retry, checked_retry
from ._signal_types import check_signal_name
from ._suspension import calling_thread, is_unwinding
from ._turns import Ask
from ._values import UnknownClass, from_json, to_json

if TYPE_CHECKING:
    from typing_extensions import Unpack

T = TypeVar("T")

_WAIT_NAMES_MAX = 100


class _BaseContext:
    def __init__(self, lease: Lease, journal: Journal, processor: Processor[..., Any]) -> None:
        self._lease, self._journal, self._processor = lease, journal, processor
        self.raw: Json = lease.run
        """All fields of the run, such as `part`, `parts` and `after`."""
        self.run_id: str = self.raw["id"]
        self.job: str | None = self.raw["job"]
        self.labels: Mapping[str, str] = self.raw.get("labels", {})
        """The run's children inherit them."""
        self.attempt: int = self.raw["attempt"]
        """Counted from 1."""
        self.attempts_max: int = self.raw.get("attemptsMax", 0)
        """How many attempts the run may use. 0 if the server is 0.3.0 or older."""
        self.is_last_attempt: bool = 0 < self.attempts_max <= self.attempt
        """The run becomes a dead letter if this attempt fails. `NonRetryable` and `start_within` can end it earlier."""
        self.fire: datetime | None = time_of(self.raw.get("fire"))
        """The time in the job's schedule that the run is for."""
        self.deadline: datetime | None = time_of(self.raw["deadline"])

    @cached_property
    def log(self) -> logging.Logger:
        """Writes to the run's log, from INFO up. The records also reach your own handlers, with a field `run_id`."""
        return RunLogger(self._lease)

    def progress(self, done: float, text: str = "") -> None:
        """Says how much of the run is done, from 0 to 1. Never blocks."""
        self._lease.set_progress(done, text)

    def check(self) -> None:
        """Raises `Interrupted` if the run was cancelled or has timed out, or if the worker has given it up.

        In a batch, it raises only when that holds for all runs.
        """
        self._lease.check()

    def restart(self, arguments: Any = None) -> NoReturn:
        """Write `return ctx.restart(arguments)`. The run then begins again with these arguments, usually a dict.

        It has no steps and no attempts used, and its steps get new idempotency keys. It keeps its id, key, labels,
        status and unread signals. Open calls are cancelled. Arguments that don't fit raise `InvalidRequest`. If the
        processor returns anything else after this call, the run becomes a dead letter.
        """
        self._journal.check_outside_steps("restart")
        self._processor._as_arriving(arguments)
        self._journal.has_called_restart = True
        return Restart(to_json(arguments))  # type: ignore[misc]  # `NoReturn` fits the processor's own return type.

    def _signals_of(self, given: str | Sequence[str]) -> str | list[str]:
        """Checks the first argument of `wait_for`."""
        if not isinstance(given, Sequence) or not (isinstance(given, str) or 0 < len(given) <= _WAIT_NAMES_MAX):
            what = f"a list of {len(given)} names" if isinstance(given, Sequence) else repr(given)
            raise InvalidRequest(f"wait_for got {what}: give a name, or a list of 1 to {_WAIT_NAMES_MAX}")
        for name in [given] if isinstance(given, str) else given:
            check_signal_name(name)
            if self._processor._signals is not None:
                self._processor._signals.check_name(name)
        return given if isinstance(given, str) else list(dict.fromkeys(given))

    def _received(self, signals: str | list[str], stored: Json, returns: Any) -> Any:
        """Returns the value of the signal that has closed a wait."""
        try:
            value = signal_value(stored, signals, self._processor._signals, is_typed=returns is not None)
        except InvalidRequest as refusal:
            self._lease.warn(f"wait_for has failed: {refusal}")
            raise
        return value if returns is None else self._typed(stored.get("signal", signals), stored["value"], returns)

    def _correction(self, totals: Mapping[str, int], step: str | None) -> Coroutine[Any, Any, None]:
        """Runs on the caller's thread, and returns the part for the event loop."""
        used, tried = checked_used(totals), self._journal.try_for("used", step)
        if batch := self._processor.batch:
            return correct_batch(self._lease, used, batch.uses or ())
        return self._journal.correct(used, tried)

    def _typed(self, name: str, value: Any, returns: Any, source: object = None) -> Any:
        """Converts a value to `returns`, or else to the return type of the function that has made it."""
        if returns is None and callable(source) and not self._processor.plain_json:
            if isinstance(source, Processor):
                return source._result(value)
            returns = result_type(source)
            if get_origin(returns) in (Awaitable, Coroutine, asyncio.Future, asyncio.Task):
                returns = (Any, *get_args(returns))[-1]
        try:
            return from_json(value, returns, f"the value of {name!r}")
        except UnknownClass:  # such as a library's subclass of dict
            return value


class Context(_BaseContext):
    """The context of a plain function. Nothing can stop its thread, so call `check` during long work."""

    _before_step: Callable[[str], None] | None = None
    """Gets the name of a step whose function is about to be called, on that function's thread."""

    @property
    def stopping(self) -> threading.Event:
        """Set once this run must stop. `stopping.wait(5)` is a pause that ends early."""
        return self._lease.stopping

    def emit(self, value: object, *, step: str | None = None) -> None:
        """Adds a value to the run's output, which `Client.watch` yields. Waits only while the buffer is full.

        The value is stored before the run's next step, wait or end. Past 64 KiB for a value or 16 MiB for a run, raises
        `InvalidRequest`. Outside steps, it also does `check`.

        Give `step` in a thread, a callback or a queue's consumer that emits for the step with this name.
        """
        one = self._journal.emitted(value, step)
        if not self._journal.output.offer(one):
            self._on_loop(self._journal.output.add(one))

    def used(self, totals: Mapping[str, int], *, step: str | None = None) -> None:
        """Replaces what was paid of rates with the totals that were really used. Returns when that is stored.

        Inside a step, it corrects the try's payment for the budgets in the step's `uses`, and the attempt's for the
        others. In a batch, the call takes the place of the try. A budget that was not paid raises `InvalidRequest`.

        Give `step` as for `emit`.
        """
        self._on_loop(self._correction(totals, step))

    def step(
        self,
        name: str,
        work: Callable[[str], object],
        *,
        retry: Retry | None = None,
        uses: Mapping[str, int] | None = None,
        cancellable: bool = True,
        returns: Any = None,
    ) -> Any:
        """Calls `work(idempotency_key)`, unless its result is stored. Returns it as `returns`, or as `work` annotates.

        Raises `StepFailed` after `NonRetryable`, or after the last try of `retry`, whose default is `step_retry`.
        Without retries, other errors pass. They are stored if the processor goes on to another step or wait.
        Give a step that undoes work `cancellable=False`, so that `Cancelled` is not raised in its place.

        With `uses`, each try first pays these costs to their budgets. A long wait for that takes no slot.
        """
        journal, retry = self._journal, checked_retry(retry) or self._processor.step_retry
        ask = journal.ask("step", name, cancellable, checked_uses(uses))
        step = self._on_loop(journal.begin(ask))
        while isinstance(step, Try):
            if self._before_step is not None:
                self._before_step(name)
            with journal.in_step(step):
                try:
                    with journal.spans.step(name, step.number):
                        result = work(step.key)
                except Exception as error:
                    if (fields := journal.failed(step, error, retry)) is None:
                        self._on_loop(journal.caught(ask, error))
                        raise
                else:
                    fields = {"result": result}
                self._on_loop(journal.store(ask, step, fields))
            step = self._on_loop(journal.after(ask, step))
        return self._typed(name, step["value"], returns, work)

    def patched(self, name: str) -> bool:
        """Returns False if the run has passed this place under older code. The answer is stored."""
        return self._on_loop(self._journal.patched(name))

    def sleep(self, name: str, duration: Duration | datetime) -> None:
        """Sleeps for a duration or until a time, without a slot."""
        self._on_loop(self._journal.wait("sleep", name, _sleep(duration)))

    @overload
    def wait_for(
        self, name: str, *, timeout: Duration | None = None, until: datetime | None = None, returns: Any = None
    ) -> Any: ...
    @overload
    def wait_for(
        self,
        name: Sequence[str],
        *,
        timeout: Duration | None = None,
        until: datetime | None = None,
        returns: Any = None,
    ) -> Message: ...
    def wait_for(
        self,
        name: str | Sequence[str],
        *,
        timeout: Duration | None = None,
        until: datetime | None = None,
        returns: Any = None,
    ) -> Any:
        """Waits for the next signal with this name, without a slot. Returns its value, or raises `WaitTimeout`.

        With a list, it takes the oldest signal that has one of these names, and returns a `Message`. Such waits are
        identified by their order in the run, so later code may add names to a list. With `until` instead of `timeout`,
        a wait still gets a signal that arrived before that time, even if the time has passed.

        Raises `InvalidRequest` if the task's `signals` lack a name, or if the signal can't be decoded or doesn't fit.
        """
        signals = self._signals_of(name)
        stored = self._on_loop(self._journal.receive(signals, _wait(timeout, until)))
        value = self._received(signals, stored, returns)
        if isinstance(signals, str):
            return value
        return Message(stored["signal"], value, _sent(stored), partial(self._note, self._journal.reply, stored))

    def set_status(self, status: object) -> None:
        """Sets the run's `status`, which clients read without a worker. Returns when it is on disk.

        It counts as a step. Above 64 KiB of JSON, it raises `InvalidRequest`.
        """
        self._note(self._journal.status, status)

    def call(
        self,
        name: str,
        processor: str | Processor[..., Any],
        arguments: Any = None,
        *,
        app: str | None = None,
        cancellable: bool = True,
        returns: Any = None,
        **options: Unpack[RunOptions],
    ) -> Any:
        """Submits a child once, and waits for it without a slot. Returns its result, or raises `StepFailed`.

        Give a call that undoes work `cancellable=False`, as for `step`. A task's arguments are checked when the child
        is submitted, and not when the run resumes.
        """
        child = _call(processor, arguments, app, options)
        value = self._on_loop(self._journal.wait("call", name, child, cancellable=cancellable))
        return self._typed(name, value, returns, processor)

    def _note(self, take: Callable[..., Awaitable[None]], *given: object) -> None:
        async def store() -> None:
            await take(*given)

        self._on_loop(store())

    def _on_loop(self, coroutine: Coroutine[Any, Any, T]) -> T:
        if not (self._lease.batch or self._lease).is_abandoned:
            calling_thread.set(None if is_unwinding() else threading.current_thread())
            try:
                return asyncio.run_coroutine_threadsafe(coroutine, self._lease.loop).result()
            except concurrent.futures.CancelledError:
                raise Interrupted(self._lease.why) from None
        coroutine.close()
        raise Interrupted(self._lease.why)


class AsyncContext(_BaseContext):
    """The context of an `async` function. Its methods are those of `Context`, and can be gathered or raced."""

    async def emit(self, value: object, *, step: str | None = None) -> None:
        one = self._journal.emitted(value, step)
        # After a suspension, the branch must still get to its step. The next execution emits the value.
        if not self._journal.suspension.delays_unwinding and not self._journal.output.offer(one):
            with contextlib.nullcontext() if one.step else self._journal.turns.paused():
                await self._journal.output.add(one)

    async def used(self, totals: Mapping[str, int], *, step: str | None = None) -> None:
        await self._correction(totals, step)

    async def step(
        self,
        name: str,
        work: Callable[[str], object],
        *,
        retry: Retry | None = None,
        uses: Mapping[str, int] | None = None,
        cancellable: bool = True,
        returns: Any = None,
    ) -> Any:
        journal, retry = self._journal, checked_retry(retry) or self._processor.step_retry
        ask = journal.ask("step", name, cancellable, checked_uses(uses))
        try:
            step = await journal.begin(ask)
            while isinstance(step, Try):
                if (error := await self._try(ask, step, work, retry)) is not None:
                    await journal.caught(ask, error)
                    raise error
                step = await journal.after(ask, step)
        finally:
            journal.turns.leave(ask)
        return self._typed(name, step["value"], returns, work)

    async def _try(self, ask: Ask, step: Try, work: Callable[[str], object], retry: Retry | None) -> Exception | None:
        """Stores the outcome of one try, or returns the error that the processor gets itself."""
        journal = self._journal
        with journal.turns.working(), journal.in_step(step):
            try:
                with journal.spans.step(step.name, step.number):
                    result = work(step.key)
                    result = await result if inspect.isawaitable(result) else result
            except Exception as error:
                if (fields := journal.failed(step, error, retry)) is None:
                    return error
            else:
                fields = {"result": result}
            await journal.store(ask, step, fields)
        return None

    async def patched(self, name: str) -> bool:
        return await self._journal.patched(name)

    async def sleep(self, name: str, duration: Duration | datetime) -> None:
        await self._journal.wait("sleep", name, _sleep(duration))

    @overload
    async def wait_for(
        self, name: str, *, timeout: Duration | None = None, until: datetime | None = None, returns: Any = None
    ) -> Any: ...
    @overload
    async def wait_for(
        self,
        name: Sequence[str],
        *,
        timeout: Duration | None = None,
        until: datetime | None = None,
        returns: Any = None,
    ) -> AsyncMessage: ...
    @watched
    async def wait_for(
        self,
        name: str | Sequence[str],
        *,
        timeout: Duration | None = None,
        until: datetime | None = None,
        returns: Any = None,
    ) -> Any:
        signals = self._signals_of(name)
        stored = await self._journal.receive(signals, _wait(timeout, until))
        value = self._received(signals, stored, returns)
        if isinstance(signals, str):
            return value
        return AsyncMessage(stored["signal"], value, _sent(stored), partial(self._journal.reply, stored))

    def set_status(self, status: object) -> Coroutine[Any, Any, None]:
        """The status is stored even if this is not awaited."""
        return self._journal.status(status)

    async def call(
        self,
        name: str,
        processor: str | Processor[..., Any],
        arguments: Any = None,
        *,
        app: str | None = None,
        cancellable: bool = True,
        returns: Any = None,
        **options: Unpack[RunOptions],
    ) -> Any:
        child = _call(processor, arguments, app, options)
        value = await self._journal.wait("call", name, child, cancellable=cancellable)
        return self._typed(name, value, returns, processor)


def _sleep(duration: Duration | datetime) -> Json:
    return fields_of({"until" if isinstance(duration, datetime) else "delay": duration})


def _wait(timeout: Duration | None, until: datetime | None) -> Json:
    if until is None:
        return {} if timeout is None else fields_of({"timeout": timeout})
    if timeout is not None:
        raise InvalidRequest("wait_for has both timeout and until: leave one of them out")
    if not isinstance(until, datetime):
        raise InvalidRequest(f"until is {until!r}: give a datetime, or use timeout for a duration")
    return fields_of({"until": until})


def _sent(stored: Json) -> datetime:
    sent = time_of(stored["sent"])
    assert sent
    return sent


def _call(
    processor: str | Processor[..., Any], arguments: Any, app: str | None, options: RunOptions
) -> Json | Exception:
    """Returns a task's refusal instead of raising it, because a call that is stored must not depend on the check."""
    if isinstance(processor, Processor):
        try:
            merged = processor._run_options(arguments, options)
        except Exception as error:
            return error
        if "idempotency_key" in merged or merged.get("overlap") == "skip":
            cause = f"{processor.name!r} has an idempotency key or the overlap 'skip'"
            return InvalidRequest(f"{cause}, but each call has a child of its own: submit it in a step")
        return _call(processor.name, arguments, app or processor._app, merged)
    run = {"processor": processor, "arguments": arguments, **run_fields_of(options)}
    return {"run": run if app is None else {**run, "app": app}}
