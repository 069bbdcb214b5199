"""The base classes of `Context` and `AsyncContext`, with all that differs between a thread and the event loop."""

import asyncio
import contextlib
import inspect
import threading
from collections.abc import Awaitable, Callable, Coroutine, Generator
from functools import cached_property, partial
from typing import Any

from .._errors import Interrupted, StepFailed, stored_step_of
from .._journal import Try
from .._managers import context_manager
from .._model import Json
from .._output import Emitted
from .._parts import OpenPart
from .._payloads import Payload
from .._stopping import Stopping
from .._suspension import calling_thread, is_unwinding
from .._threads import await_on
from .._time_limits import await_within, call_within, thread_calls
from .._turns import Ask
from .._undo import Undo
from .base import BaseContext, Step


class Driver(BaseContext):
    """Executes steps on the caller's thread, which blocks while the event loop does the journal's work."""

    @cached_property
    def stopping(self) -> threading.Event:
        """Set once this run must stop. `stopping.wait(5)` is a pause that ends early.

        Once `is_set` or `wait` has returned True, returning from the processor or from a step's function counts as
        raising `Interrupted`. A thread of your own counts as a part of the steps that are executing, unless it has
        called `step` itself.
        """
        return Stopping(self._lease, self._journal.found_stop)

    def _on_loop[T](self, coroutine: Coroutine[Any, Any, T]) -> T:
        """Runs the coroutine on the event loop, and blocks until it ends. Raises `Interrupted` if it can't end."""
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

    def _note(self, take: Callable[..., Awaitable[None]], *given: object) -> None:
        """Stores a status or a reply. `take` itself must be called on the event loop."""

        async def store() -> None:
            await take(*given)

        self._on_loop(store())

    def _add_output(self, one: Emitted) -> None:
        self._on_loop(self._journal.output.add(one))

    def _execute(self, step: Step) -> Payload:
        journal = self._journal
        try:
            tried = self._on_loop(journal.begin(step.ask))
            while isinstance(tried, Try):
                tried = self._try(step, tried) or self._on_loop(journal.after(step.ask, tried))
        except RuntimeError as error:  # The journal's coroutine can't raise a stored `StopIteration` itself.
            if isinstance(error.__cause__, StopIteration) and stored_step_of(error.__cause__) == step.ask.entry:
                raise error.__cause__ from error.__cause__.__cause__
            raise
        finally:
            if self.raw.get("isCancelled"):
                with contextlib.suppress(RuntimeError):  # A thread can outlive the loop.
                    self._lease.loop.call_soon_threadsafe(journal.turns.leave, step.ask)
        return Payload.of(tried, "value")

    def _try(self, step: Step, tried: Try) -> Json | None:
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
                self._execute(Step(ask, partial(work, undo, value), undo.retry, undo.timeout))


class AsyncDriver(BaseContext):
    """Executes steps in the caller's task, which is already on the event loop."""

    @staticmethod
    def _on_loop[T](coroutine: Coroutine[Any, Any, T]) -> Coroutine[Any, Any, T]:
        """Marks the places where `Driver` has to change threads."""
        return coroutine

    @staticmethod
    def _note(take: Callable[..., Coroutine[Any, Any, None]], *given: object) -> Coroutine[Any, Any, None]:
        """Calls `take` at once, so the status or reply is stored even if the result is not awaited."""
        return take(*given)

    async def _add_output(self, one: Emitted) -> None:
        with contextlib.nullcontext() if one.step else self._journal.turns.paused():
            await self._journal.output.add(one)

    async def _execute(self, step: Step) -> Payload:
        journal = self._journal
        try:
            claimed = await journal.claim_step(step.ask)
            return Payload.of(await journal.as_part(step.ask, self._tries(step, claimed), {}), "value")
        finally:
            journal.turns.leave(step.ask)

    async def _tries(self, step: Step, claimed: Try) -> Json:
        journal = self._journal
        tried = await journal.after(step.ask, claimed)
        while isinstance(tried, Try):
            if (error := await self._try(step, tried)) is not None:
                await journal.caught(step.ask, tried, error)
                raise error
            tried = await journal.after(step.ask, tried)
        return tried

    async def _try(self, step: Step, tried: Try) -> Exception | None:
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
                await self._execute(Step(ask, partial(work, undo, value), undo.retry, undo.timeout))


async def _outcome_of(work: Callable[..., object], *args: object) -> object:
    result = work(*args)
    return await result if inspect.isawaitable(result) else result


@context_manager
def _cancellable(part: OpenPart | None) -> Generator[None]:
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
