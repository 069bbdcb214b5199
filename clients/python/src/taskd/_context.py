"""What a processor gets as its first argument."""

import asyncio
import contextlib
import inspect
import logging
import threading
from collections.abc import Awaitable, Callable, Coroutine, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from functools import cached_property, partial
from typing import Any, NoReturn, Unpack, cast, get_args, get_origin, overload

from ._annotations import result_type
from ._branches import watched
from ._costs import checked_used, checked_uses
from ._errors import Interrupted, InvalidRequest, StepFailed
from ._journal import Journal, Try
from ._lease import Lease, RunLogger
from ._messages import AsyncMessage, Message, declared_value, signal_payload
from ._model import Duration, Json, RunOptions, fields_of, run_fields_of
from ._packing import pack
from ._parts import OpenPart
from ._payloads import Payload
from ._payments import correct_batch
from ._processor import Processor, checked_catch_up
from ._restart import Restart
from ._retry import Retry, checked_retry
from ._sending import carried
from ._signal_types import check_signal_name
from ._stopping import Stopping
from ._suspension import calling_thread, is_unwinding
from ._threads import await_on
from ._time_limits import await_within, call_within, checked_timeout, thread_calls
from ._times import time_of
from ._turns import Ask
from ._undo import Undo, UndoFunction, declared_undo
from ._values import UnknownClass, converted

_WAIT_NAMES_MAX = 100


class CallOptions(RunOptions, total=False):
    idempotency_key: None
    """None switches off that of the task. A child can't have one."""


def _ignored(value: object) -> None:
    """No code reads the value of an undo."""


@dataclass(frozen=True)
class _Step:
    ask: Ask
    work: Callable[[str], object]
    retry: Retry | None
    timeout: float | None
    typed: Callable[[Payload], Any] = _ignored
    """Converts the stored value."""


class _BaseContext:
    def __init__(self, lease: Lease, journal: Journal, processor: Processor[..., Any]) -> None:
        self._lease, self._journal, self._processor = lease, journal, processor
        self.raw: Json = lease.run
        """All fields of the run, such as `part` and `parts`."""
        self.run_id: str = self.raw["id"]
        self.job: str | None = self.raw["job"]
        self.labels: Mapping[str, str] = self.raw.get("labels", {})
        """The run's children inherit them."""
        self.attempt: int = self.raw["attempt"]
        """Counted from 1."""
        self.attempts_max: int = self.raw["attemptsMax"]
        """How many attempts the run may use."""
        self.is_last_attempt: bool = self.attempts_max <= self.attempt
        """The run becomes a dead letter if this attempt fails. `NonRetryable` and `start_within` can end it earlier."""
        self.fire: datetime | None = time_of(self.raw.get("fire"))
        """The time in the job's schedule that the run is for."""
        self.deadline: datetime | None = time_of(self.raw["deadline"])

    @property
    def stable_id(self) -> str:
        """A UUID that is the same in each attempt and replay, so it can make an effect outside steps happen once.

        It changes with `restart`, and in the replay of a run that was undone.
        """
        return str(self.raw["stableId"])

    @cached_property
    def after(self) -> Mapping[str, Json]:
        """For a job with `after`: the upstream runs by job, each with its `runId`, and its result as `value`."""
        upstream = self.raw.get("after", {}).items()
        return {
            job: {**run, "value": Payload.of(run, "value").value(f"the result of {job!r}")} for job, run in upstream
        }

    @cached_property
    def log(self) -> logging.Logger:
        """Writes to the run's log, from INFO up. The records also reach your own handlers, with a field `run_id`."""
        return RunLogger(self._lease)

    def progress(self, done: float, text: str = "") -> None:
        """Says how much of the run is done, from 0 to 1. Never blocks."""
        self._lease.set_progress(done, text)

    def check(self) -> None:
        """Raises `Interrupted` if the run was cancelled or has timed out, or if the worker has given it up.

        In a batch, it raises only when that holds for all runs. In a step, it also raises after the step's `timeout`.
        If you catch that error and return, the attempt or the step has not succeeded.
        """
        self._journal.check_try()
        if self._lease.await_stop(0) and (self._lease.batch or self._lease).stopping.is_set():
            self._journal.found_stop()
            self._lease.check()

    def restart(self, arguments: Any = None) -> NoReturn:
        """Write `return ctx.restart(arguments)`. The run then begins again with these arguments, usually a dict.

        It has no steps and no attempts used, and its steps get new idempotency keys. It keeps its id, key, labels,
        status and unread signals. Arguments that don't fit raise `InvalidRequest`. If the processor returns anything
        else after this call, the run becomes a dead letter. After a cancel, it raises `Cancelled`.

        The run first waits for the children whose tasks are not cancelled. It fails with the error of such a task if
        no code has looked at that.

        Don't call it inside a step. For mypy, annotate a flow that restarts and has no result with `-> object`, not
        `-> None`.
        """
        self._journal.check_restart()
        sent, _ = self._processor._carried(arguments)
        restart = Restart(Payload(None) if arguments is None else sent.copy())
        self._journal.has_called_restart = True
        return restart  # type: ignore[misc]  # `NoReturn` fits the processor's own return type.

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
        name, types = stored.get("signal", signals), self._processor._signals
        payload = signal_payload(stored, name)
        if types is not None:
            value = declared_value(stored, name, payload, types, self._journal.acceptance)
        else:
            value = payload.json if self._processor.plain_json else payload.value(f"the value of signal {name!r}")
        return value if returns is None else _typed(name, returns, payload)

    def _correction(self, totals: Mapping[str, int], step: str | None) -> Coroutine[Any, Any, None]:
        """Runs on the caller's thread, and returns the part for the event loop."""
        used, tried = checked_used(totals), self._journal.try_for("used", step)
        if batch := self._processor.batch:
            return correct_batch(self._lease, used, batch.uses or ())
        return self._journal.correct(used, tried)

    def _step(
        self,
        name: str,
        work: Callable[[str], object],
        *,
        retry: Retry | None,
        timeout: Duration | None,
        undo: UndoFunction | None,
        undo_retry: Retry | None,
        uses: Mapping[str, int] | None,
        cancellable: bool,
        catch_up: bool | None,
        returns: Any,
    ) -> _Step:
        """Checks the arguments of `step`."""
        retry, limit = checked_retry(retry) or self._processor.step_retry, checked_timeout(name, timeout)
        typed = self._conversion(name, returns, work)
        declared = declared_undo(name, undo, undo_retry, retry=retry, timeout=limit, typed=typed)
        ask = self._journal.ask(
            "step", name, cancellable, checked_uses(uses), declared, catch_up=self._catches_up(catch_up)
        )
        return _Step(ask, work, retry, limit, typed)

    def _catches_up(self, given: bool | None) -> bool:
        return self._processor.catch_up if given is None else checked_catch_up(given)

    def _carried(self, step: _Step, result: object) -> Json:
        """Returns the fields to store for a step. The work is done, so the value need not fit its annotation."""
        field = f"the value of {step.ask.name!r}"
        payload = pack(result, field, "result")
        with contextlib.suppress(Exception):
            payload, _ = carried(result, field, step.typed, payload=payload, purpose="result")
        return payload.fields("result")

    def _was_interrupted(self, tried: Try, error: Exception) -> bool:
        """True if the error may be the function's reaction to a stop."""
        has_noticed = tried.has_noticed_stop or self._journal.has_found_stop
        has_noticed |= isinstance(error.__context__, asyncio.CancelledError)
        return has_noticed and self._lease.stopping.is_set()

    def _check_return(self, tried: Try) -> None:
        """A function that returns because of a stop may have done only a part of its work."""
        if tried.has_noticed_stop:
            self._lease.check()

    def _child(
        self,
        name: str,
        processor: str | Processor[..., Any],
        arguments: Any,
        app: str | None,
        options: Mapping[str, Any],
        *,
        keep: bool,
    ) -> Json | Exception:
        """Returns the fields of a call, unless that is stored."""
        if name in self._journal.turns.stored:
            return {}
        fields = _call(processor, arguments, app, options, self.raw["app"])
        return fields | {"keep": True} if keep and isinstance(fields, dict) else fields

    def _undo_of_call(
        self, name: str, processor: object, undo: UndoFunction | None, undo_retry: Retry | None, returns: Any
    ) -> Undo | None:
        typed = self._conversion(name, returns, processor)
        return declared_undo(name, undo, undo_retry, retry=self._processor.step_retry, timeout=None, typed=typed)

    def _conversion(self, name: str, returns: Any, source: object) -> Callable[[Payload], Any]:
        """Converts a value to `returns`, or else to the return type of the function that has made it."""
        if returns is None and self._processor.plain_json:
            return lambda payload: payload.json
        if returns is None and isinstance(source, Processor):
            return source._result
        if returns is None and not callable(source):  # A child that is called by its name may be of any language.
            return partial(_typed, name, Any)
        if returns is None:
            returns = result_type(cast("Callable[..., Any]", source))
            if get_origin(returns) in (Awaitable, Coroutine, asyncio.Future, asyncio.Task):
                returns = (Any, *get_args(returns))[-1]
        return lambda payload: _typed(name, returns, payload.where("lost"))


def _typed(name: str, returns: Any, payload: Payload) -> Any:
    field = f"the value of {name!r}"
    try:
        return converted(payload, returns, field)
    except UnknownClass:  # such as a library's subclass of dict
        return payload.value(field)


class Context(_BaseContext):
    """The context of a plain function. Nothing can stop its thread, so call `check` during long work."""

    _before_step: Callable[[str], None] | None = None
    """Gets the name of a step that is not stored yet, on its caller's thread."""

    @cached_property
    def stopping(self) -> threading.Event:
        """Set once this run must stop. `stopping.wait(5)` is a pause that ends early.

        If `is_set` or `wait` has returned True, a return is no success: it counts as raising `Interrupted`. That also
        holds for the function of a step. A thread of your own counts as a part of the steps that are executing, unless
        it has called `step` itself.
        """
        return Stopping(self._lease, self._journal.found_stop)

    def emit(self, value: object, *, step: str | None = None) -> None:
        """Adds a value to the run's output, which `Client.watch` yields. Waits only while the buffer is full.

        The value is stored before the run's next step, wait or end. Past 64 KiB for a value, or 16 MiB since the
        last restart, raises `InvalidRequest`. Outside steps, it also does `check`.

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
        timeout: Duration | None = None,
        undo: UndoFunction | None = None,
        undo_retry: Retry | None = None,
        uses: Mapping[str, int] | None = None,
        cancellable: bool = True,
        catch_up: bool | None = None,
        returns: Any = None,
    ) -> Any:
        """Calls `work(idempotency_key)`, unless its result is stored. Returns it as `returns`, or as `work` annotates.

        Raises `StepFailed` after `NonRetryable`, or after the last try of `retry`, whose default is `step_retry`.
        Without retries, other errors pass. They are stored if the processor goes on to another step or wait.
        After a cancel, it raises `Cancelled` and doesn't begin, unless it has `cancellable=False`.

        If the run ends without success, `undo(result)` or `undo(result, idempotency_key)` is called for each step that
        has succeeded, the last first. It may be `async`. It is tried as `undo_retry` says, or else as the step is, or
        else 14 times. It is called after the processor has ended, so it can't use what a `with` block there has opened.

        After `timeout`, a try of the step or of its undo fails with `TimeoutError`. A plain function then has a thread
        of its own, which goes on until it calls `check`. An `async` one is cancelled. If the function goes on, the next
        try and the run's end wait for it for up to 10 s, and the undo for up to an hour. That includes its calls of
        `asyncio.to_thread`. A try that takes longer is given up, and its outcome is unknown.

        With `uses`, each try first pays these costs to their budgets. A long wait for that takes no slot.

        With `catch_up=True`, it may also begin in a run that has already passed this place in the code, as after a
        deploy that has added it. Otherwise such a run waits for code that fits it. The task sets the default.
        """
        if self._before_step is not None and name not in self._journal.turns.stored:
            self._before_step(name)
        step = self._step(
            name,
            work,
            retry=retry,
            timeout=timeout,
            undo=undo,
            undo_retry=undo_retry,
            uses=uses,
            cancellable=cancellable,
            catch_up=catch_up,
            returns=returns,
        )
        return step.typed(self._execute(step))

    def _execute(self, step: _Step) -> Payload:
        journal = self._journal
        try:
            tried = self._on_loop(journal.begin(step.ask))
            while isinstance(tried, Try):
                tried = self._try(step, tried) or self._on_loop(journal.after(step.ask, tried))
        finally:
            if self.raw.get("isCancelled"):
                with contextlib.suppress(RuntimeError):  # A thread can outlive the loop.
                    self._lease.loop.call_soon_threadsafe(journal.turns.leave, step.ask)
        return Payload.of(tried, "value")

    def _try(self, step: _Step, tried: Try) -> Json | None:
        """Stores the outcome of one try, and returns it after a success. Raises an error that is not stored."""
        journal, work = self._journal, partial(step.work, tried.key)
        with journal.in_step(tried):
            try:
                with journal.spans.step(tried.name, tried.number):
                    limit = step.timeout
                    result = work() if limit is None else call_within(limit, work, partial(tried.time_out, limit))
                    self._check_return(tried)
            except Exception as error:
                tried.is_unknown |= self._was_interrupted(tried, error)
                if (fields := journal.failed(step.ask, tried, error, step.retry)) is None:
                    self._on_loop(journal.caught(step.ask, tried, error))
                    raise
            else:
                return self._on_loop(journal.succeeded(step.ask, tried, self._carried(step, result)))
            self._on_loop(journal.store(step.ask, tried, fields))
        return None

    def _undo_all(self) -> None:
        def work(undo: Undo, value: Payload, key: str) -> None:
            if inspect.isawaitable(pending := undo(value, key)):
                self._on_loop(_outcome_of(lambda: pending))

        for ask, undo, entry in self._on_loop(self._journal.undos()):
            value = self._on_loop(self._journal.value_of(entry))
            with contextlib.suppress(StepFailed):  # The server makes the run a dead letter.
                self._execute(_Step(ask, partial(work, undo, value), undo.retry, undo.timeout))

    def patched(self, name: str) -> bool:
        """Returns False if the run has passed this place under older code. The answer is stored."""
        return self._on_loop(self._journal.patched(name))

    def sleep(self, name: str, duration: Duration | datetime, *, catch_up: bool | None = None) -> None:
        """Sleeps for a duration or until a time, without a slot."""
        self._on_loop(self._journal.wait("sleep", name, _sleep(duration), catch_up=self._catches_up(catch_up)))

    @overload
    def wait_for(
        self,
        name: str,
        *,
        about: str | None = None,
        timeout: Duration | None = None,
        until: datetime | None = None,
        catch_up: bool | None = None,
        returns: Any = None,
    ) -> Any: ...
    @overload
    def wait_for(
        self,
        name: Sequence[str],
        *,
        about: str | None = None,
        timeout: Duration | None = None,
        until: datetime | None = None,
        catch_up: bool | None = None,
        returns: Any = None,
    ) -> Message: ...
    def wait_for(
        self,
        name: str | Sequence[str],
        *,
        about: str | None = None,
        timeout: Duration | None = None,
        until: datetime | None = None,
        catch_up: bool | None = None,
        returns: Any = None,
    ) -> Any:
        """Waits for the next signal with this name, without a slot. Returns its value, or raises `WaitTimeout`.

        With a list, it takes the oldest signal that has one of these names, and returns a `Message`. Later code
        may add names to a wait. With `until` instead of `timeout`, a wait still gets a signal that arrived before
        that time, even if the time has passed.

        With `about`, it takes only signals that were sent with the same. Without it, only those that have none.

        To reply to a single name, wait for a list with that name. Don't wait for a list inside a step.

        Raises `InvalidRequest` if the task's `signals` lack a name. A signal that no worker can decode or convert is
        set aside, and the wait goes on.
        """
        signals = self._signals_of(name)
        stored = self._on_loop(
            self._journal.receive(signals, _wait(about, timeout, until), catch_up=self._catches_up(catch_up))
        )
        try:
            value = self._received(signals, stored, returns)
        except InvalidRequest as refusal:
            self._on_loop(self._journal.refuse(stored, refusal))
            raise
        if isinstance(signals, str):
            return value
        return Message(stored["signal"], value, _time(stored["sent"]), partial(self._note, self._journal.reply, stored))

    def now(self) -> datetime:
        """Returns the server's time, or a test's. It is stored as a step, so each execution gets the same."""
        return _time(self._on_loop(self._journal.now(catch_up=self._processor.catch_up)))

    def set_status(self, status: object) -> None:
        """Sets the run's `status`, which clients read without a worker. Returns when it is on disk.

        It counts as a step. Above 64 KiB of JSON, it raises `InvalidRequest`. Don't call it inside a step.
        """
        self._note(self._journal.status, status)

    def call(
        self,
        name: str,
        processor: str | Processor[..., Any],
        arguments: Any = None,
        *,
        app: str | None = None,
        undo: UndoFunction | None = None,
        undo_retry: Retry | None = None,
        keep: bool = False,
        cancellable: bool = True,
        catch_up: bool | None = None,
        returns: Any = None,
        **options: Unpack[CallOptions],
    ) -> Any:
        """Submits a child once, and waits for it without a slot. Returns its result, or raises `StepFailed`.

        `undo`, `undo_retry`, `cancellable` and `catch_up` are as for `step`. A task's arguments are checked when the
        child is submitted, and not when the run resumes. Each call has a child of its own, so it must switch off a
        task's `idempotency_key`, and the `overlap` "skip", with None.

        A child that has succeeded keeps its work. So if it has steps with an `undo`, and this run undoes its own, the
        call needs an `undo`, or `keep=True` to leave that work in place. Otherwise the run gets `is_undo_incomplete`.
        """
        child = self._child(name, processor, arguments, app, options, keep=_checked_keep(name, keep, undo))
        declared = self._undo_of_call(name, processor, undo, undo_retry, returns)
        value = self._on_loop(
            self._journal.wait(
                "call", name, child, catch_up=self._catches_up(catch_up), cancellable=cancellable, undo=declared
            )
        )
        return self._conversion(name, returns, processor)(value)

    def _note(self, take: Callable[..., Awaitable[None]], *given: object) -> None:
        async def store() -> None:
            await take(*given)

        self._on_loop(store())

    def _on_loop[T](self, coroutine: Coroutine[Any, Any, T]) -> T:
        if (self._lease.batch or self._lease).is_abandoned:
            coroutine.close()
        else:
            calling_thread.set(None if is_unwinding() else threading.current_thread())
            try:
                return await_on(self._lease.loop, coroutine)
            except asyncio.CancelledError:
                pass
        if self._lease.stopping.is_set():
            self._journal.notice_stop()
        raise Interrupted(self._lease.why)


class AsyncContext(_BaseContext):
    """The context of an `async` function. Its methods are those of `Context`, and can be gathered or raced."""

    _before_step: Callable[[str], Awaitable[None]] | None = None

    async def emit(self, value: object, *, step: str | None = None) -> None:
        one = self._journal.emitted(value, step)
        if not self._journal.output.offer(one):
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
        timeout: Duration | None = None,
        undo: UndoFunction | None = None,
        undo_retry: Retry | None = None,
        uses: Mapping[str, int] | None = None,
        cancellable: bool = True,
        catch_up: bool | None = None,
        returns: Any = None,
    ) -> Any:
        if self._before_step is not None and name not in self._journal.turns.stored:
            await self._before_step(name)
        step = self._step(
            name,
            work,
            retry=retry,
            timeout=timeout,
            undo=undo,
            undo_retry=undo_retry,
            uses=uses,
            cancellable=cancellable,
            catch_up=catch_up,
            returns=returns,
        )
        executing = self._execute(step)
        value = await (executing if cancellable else self._journal.branches.despite_groups(executing))
        return step.typed(value)

    async def _execute(self, step: _Step) -> Payload:
        journal = self._journal
        try:
            claimed = await journal.claim_step(step.ask)
            return Payload.of(await journal.as_part(step.ask, self._tries(step, claimed), {}), "value")
        finally:
            journal.turns.leave(step.ask)

    async def _tries(self, step: _Step, claimed: Try) -> Json:
        journal = self._journal
        tried = await journal.after(step.ask, claimed)
        while isinstance(tried, Try):
            if (error := await self._try(step, tried)) is not None:
                await journal.caught(step.ask, tried, error)
                raise error
            tried = await journal.after(step.ask, tried)
        return tried

    async def _try(self, step: _Step, tried: Try) -> Exception | None:
        """Stores the outcome of one try, or returns the error that the processor gets itself."""
        journal, cancels, tried.task = self._journal, _cancel_requests(), asyncio.current_task()
        part = None if step.ask.is_nested else journal.parts.of_caller()
        with journal.turns.working(), journal.in_step(tried):
            try:
                with journal.spans.step(tried.name, tried.number), _cancellable(part):
                    work, limit = _outcome_of(step.work, tried.key), step.timeout
                    result = await (
                        work if limit is None else await_within(limit, work, partial(tried.time_out, limit))
                    )
                    self._check_return(tried)
            except Exception as error:
                tried.is_unknown |= self._was_interrupted(tried, error) or _cancel_requests() > cancels
                if (fields := journal.failed(step.ask, tried, error, step.retry)) is None:
                    return error
            else:
                fields = self._carried(step, result)
            await journal.store(step.ask, tried, fields)
        return None

    async def _undo_all(self, undos: list[tuple[Ask, Undo, str]]) -> None:
        async def work(undo: Undo, value: Payload, key: str) -> None:
            await _outcome_of(undo, value, key)

        for ask, undo, entry in undos:
            value = await self._journal.value_of(entry)
            with contextlib.suppress(StepFailed):  # The server makes the run a dead letter.
                await self._execute(_Step(ask, partial(work, undo, value), undo.retry, undo.timeout))

    async def patched(self, name: str) -> bool:
        return await self._journal.patched(name)

    async def sleep(self, name: str, duration: Duration | datetime, *, catch_up: bool | None = None) -> None:
        await self._journal.wait("sleep", name, _sleep(duration), catch_up=self._catches_up(catch_up))

    @overload
    async def wait_for(
        self,
        name: str,
        *,
        about: str | None = None,
        timeout: Duration | None = None,
        until: datetime | None = None,
        catch_up: bool | None = None,
        returns: Any = None,
    ) -> Any: ...
    @overload
    async def wait_for(
        self,
        name: Sequence[str],
        *,
        about: str | None = None,
        timeout: Duration | None = None,
        until: datetime | None = None,
        catch_up: bool | None = None,
        returns: Any = None,
    ) -> AsyncMessage: ...
    @watched
    async def wait_for(
        self,
        name: str | Sequence[str],
        *,
        about: str | None = None,
        timeout: Duration | None = None,
        until: datetime | None = None,
        catch_up: bool | None = None,
        returns: Any = None,
    ) -> Any:
        signals = self._signals_of(name)
        stored = await self._journal.receive(signals, _wait(about, timeout, until), catch_up=self._catches_up(catch_up))
        try:
            value = self._received(signals, stored, returns)
        except InvalidRequest as refusal:
            await self._journal.refuse(stored, refusal)
            raise
        if isinstance(signals, str):
            return value
        return AsyncMessage(stored["signal"], value, _time(stored["sent"]), partial(self._journal.reply, stored))

    async def now(self) -> datetime:
        return _time(await self._journal.now(catch_up=self._processor.catch_up))

    async def cancel(self, task: asyncio.Task[Any]) -> bool:
        """Stops the task's present step, call, sleep or wait, or else its next. Returns when the task has ended.

        Returns True if that part was stopped, and has raised `StepCancelled`. Returns False if it has ended by itself:
        await the task for its outcome. The answer is stored.

        A step's function is cancelled, and gets no further try. What it has emitted stays. A child is cancelled, and
        undoes its steps. A wait takes no signal.
        """
        self._journal.check_outside_steps("cancel")
        return await self._journal.parts.cancel(task)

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
        undo: UndoFunction | None = None,
        undo_retry: Retry | None = None,
        keep: bool = False,
        cancellable: bool = True,
        catch_up: bool | None = None,
        returns: Any = None,
        **options: Unpack[CallOptions],
    ) -> Any:
        child = self._child(name, processor, arguments, app, options, keep=_checked_keep(name, keep, undo))
        declared = self._undo_of_call(name, processor, undo, undo_retry, returns)
        calling = self._journal.wait(
            "call", name, child, catch_up=self._catches_up(catch_up), cancellable=cancellable, undo=declared
        )
        value = await (calling if cancellable else self._journal.branches.despite_groups(calling))
        return self._conversion(name, returns, processor)(value)


async def _outcome_of(work: Callable[..., object], *args: object) -> object:
    result = work(*args)
    return await result if inspect.isawaitable(result) else result


@contextlib.contextmanager
def _cancellable(part: OpenPart | None) -> Iterator[None]:
    """Surrounds a step's function. One that has got its cancel ends as cancelled, whatever it returns or raises."""
    if part is None:
        yield
        return
    part.has_tried = True
    try:
        with thread_calls(part.thread_calls):
            yield
    except Exception:
        if not part.is_interrupted:
            raise
    finally:
        part.has_tried = part.is_interrupted
    if part.is_interrupted:
        raise asyncio.CancelledError


def _cancel_requests() -> int:
    """How often the current task was cancelled. `Followed` doesn't notice this."""
    task: Any = asyncio.current_task()
    return asyncio.Task.cancelling(task)


def _checked_keep(name: str, keep: bool, undo: UndoFunction | None) -> bool:
    if not isinstance(keep, bool):
        raise InvalidRequest(f"keep of the call {name!r} is {keep!r}: give True or False")
    if keep and undo is not None:
        raise InvalidRequest(f"the call {name!r} has both undo and keep: leave one of them out")
    return keep


def _sleep(duration: Duration | datetime) -> Json:
    return fields_of({"until" if isinstance(duration, datetime) else "delay": duration})


def _wait(about: str | None, timeout: Duration | None, until: datetime | None) -> Json:
    if not isinstance(about, str | None):
        raise InvalidRequest(f"about is {about!r}: give a string, such as an id")
    return _limit(timeout, until) | ({} if about is None else {"about": about})


def _limit(timeout: Duration | None, until: datetime | None) -> Json:
    if until is None:
        return {} if timeout is None else fields_of({"timeout": timeout})
    if timeout is not None:
        raise InvalidRequest("wait_for has both timeout and until: leave one of them out")
    if not isinstance(until, datetime):
        raise InvalidRequest(f"until is {until!r}: give a datetime, or use timeout for a duration")
    return fields_of({"until": until})


def _time(text: str) -> datetime:
    time = time_of(text)
    assert time
    return time


def _call(
    processor: str | Processor[..., Any],
    arguments: Any,
    app: str | None,
    options: Mapping[str, Any],
    own_app: str,
) -> Json | Exception:
    """Returns a refusal instead of raising it, because a call that is stored must not depend on the check."""
    if isinstance(processor, Processor):
        try:
            merged = processor._run_options(arguments, options)
        except Exception as error:
            return error
        shared = {"idempotency_key": "an idempotency key"} if merged.get("idempotency_key") is not None else {}
        shared |= {"overlap": "the overlap 'skip'"} if merged.get("overlap") == "skip" else {}
        if shared:
            cause = f"{processor.name!r} has {' and '.join(shared.values())}, but each call has a child of its own"
            off = ", ".join(f"{name}=None" for name in shared)
            return InvalidRequest(f"{cause}: give the call {off}, or submit the task in a step")
        return _call(processor.name, merged.pop("arguments"), app or processor._app, merged, own_app)
    try:
        payload = pack(arguments, "arguments")
    except InvalidRequest as error:
        return error
    run = {"processor": processor, **payload.fields("arguments"), **run_fields_of(options, app or own_app)}
    return {"run": run if app is None else {**run, "app": app}}
