"""What a processor gets as its first argument."""

from __future__ import annotations

import asyncio
import concurrent.futures
import inspect
import logging
import threading
from collections.abc import Callable, Coroutine
from datetime import datetime
from functools import cached_property
from typing import TYPE_CHECKING, Any, TypeVar

from ._errors import Interrupted
from ._journal import Journal, value_of
from ._lease import Lease, RunLogger
from ._model import Duration, Json, RunOptions, fields_of, time_of

if TYPE_CHECKING:
    from typing_extensions import Unpack

T = TypeVar("T")


class _BaseContext:
    def __init__(self, lease: Lease, journal: Journal) -> None:
        self._lease, self._journal = lease, journal
        self.raw: Json = lease.run
        """All fields of the run, such as `part`, `parts` and `after`."""
        self.run_id: str = self.raw["id"]
        self.job: str | None = self.raw["job"]
        self.attempt: int = self.raw["attempt"]
        """Counted from 1."""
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
        """Raises `Interrupted` if the run was cancelled or has timed out, or if the worker has given it up."""
        self._lease.check()


class Context(_BaseContext):
    """The context of a plain function. Nothing can stop its thread, so call `check` during long work."""

    @property
    def stopping(self) -> threading.Event:
        """Set once `check` would raise. `stopping.wait(5)` is a pause that ends early."""
        return self._lease.stopping

    def step(self, name: str, work: Callable[[str], object], *, cancellable: bool = True) -> Any:
        """Calls `work(idempotency_key)`, unless its result is stored. Returns the result as it comes back from JSON.

        `NonRetryable` is stored too, and becomes `StepFailed`. Other errors pass, and the step runs again in the next
        execution. Give a step that undoes work `cancellable=False`, so that `Cancelled` is not raised in its place.
        """
        stored = self._on_loop(self._journal.begin("step", name, cancellable=cancellable))
        if stored is None:
            try:
                fields = {"result": work(self._journal.key_of(name))}
            except Exception as error:
                fields = self._journal.fail(name, error)
            stored = self._on_loop(self._journal.store("step", name, fields))
        return value_of(stored)

    def sleep(self, name: str, duration: Duration | datetime) -> None:
        """Sleeps for a duration or until a time, without a slot."""
        self._on_loop(self._journal.wait("sleep", name, _sleep(duration), parks=False))

    def wait_for(self, name: str, *, timeout: Duration | None = None) -> Any:
        """Waits for the signal with this name, without a slot. Returns its value, or raises `WaitTimeout`."""
        return self._on_loop(self._journal.wait("waitFor", name, _wait(timeout), parks=False))

    def call(
        self, name: str, processor: str, arguments: Any = None, *, app: str | None = None, **options: Unpack[RunOptions]
    ) -> Any:
        """Submits a child once, and waits for it without a slot. Returns its result, or raises `StepFailed`."""
        return self._on_loop(self._journal.wait("call", name, _call(processor, arguments, app, options), parks=False))

    def _on_loop(self, coroutine: Coroutine[Any, Any, T]) -> T:
        if not self._lease.is_abandoned:
            try:
                return asyncio.run_coroutine_threadsafe(coroutine, self._lease.loop).result()
            except concurrent.futures.CancelledError:
                raise Interrupted(self._lease.why) from None
        coroutine.close()
        raise Interrupted(self._lease.why)


class AsyncContext(_BaseContext):
    """The context of an `async` function. Its methods are those of `Context`, and work with `asyncio.gather`."""

    async def step(self, name: str, work: Callable[[str], object], *, cancellable: bool = True) -> Any:
        stored = await self._journal.begin("step", name, cancellable=cancellable)
        if stored is None:
            with self._journal.working():
                try:
                    result = work(self._journal.key_of(name))
                    fields = {"result": await result if inspect.isawaitable(result) else result}
                except Exception as error:
                    fields = self._journal.fail(name, error)
                stored = await self._journal.store("step", name, fields)
        return value_of(stored)

    async def sleep(self, name: str, duration: Duration | datetime) -> None:
        await self._journal.wait("sleep", name, _sleep(duration), parks=True)

    async def wait_for(self, name: str, *, timeout: Duration | None = None) -> Any:
        return await self._journal.wait("waitFor", name, _wait(timeout), parks=True)

    async def call(
        self, name: str, processor: str, arguments: Any = None, *, app: str | None = None, **options: Unpack[RunOptions]
    ) -> Any:
        return await self._journal.wait("call", name, _call(processor, arguments, app, options), parks=True)


def _sleep(duration: Duration | datetime) -> Json:
    return fields_of({"until" if isinstance(duration, datetime) else "delay": duration})


def _wait(timeout: Duration | None) -> Json:
    return {} if timeout is None else fields_of({"timeout": timeout})


def _call(processor: str, arguments: Any, app: str | None, options: RunOptions) -> Json:
    run = {"processor": processor, "arguments": arguments, **fields_of(options)}
    return {"run": run if app is None else {**run, "app": app}}
