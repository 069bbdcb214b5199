"""The methods of a context that wait: steps, sleeps, waits, calls and output."""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine, Mapping, Sequence
from datetime import datetime
from functools import partial
from typing import Any, Unpack, overload

from .._branches import watched
from .._errors import InvalidRequest
from .._model import Duration
from .._processor import Processor
from .._retry import Retry
from .._times import time_of
from .._undo import UndoFunction
from .async_message import AsyncMessage
from .drivers import AsyncDriver
from .fields import CallOptions, checked_keep, sleep_fields, wait_fields


class AsyncContext(AsyncDriver):
    """What a processor gets as its first argument.

    Nothing can stop the thread of a plain function, so call `check` during long work there.

    In `async` code, the methods can be gathered or raced.
    """

    _before_step: Callable[[str], Awaitable[None]] | None = None
    """Called with the name of each step that is not stored yet, in the thread or task that calls the step."""

    async def emit(self, value: object, *, step: str | None = None) -> None:
        """Adds a value to the run's output, which `Client.watch` yields. Waits only while the buffer is full.

        The value is stored before the run's next step, wait or end. Past 64 KiB for a value, or 16 MiB since the
        last restart, raises `InvalidRequest`. Outside steps, it also does `check`.

        To emit for a step from another thread, a callback or a queue's consumer, give the step's name as `step`.
        """
        one = self._journal.emitted(value, step)
        if not self._journal.output.offer(one):
            await self._add_output(one)

    async def used(self, totals: Mapping[str, int], *, step: str | None = None) -> None:
        """Corrects the costs that were paid to rate budgets: `totals` is the real use. Returns when that is stored.

        Inside a step, it corrects the try's payment to each budget in the step's `uses`, and the attempt's payment to
        any other budget. In a batch, the processor's call counts as the try. Naming a budget that was not paid raises
        `InvalidRequest`.

        Give `step` as for `emit`.
        """
        await self._on_loop(self._correction(totals, step))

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
        """Calls `work(idempotency_key)` and stores the result, or returns the result that is already stored.

        The result is converted to the type `returns`, or else to the return type of `work`.

        Raises `StepFailed` after `NonRetryable`, or after the last try of `retry`, whose default is `step_retry`.
        Without retries, other errors propagate. They are stored if the processor goes on to another step or wait.
        After a cancel, it raises `Cancelled` and doesn't begin, unless it has `cancellable=False`.

        If the run ends without success, `undo(result)` or `undo(result, idempotency_key)` is called for each step that
        has succeeded, the last first. An undo may be `async`. Its retries follow `undo_retry`, or else those of the
        step. With neither, it gets 14 tries. It is called after the processor has ended, so it can't use what a `with`
        block there has opened.

        After `timeout`, a try of the step or of its undo fails with `TimeoutError`. An `async` function is
        cancelled. A plain one has a thread of its own, and keeps running until it calls `check`. While the function or
        one of its `asyncio.to_thread` calls still runs, the next try and the run's end wait for up to 10 s, and the
        undo for up to an hour. A try that takes longer is given up, and its outcome is unknown.

        With `uses`, each try first pays these costs to their budgets. A long wait for that takes no slot.

        With `catch_up=True`, the step also begins in a run that has already passed this place in the code, as after a
        deploy that adds it. Otherwise such a run waits for code that fits it. The task sets the default.
        """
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
        outcome = self._execute(step)
        if not cancellable:  # async only
            outcome = self._journal.branches.despite_groups(outcome)
        return step.typed(await outcome)

    async def patched(self, name: str) -> bool:
        """Returns False if the run has passed this place under older code. The answer is stored."""
        return await self._on_loop(self._journal.patched(name))

    @watched  # async only
    async def sleep(
        self, name: str, duration: Duration | datetime, *, cancellable: bool = True, catch_up: bool | None = None
    ) -> None:
        """Sleeps for a duration or until a time, without a slot.

        With `cancellable=False`, it also begins and goes on after a cancel, and the run's end waits for it. Use that
        where you undo work in an `except`, as for the pause before a refund.
        """
        sleeping = self._journal.wait(
            "sleep", name, sleep_fields(duration), catch_up=self._catches_up(catch_up), cancellable=cancellable
        )
        if not cancellable:  # async only
            sleeping = self._journal.branches.despite_groups(sleeping)
        await self._on_loop(sleeping)

    @overload
    async def wait_for(
        self,
        name: str,
        *,
        about: str | None = None,
        timeout: Duration | None = None,
        until: datetime | None = None,
        cancellable: bool = True,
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
        cancellable: bool = True,
        catch_up: bool | None = None,
        returns: Any = None,
    ) -> AsyncMessage: ...
    @watched  # async only
    async def wait_for(
        self,
        name: str | Sequence[str],
        *,
        about: str | None = None,
        timeout: Duration | None = None,
        until: datetime | None = None,
        cancellable: bool = True,
        catch_up: bool | None = None,
        returns: Any = None,
    ) -> Any:
        """Waits for the next signal with this name, without a slot. Returns its value, or raises `WaitTimeout`.

        With a list, it takes the oldest signal that has one of these names, and returns the `AsyncMessage`. Later
        code may add names to a wait. With `until` instead of `timeout`, a wait still gets a signal that arrived before
        that time, even if the time has passed.

        It takes only signals that were sent with the same `about`, or with none if `about` is left out.
        `cancellable` is as for `sleep`.

        To reply to a single name, wait for a list with that name. Don't wait for a list inside a step.

        Raises `InvalidRequest` if the task's `signals` lack a name. A signal that no worker can decode or convert is
        set aside, and the wait goes on.
        """
        signals = self._signals_of(name)
        fields = wait_fields(about, timeout, until)
        receiving = self._journal.receive(signals, fields, cancellable=cancellable, catch_up=self._catches_up(catch_up))
        if not cancellable:  # async only
            receiving = self._journal.branches.despite_groups(receiving)
        stored = await self._on_loop(receiving)
        try:
            value = self._received(signals, stored, returns)
        except InvalidRequest as refusal:
            await self._on_loop(self._journal.refuse(stored, refusal))
            raise
        if isinstance(signals, str):
            return value
        reply = partial(self._note, self._journal.reply, stored)
        return AsyncMessage(stored["signal"], value, _time(stored["sent"]), reply)

    async def now(self) -> datetime:
        """Returns the server's time, or a test's. It is stored as a step, so each execution gets the same."""
        return _time(await self._on_loop(self._journal.now()))

    async def cancel(self, task: asyncio.Task[Any]) -> bool:  # async only
        """Stops the task's present step, call, sleep or wait, or else its next. Returns when the task has ended.

        Returns True if it was stopped, in which case it has raised `StepCancelled`. Returns False if it ended by
        itself: await the task for its outcome. The answer is stored.

        A step's function is cancelled, and gets no further try. What it has emitted stays. A child is cancelled, and
        undoes its steps. A wait takes no signal.
        """
        self._journal.check_outside_steps("cancel")
        return await self._journal.parts.cancel(task)

    def set_status(self, status: object) -> Coroutine[Any, Any, None]:
        """Sets the run's `status`, which clients read without a worker. Returns when it is on disk.

        It counts as a step. Above 64 KiB of JSON, it raises `InvalidRequest`. Don't call it inside a step.

        In `async` code, the status is stored even if this is not awaited.
        """
        return self._note(self._journal.status, status)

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
        """Submits a child once, and waits for it without a slot. Returns its result, or raises `StepFailed`.

        `undo`, `undo_retry`, `cancellable` and `catch_up` are as for `step`. A task's arguments are checked when the
        child is submitted, and not when the run resumes. Each call has a child of its own. So if the task has an
        `idempotency_key`, a `debounce` or `overlap="skip"`, pass None for that option.

        A child that has succeeded keeps its work. So if it has steps with an `undo`, and this run undoes its own, the
        call needs an `undo`, or `keep=True` to leave that work in place. Otherwise the run gets `is_undo_incomplete`.
        """
        child = self._child(name, processor, arguments, app, options, keep=checked_keep(name, keep, undo))
        declared = self._undo_of_call(name, processor, undo, undo_retry, returns)
        calling = self._journal.wait(
            "call", name, child, catch_up=self._catches_up(catch_up), cancellable=cancellable, undo=declared
        )
        if not cancellable:  # async only
            calling = self._journal.branches.despite_groups(calling)
        value = await self._on_loop(calling)
        return self._conversion(name, returns, processor)(value)


def _time(text: str) -> datetime:
    time = time_of(text)
    assert time
    return time
