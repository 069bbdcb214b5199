"""The steps of one execution. Runs on the event loop."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import uuid
from collections.abc import Iterator
from typing import Any

from ._errors import (
    Cancelled,
    Interrupted,
    InvalidRequest,
    NonRetryable,
    NotFound,
    OutcomeUnknown,
    StepFailed,
    Unavailable,
    WaitTimeout,
    cause_of,
)
from ._lease import Lease, logger
from ._model import Json

_OPERATIONS = {"step": "steps", "sleep": "sleeps", "waitFor": "waits", "call": "calls"}


class Journal:
    def __init__(self, lease: Lease) -> None:
        self.is_suspended = False
        self._lease = lease
        steps = lease.run["steps"]
        self._stored: dict[str, Json] = {each["name"]: each for each in steps}
        self._used: set[str] = set()
        self._owes_cancel: bool = lease.run["isCancelled"]
        earlier = itertools.takewhile(lambda each: each["state"] != "cancelled", steps)
        self._before_cancel = {each["name"] for each in earlier}
        self._busy = 0
        self._idle = asyncio.Event()
        self._idle.set()
        self._parked: set[asyncio.Future[None]] = set()
        self._watcher: asyncio.Task[None] | None = None
        self._has_ended = False

    def key_of(self, name: str) -> str:
        return str(uuid.uuid5(uuid.UUID(self._lease.run["idempotencyBase"]), name))

    async def begin(self, kind: str, name: str, *, cancellable: bool = True) -> Json | None:
        """Claims a name. Returns what an earlier execution has stored for it."""
        self._lease.check()
        if self._has_ended:
            raise Interrupted(f"{name!r} began after the processor had ended: await each step")
        if problem := self._lease.run.get("stepsError"):
            raise Unavailable(problem)
        if name in self._used:
            raise InvalidRequest(f"the name {name!r} is used twice in this run: in a loop, put the item's id into it")
        stored = self._stored.get(name)
        if stored is None or not stored.get("isSeen") or (kind == "step" and stored["state"] == "waiting"):
            self._lease.is_repeating = False
        # Each execution gets the cancel at the same place: the first operation that had not ended before it.
        if self._owes_cancel and cancellable and name not in self._before_cancel:
            self._owes_cancel = False
            raise Cancelled("the run was cancelled")
        if stored is not None and stored["kind"] != kind:
            raise InvalidRequest(f"the name {name!r} is stored as a {stored['kind']}, not a {kind}: choose another")
        self._used.add(name)
        # A step is waiting if a Node.js worker has stored a failed try.
        return None if stored is None or (kind == "step" and stored["state"] == "waiting") else stored

    def fail(self, name: str, error: Exception) -> Json:
        """Returns what to store for `NonRetryable`. Raises other errors, and lets the processor try the step again."""
        if isinstance(cause := cause_of(error), NonRetryable):
            return {"error": str(cause)}
        self._used.discard(name)
        raise error

    async def store(self, kind: str, name: str, fields: Json) -> Json:
        # Finished work is stored even if the run is being stopped, so that it is not repeated and can be undone.
        request = asyncio.create_task(self._lease.post(_OPERATIONS[kind], {"name": name, **fields}))
        self._add_busy(1)
        request.add_done_callback(lambda _: self._add_busy(-1))
        try:
            stored: Json = await asyncio.shield(request)
        except (NotFound, OutcomeUnknown, Unavailable) as error:
            if not self._lease.stopping.is_set():
                logger.warning("run %s is given up, and will be executed again: %s", self._lease.run["id"], error)
                self._lease.abandon(str(error))
            raise Interrupted(str(error)) from None
        return stored

    async def wait(self, kind: str, name: str, fields: Json, *, parks: bool) -> Any:
        """Opens a sleep, a wait or a call. With `parks`, other tasks of the processor get time to open theirs."""
        stored = await self.begin(kind, name) or await self.store(kind, name, fields)
        if stored["state"] != "waiting":
            return value_of(stored)
        if not parks:
            self._suspend()
        self._lease.check()
        never = self._lease.loop.create_future()
        self._parked.add(never)
        self._watch()
        try:
            await never
        finally:
            self._parked.discard(never)

    @contextlib.contextmanager
    def working(self) -> Iterator[None]:
        """Keeps the run from being suspended or reported."""
        self._add_busy(1)
        try:
            yield
        finally:
            self._add_busy(-1)

    async def close(self) -> None:
        """Waits for the steps that other tasks of the processor have begun."""
        self._has_ended = True
        await self._idle.wait()
        self._watch()
        for never in self._parked:
            never.cancel()

    def _add_busy(self, change: int) -> None:
        self._busy += change
        if self._busy:
            self._idle.clear()
        else:
            self._idle.set()
        self._watch()

    def _watch(self) -> None:
        if self._watcher is not None:
            self._watcher.cancel()
        if self._parked and not self._busy and not self._has_ended:
            self._watcher = asyncio.create_task(self._suspend_when_quiet())

    async def _suspend_when_quiet(self) -> None:
        # Count turns of the loop as well as time: on a busy loop, nested tasks need several turns to reach a step.
        for _ in range(20):
            await asyncio.sleep(0.001)
        if self._parked:
            self._suspend()

    def _suspend(self) -> None:
        if not self._lease.stopping.is_set():
            self.is_suspended = True
            self._lease.stop("the run waits, and will be executed again")


def value_of(stored: Json) -> Any:
    match stored["state"]:
        case "failed":
            raise StepFailed(stored["name"], stored["error"], stored.get("child"))
        case "timed-out":
            raise WaitTimeout(f"the signal {stored['name']!r} has not come in time")
        case "cancelled":
            raise Cancelled("the run was cancelled")
    return stored["value"]
