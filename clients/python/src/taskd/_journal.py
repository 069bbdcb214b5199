"""The steps of one execution. Runs on the event loop.

The error of a step without retries is first only *caught*: the processor gets it, and the next attempt would try the
step again. It is stored as soon as the processor goes on to anything new, so each execution takes the same branch.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import sys
import threading
import uuid
from collections.abc import Iterator
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Any, NoReturn

from ._error_fields import error_fields, error_from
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
    mark_stored,
    throttled_in,
)
from ._lease import Lease, logger
from ._model import Json
from ._output import Emitted, Output
from ._retry import Retry, next_delay_ms
from ._throttle import Throttle
from ._tracing import spans_of

_OPERATIONS = {"sleep": "sleeps", "waitFor": "waits", "call": "calls"}
_NAME_LENGTH_MAX = 256
_QUIET_TURNS = 20
_THROTTLED: Json = {"state": "waiting", "isDue": False}
"""A throttled try is not stored. Its step waits for the rest of the execution."""

_in_step_of: ContextVar[Journal | None] = ContextVar("taskd step", default=None)
_current_try: ContextVar[Try] = ContextVar("taskd try")
_in_processor_of: ContextVar[Journal | None] = ContextVar("taskd processor", default=None)
"""Tasks inherit these variables. Most threads don't, and neither do the coroutines and callbacks that they schedule."""


def calling_run_id() -> str | None:
    """Returns the id of the run whose processor or step executes the current code."""
    journal = _in_step_of.get() or _in_processor_of.get()
    return journal.run_id if journal else None


@dataclass(frozen=True)
class Try:
    """A step whose function may be called now."""

    name: str
    entry: str
    """Its name in the journal: `charge #2` if the processor has caught the error of `charge`, and begins it again."""
    key: str
    number: int


class Journal:
    def __init__(self, lease: Lease) -> None:
        self.run_id: str = lease.run["id"]
        self.is_suspended = False
        self.throttle: Throttle | None = None
        """Of the throttles that steps have raised, the one that lasts longest."""
        self.spans = spans_of(lease.run)
        self.output = Output(lease)
        self._tries: list[Try] = []
        """Those that are executing."""
        self._latest_tries: dict[str, Try] = {}
        self._step_threads: set[int] = set()
        """The threads without the processor's variables that have executed a step."""
        self._lease = lease
        steps = lease.run.get("steps", ())
        self._stored: dict[str, Json] = {each["name"]: each for each in steps}
        self._stored |= {entry_name(each["signal"], each["number"]): each for each in steps if "signal" in each}
        self._used: set[str] = set()
        self._numbers: dict[tuple[str, str], int] = {}
        self._caught: list[tuple[str, Exception]] = []
        self._committing = asyncio.Lock()
        self._owes_cancel: bool = lease.run.get("isCancelled", False)
        earlier = itertools.takewhile(lambda each: each["state"] != "cancelled", steps)
        self._before_cancel = {each["name"] for each in earlier}
        self._busy = 0
        self._idle = asyncio.Event()
        self._idle.set()
        self._parked: set[asyncio.Future[None]] = set()
        self._watcher: asyncio.Task[None] | None = None
        self._has_ended = False
        self._is_replaying = bool(steps)
        self._replay: asyncio.Task[None] | None = None

    async def begin(self, name: str, *, cancellable: bool, parks: bool) -> Try | Json:
        """Returns the step's stored result, raises its stored error, or returns its next try."""
        self._check(name)
        key = str(uuid.uuid5(uuid.UUID(self._lease.run["idempotencyBase"]), name))
        while True:
            entry, stored = self._claim("step", name, cancellable)
            key = stored.get("idempotencyKey", key) if entry == name else key
            # The server ends all waits at a cancel, but a step that undoes work must get its next try.
            if cancellable or stored.get("state") != "cancelled":
                break
            self._free("step", name)
        await self._let_others_repeat(stored, parks)
        if stored.get("errorFields", {}).get("python", {}).get("isCaught"):
            self._free("step", name)
            raise mark_stored(error_from(stored["errorFields"]), entry)
        return await self.after(Try(name, entry, key, 0), stored, parks=parks)

    def failed(self, tried: Try, error: Exception, retry: Retry | None) -> Json | Throttle | None:
        """Returns what to store, or None if the processor gets the error itself. Runs on the step's thread."""
        cause = cause_of(error)
        if isinstance(cause, NonRetryable):
            return {**_failure(cause), "error": str(cause)}
        if throttled := throttled_in(cause):
            throttle = Throttle(throttled)
            self.throttle = max(self.throttle or throttle, throttle, key=lambda each: each.end)
            return throttle
        if retry is None or isinstance(cause, Cancelled) or self._lease.stopping.is_set():
            self._free("step", tried.name)
            if not isinstance(cause, Cancelled):
                self._caught.append((tried.entry, error))
            return None
        text = "run %s: try %d of the step %r has failed"
        logger.warning(text, self._lease.run["id"], tried.number, tried.name, exc_info=error)
        delay_ms = next_delay_ms(retry, tried.number, error)
        return _failure(error) | ({} if delay_ms is None else {"retryAfterMs": delay_ms})

    async def store(self, tried: Try, fields: Json | Throttle) -> Json:
        if not isinstance(fields, Throttle):
            return await self._post("steps", {"name": tried.entry, **fields})
        await asyncio.shield(fields.send(self._lease))
        return _THROTTLED

    async def after(self, last: Try, stored: Json, *, parks: bool) -> Try | Json:
        """Like `begin`, after a try was stored."""
        if stored and stored["state"] != "waiting":
            return self._handed(stored)
        if stored and not stored["isDue"]:
            await self._park(parks)
        await self._announce(last.entry, parks)
        return Try(last.name, last.entry, last.key, stored.get("tries", 0) + 1)

    async def wait(self, kind: str, name: str, fields: Json, *, parks: bool) -> Any:
        """Opens a sleep, a wait or a call. With `parks`, other tasks of the processor get time to open theirs."""
        _, stored = self._claim(kind, name, True)
        await self._let_others_repeat(stored, parks)
        if not stored:
            await (self._announce(name, parks) if kind == "call" else self._commit())
            number = {"number": self._numbers.get((kind, name), 1)} if kind == "waitFor" else {}
            with self.spans.call(name, fields["run"]) if kind == "call" else contextlib.nullcontext():
                stored = await self._post(_OPERATIONS[kind], {"name": name, **fields, **number})
            self.spans.waited(stored)
        if stored["state"] == "waiting":
            await self._park(parks)
        if kind == "waitFor":
            self._free(kind, name)
        return self._handed(stored)["value"]

    async def patched(self, name: str) -> bool:
        self._check(name)
        entry = f"taskd.patched {name}"
        if entry not in self._stored:
            await self._commit()
            reached = [each["name"] for key, each in self._stored.items() if key in self._used and "name" in each]
            answer = await self._post("patches", {"name": name, "reached": reached})
            self._stored[entry] = {"kind": "patch", "value": answer["patched"]}
        self._used.add(entry)
        return bool(self._stored[entry]["value"])

    def emitted(self, value: object, name: str | None) -> Emitted:
        """Prepares a value for `output`, on the caller's thread. `name` is the step that the caller has given."""
        step = self._try_of_caller() if name is None else self._latest_tries.get(name)
        if step is None and name is not None:
            self._lease.check()
            raise InvalidRequest(f"emit names the step {name!r}, which has not begun: name the step that is executing")
        if self._lease.is_abandoned or (step is None and not self._may_emit_after_suspension()):
            self._lease.check()
        return self.output.prepared(value, step.name if step else None, is_beside_step=bool(self._tries))

    def _try_of_caller(self) -> Try | None:
        """Returns None if the caller is outside steps, or may be. `Output.is_new` then prevents a loss."""
        if _in_step_of.get() is self:
            return _current_try.get()
        # Unless threads execute steps of their own, a thread works for the step that the processor waits for.
        tries = self._tries.copy()
        is_helper = _in_processor_of.get() is not self and not self._step_threads
        return tries[0] if is_helper and len(tries) == 1 else None

    def _may_emit_after_suspension(self) -> bool:
        """A thread whose step ends after the suspension goes on to its next one, as a task would.

        The next execution counts that step as seen, so it would take the values that follow it for repeats.
        """
        is_unwinding = isinstance(sys.exc_info()[1], Interrupted)
        return self.is_suspended and threading.get_ident() in self._step_threads and not is_unwinding

    @contextlib.contextmanager
    def in_processor(self) -> Iterator[None]:
        """Surrounds the call of the processor, or the start of its task or thread."""
        token = _in_processor_of.set(self)
        try:
            yield
        finally:
            _in_processor_of.reset(token)

    @contextlib.contextmanager
    def in_step(self, tried: Try) -> Iterator[None]:
        """Surrounds a try and its storing, on the step's thread."""
        if _in_processor_of.get() is not self:
            self._step_threads.add(threading.get_ident())
        token, try_token = _in_step_of.set(self), _current_try.set(tried)
        self._latest_tries[tried.name] = tried
        self.output.is_new = True
        self._tries.append(tried)
        self._lease.count_steps(1)
        try:
            yield
        finally:
            self._lease.count_steps(-1)
            self._tries.remove(tried)
            _current_try.reset(try_token)
            _in_step_of.reset(token)

    @contextlib.contextmanager
    def working(self) -> Iterator[None]:
        """Keeps the run from being suspended or reported."""
        self._add_busy(1)
        try:
            yield
        finally:
            self._add_busy(-1)

    @property
    def is_busy(self) -> bool:
        """True if `close` would have to wait."""
        return self._busy > 0 or self.output.has_unstored

    async def close(self) -> None:
        """Waits for the steps that other tasks of the processor have begun, and stores the rest of the output."""
        self._has_ended = True
        await self._idle.wait()
        self._watch()
        for never in self._parked:
            never.cancel()
        await self.output.close()

    def _check(self, name: str) -> None:
        if _in_step_of.get() is not self or self._lease.is_abandoned:
            self._lease.check()
        if self._lease.batch is not None:
            raise InvalidRequest(f"a batch has no steps or waits, such as {name!r}: use a processor without batch")
        if self._has_ended:
            raise Interrupted(f"{name!r} began after the processor had ended: await each step")
        if problem := self._lease.run.get("stepsError"):
            raise Unavailable(problem)

    def _claim(self, kind: str, name: str, cancellable: bool) -> tuple[str, Json]:
        """Returns the name of the entry, and what an earlier execution has stored there, which may be empty."""
        self._check(name)
        entry = entry_name(name, self._numbers.get((kind, name), 1))
        if entry in self._used:
            raise InvalidRequest(f"the name {name!r} is used twice in this run: in a loop, put the item's id into it")
        stored = self._stored.get(entry, {})
        if not stored.get("isSeen") or stored.get("isDue"):
            self._lease.is_repeating = False
        # Each execution gets the cancel at the same place: the first operation that had not ended before it.
        if self._owes_cancel and cancellable and stored.get("name") not in self._before_cancel:
            self._owes_cancel = False
            raise Cancelled("the run was cancelled")
        if stored and stored["kind"] != kind:
            raise InvalidRequest(f"the name {name!r} is stored as a {stored['kind']}, not a {kind}: choose another")
        self._used.add(entry)
        return entry, stored

    async def _let_others_repeat(self, stored: Json, parks: bool) -> None:
        """Before anything new, lets other tasks or threads emit their values again, which are known by position."""
        is_thread = _in_processor_of.get() is not self
        if (parks or is_thread) and self._is_replaying and (not stored.get("isSeen") or stored.get("isDue")):
            self._replay = self._replay or asyncio.create_task(self._await_replay(0.001 if is_thread else 0))
            with self.working():
                await asyncio.shield(self._replay)

    async def _await_replay(self, turn_seconds: float) -> None:
        for _ in range(_QUIET_TURNS):
            await asyncio.sleep(turn_seconds)
            await self.output.store_all()
        self._is_replaying = False

    def _handed(self, stored: Json) -> Json:
        self.output.is_new |= not stored.get("isSeen")
        return _succeeded(stored)

    def _free(self, kind: str, name: str) -> None:
        """Lets the processor use a name again, for a new entry."""
        self._numbers[kind, name] = self._numbers.get((kind, name), 1) + 1

    async def _announce(self, entry: str, parks: bool) -> None:
        with self.working():
            await self._commit()
            # A nested step is a part of the outer one, which could not end without it.
            if _in_step_of.get() is self:
                return
            if self.throttle is None and (await self._post("starts", {"name": entry}))["mayBegin"]:
                return
        await self._park(parks)

    async def _commit(self) -> None:
        """Stores the caught errors."""
        async with self._committing:
            while self._caught:
                entry, error = self._caught.pop(0)
                fields = _failure(error)
                if isinstance(error_from(fields["errorFields"]), type(error)):
                    fields["errorFields"]["python"]["isCaught"] = True
                    await self._post("steps", {"name": entry, **fields})
                    mark_stored(error, entry)
                else:  # The processor's `except` would miss the copy.
                    text = "run %s: a %s can't be copied, so the step %r will run again: give it retry=taskd.Retry(1)"
                    logger.warning(text, self._lease.run["id"], type(error).__name__, entry)

    async def _post(self, operation: str, body: Json) -> Json:
        # Finished work is stored even if the run is being stopped, so that it is not repeated and can be undone.
        request = asyncio.create_task(self._post_after_output(operation, body | self.spans.fields(operation)))
        self._add_busy(1)
        request.add_done_callback(lambda _: self._add_busy(-1))
        try:
            stored: Json = await asyncio.shield(request)
        except (NotFound, OutcomeUnknown, Unavailable) as error:
            if not self._lease.stopping.is_set():
                self._lease.give_up(error)
            raise Interrupted(str(error)) from None
        return stored

    async def _post_after_output(self, operation: str, body: Json) -> Any:
        if operation != "starts":
            await self.output.flush()
        return await self._lease.post(operation, body)

    async def _park(self, parks: bool) -> NoReturn:
        await self._commit()
        if not parks or _in_step_of.get() is self:
            self._suspend()
        self._lease.check()
        never = self._lease.loop.create_future()
        self._parked.add(never)
        self._watch()
        try:
            await never
        finally:
            self._parked.discard(never)
        raise Interrupted(self._lease.why)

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
        for _ in range(_QUIET_TURNS):
            await asyncio.sleep(0.001)
        if self._parked and self._caught:
            await asyncio.shield(self._commit())  # A request replaces this watcher.
        if self._parked:
            self._suspend()

    def _suspend(self) -> None:
        if not self._lease.stopping.is_set():
            self.is_suspended = True
            self._lease.stop("the run waits, and will be executed again")


def entry_name(name: str, number: int) -> str:
    entry = name if number == 1 else f"{name} #{number}"
    return entry if number == 1 or len(entry) <= _NAME_LENGTH_MAX else str(uuid.uuid5(uuid.NAMESPACE_OID, entry))


def _failure(error: Exception) -> Json:
    fields = error_fields(error)
    return {"error": f"{fields['name']}: {fields['message']}", "errorFields": fields}


def _succeeded(stored: Json) -> Json:
    match stored["state"]:
        case "failed":
            raise StepFailed(stored["name"], stored["error"], stored.get("child")) from error_from(
                stored["errorFields"]
            )
        case "timed-out":
            raise WaitTimeout(f"the signal {stored['signal']!r} has not come in time")
        case "cancelled":
            raise Cancelled("the run was cancelled")
    return stored
