"""The steps of one execution. Runs on the event loop.

The error of a step without retries is first only *caught*: the processor gets it, and the next attempt would try the
step again. It is stored as soon as the processor goes on to anything new, so each execution takes the same branch.
"""

import asyncio
import contextlib
import threading
import uuid
from collections.abc import Callable, Collection, Coroutine, Generator, Iterator, Sequence
from contextvars import ContextVar
from dataclasses import dataclass
from functools import cached_property
from typing import Any, cast

from ._acceptance import Acceptance
from ._branches import Branches, branches_here
from ._costs import Costs
from ._error_copies import error_from
from ._error_fields import error_fields
from ._errors import (
    Cancelled,
    Interrupted,
    InvalidRequest,
    NonRetryable,
    NotFound,
    OutcomeUnknown,
    StepCancelled,
    StepFailed,
    TaskdError,
    Unavailable,
    WaitTimeout,
    cause_of,
    leaves_of,
    mark_stored,
    throttled_in,
)
from ._late_tries import WAIT_SECONDS, LateTries
from ._lease import Lease, logger
from ._managers import context_manager
from ._marks import Marks
from ._model import Json
from ._notes import Note, Notes
from ._numbered import StoredTimes, StoredWaits, signals_of, taken_signal, time_entry
from ._output import Emitted, Output
from ._parts import OpenPart, Parts
from ._past import PATCH_PREFIX, RETURN, Past
from ._payloads import Payload
from ._payments import Payment, Payments
from ._restart import RETURN_RESTART
from ._retry import Retry, next_delay_ms
from ._run_cancel import RunCancel
from ._signal_waits import SignalWaits
from ._step_values import StepValues
from ._stopping import on_cancel
from ._suspension import Suspension, calling_thread, is_unwinding
from ._throttle import Throttle
from ._time_limits import Part, end_of
from ._tracing import spans_of
from ._trail import Trail
from ._turns import NAME_LENGTH_MAX, Ask, Turns, can_go_on, entry_name, is_run_cancel, list_entry
from ._undo import LoopVariables, Undo
from ._undoing import Undoing
from ._value_cache import value_cache
from ._wait_groups import WaitGroups

_THREAD_REPEAT_MS = 20
_THREAD_GAP_SECONDS = 0.25
"""Nothing tells whether a thread that the function has not joined goes on to another step, so it gets this long."""
_NOT_LATE = contextlib.nullcontext(False)

_in_step_of: ContextVar[Journal | None] = ContextVar("taskd step", default=None)
_current_try: ContextVar[Try] = ContextVar("taskd try")
_in_processor_of: ContextVar[Journal | None] = ContextVar("taskd processor", default=None)
"""Tasks inherit these variables. Most threads don't, and neither do the coroutines and callbacks that they schedule."""


def calling_journal() -> Journal | None:
    return _in_step_of.get() or _in_processor_of.get()


def calling_payments() -> list[str]:
    """Returns the entries of the paid steps around the current code."""
    return [each.entry for each in _current_try.get().payments] if _in_step_of.get() else []


def calling_run() -> Json | None:
    """Returns the run whose processor or step executes the current code."""
    journal = calling_journal()
    return journal._lease.run if journal else None


@dataclass(eq=False)
class Try:
    """A step whose function may be called now."""

    name: str
    key: str
    number: int
    payment: Payment | None = None
    enclosing: tuple[Payment, ...] = ()
    """Those of the steps in whose functions this one was called, innermost first."""
    catches_up: bool = False
    has_timed_out: bool = False
    late_parts: Sequence[Part] = ()
    """What still executed at the timeout."""
    is_unknown: bool = False
    """It has timed out or was interrupted, so its error doesn't mean that it has had no effect."""
    has_noticed_stop: bool = False
    task: asyncio.Task[Any] | None = None
    """In an `async` processor: the task that awaits the function."""

    def notice_stop(self) -> None:
        self.has_noticed_stop = True

    def time_out(self, limit: float, late_parts: Sequence[Part]) -> TimeoutError:
        self.late_parts = late_parts
        self.has_timed_out = self.is_unknown = True
        return TimeoutError(f"the step {self.name!r} has not ended within its timeout of {limit:g} s")

    @property
    def payments(self) -> tuple[Payment, ...]:
        return (self.payment, *self.enclosing) if self.payment else self.enclosing


class Journal:
    has_called_restart = has_failed_for_good = False
    has_found_stop = False
    """The code has looked for a stop, and has found one."""
    _late: LateTries | None = None
    _has_branched = False
    _mismatch: Json | None = None
    """The code can't get an outcome that the run has stored."""

    def __init__(self, lease: Lease, removed: Sequence[str]) -> None:
        """`removed` is what the code need not ask for."""
        self._removed = removed
        self.run_id: str = lease.run["id"]
        self.branches = Branches()
        self.suspension = Suspension(lease, self.branches)
        self.undoing = Undoing(lease) if lease.is_undoing else None
        self.throttle: Throttle | None = None
        """Of the throttles that steps have raised, the one that lasts longest."""
        self.spans = spans_of(lease.run)
        self.output = Output(lease)
        self.acceptance = Acceptance(lease)
        self._tries: list[Try] = []
        """Those that are executing."""
        self._latest_tries: dict[str, Try] = {}
        self._step_threads: set[int] = set()
        """The threads without the processor's variables that have executed a step."""
        self._lease = lease
        self._used: set[str] = set()
        self._widened: list[Json] = []
        """What the code has added to stored waits."""
        self._trail = Trail()
        self._patches: dict[str, bool] = {}
        self._numbers: dict[tuple[str, str], int] = {}
        """The entry is `charge #2` if the processor has caught the error of `charge`, and begins that step again."""
        self._nested: dict[str, list[tuple[str, str, int]]] = {}
        """The kinds, names and numbers that the latest try of each step has claimed."""
        self._caught: list[tuple[str, Exception, Json]] = []
        """The entry of each caught error, and what to store for it. The code may change the error meanwhile."""
        self._failures: dict[int, tuple[BaseException, str]] = {}
        """The errors of steps and calls that the code has got, and their entries, by the errors' identity."""
        self._committing = asyncio.Lock()
        self._has_ended = self._is_finishing = False
        self._threads: set[threading.Thread | None] = set()
        """Those that have asked for an entry."""
        self._uncancellable_count = 0
        """The number of asks that were not cancellable."""
        self._watching: asyncio.Task[None] | None = None
        self._is_replaying = bool(lease.run.get("steps"))
        self._replay: asyncio.Task[None] | None = None

    @cached_property
    def turns(self) -> Turns:
        """Made at its first use, so that a run without steps doesn't pay for it."""
        return Turns(self._lease, self.branches, self.suspension, self.undoing, self._commit)

    @cached_property
    def _cancel(self) -> RunCancel:
        return RunCancel(self._lease, self.branches, self._trail)

    @cached_property
    def _key_base(self) -> uuid.UUID:
        return uuid.UUID(self._lease.run["idempotencyBase"])

    @cached_property
    def _payments(self) -> Payments:
        return Payments(self._lease, self.turns, self.suspension, self._marks)

    @cached_property
    def _marks(self) -> Marks:
        return Marks(self._lease, self.turns)

    @cached_property
    def _loop_variables(self) -> LoopVariables:
        return LoopVariables()

    @cached_property
    def _signal_waits(self) -> SignalWaits:
        return SignalWaits()

    @cached_property
    def _stored_waits(self) -> StoredWaits:
        return StoredWaits(self.turns.stored, self._used, self._removed)

    @cached_property
    def _stored_times(self) -> StoredTimes:
        return StoredTimes(self.turns.stored, self._removed)

    @cached_property
    def parts(self) -> Parts:
        return Parts(self.branches, self.turns, self._store_cancel)

    @cached_property
    def _past(self) -> Past | None:
        """A cancelled run is exempt."""
        run = self._lease.run
        return Past(self.turns, self._check_past) if run.get("steps") and not run.get("isCancelled") else None

    @cached_property
    def _wait_groups(self) -> WaitGroups:
        return WaitGroups(self.branches, self.turns, self._post_in_order)

    @cached_property
    def _values(self) -> StepValues:
        return StepValues(self.run_id, self.turns, self._post_values)

    @cached_property
    def _notes(self) -> Notes:
        return Notes(self._lease, self.turns, self._store_note)

    def ask(
        self, kind: str, name: str, cancellable: bool, uses: Costs, undo: Undo | None = None, *, catch_up: bool
    ) -> Ask:
        is_nested = self._is_in_step()
        if undo is not None:
            self._check_undo(name, undo)
            # What has an undo never begins after a cancel. A call that has begun may go on.
            if self._lease.run.get("isCancelled") and (kind == "step" or name not in self.turns.stored):
                cancellable = True
        ask = Ask(kind, name, cancellable and not is_nested, is_nested, uses, undo, catches_up=catch_up or is_nested)
        ask.follows = self._trail.reacts_to
        return ask

    def _check_undo(self, name: str, undo: Undo) -> None:
        if self._is_in_step():
            cause = f"{name!r} has an undo, but is inside the function of a step, which is not executed again"
            raise InvalidRequest(f"{cause}: give the undo to the outer step, or move {name!r} out of it")
        if variable := self._loop_variables.changed_in(undo.function):
            cause = f"the undo of {name!r} reads the variable {variable!r}, and will get its last value"
            self._lease.warn(f"{cause}: if a loop changes it, bind it, as in lambda result, {variable}={variable}: …")

    async def begin(self, ask: Ask) -> Try | Json:
        """Returns the step's stored result, raises its stored error, or returns its next try."""
        return await self.after(ask, await self.claim_step(ask))

    async def claim_step(self, ask: Ask) -> Try:
        """The first half of `begin`. Returns what to pass to `after`."""
        name = ask.name
        self._check(name)
        key = ""
        while True:
            stored = await self._claim(ask)
            key = stored.get("idempotencyKey", key) if ask.entry == name else key
            # In a journal of 0.6.0, the cancel has also ended the tries of steps that are not cancellable.
            if ask.is_cancellable or not is_run_cancel(stored):
                break
            self._free(ask)
        return Try(name, key, 0)

    def as_part(self, ask: Ask, work: Coroutine[Any, Any, Json], fields: Json) -> Coroutine[Any, Any, Json]:
        """Lets `cancel` stop `work`, unless no other branch could call that."""
        if self.branches.root is None or ask.is_nested or asyncio.current_task() is self.branches.root:
            return work
        return self.parts.run(ask, work, fields)

    async def _store_cancel(self, part: OpenPart) -> Json:
        ask = part.ask
        with self.turns.working():
            await self.turns.requests_ended()
            if part.thread_calls:
                await asyncio.wait([end_of(list(part.thread_calls))], timeout=WAIT_SECONDS)
        if self._past and self._past.may_hold(ask):
            await self._past.passed(ask)
        tried = Try(ask.name, "", 0, late_parts=list(part.thread_calls))
        with self.turns.working(), self._ending(ask, tried) as is_late:
            await self._commit()
            body = {"kind": ask.kind, **(part.fields or {"name": ask.entry}), "isUnknown": part.has_tried}
            await self._store("cancels", ask.entry, body | {"isLate": True} if is_late else body)
        stored = await self._outcome(ask)
        return self._handed(ask, stored) if ask.kind == "step" else stored

    async def await_children(self) -> None:
        """Call this when the processor has returned a restart."""
        if self._lease.run.get("isHalfway") or self._lease.run.get("isCancelled") or self._lease.batch:
            return
        await self.parts.calls_ended()
        await self.turns.requests_ended()
        for ask in self.parts.left_calls:
            await self._store("cancels", ask.entry, {"kind": "call", "name": ask.entry})

    async def now(self) -> str:
        """Returns the time that the server has stored."""
        self.check_outside_steps("now")
        number = self._stored_times.find(self._trail, may_be_overtaken=self._may_be_overtaken)
        after = {} if self._may_be_overtaken else {"afterStep": self._trail.latest_entry[:NAME_LENGTH_MAX]}
        ask = self.ask("step", time_entry(number), False, {}, catch_up=True)
        ask.is_note = True
        try:
            if not await self._claim(ask):
                await self._announce(ask, needs_permit=False)
                await self._store("times", ask.entry, {"number": number, **after})
            return str(self._handed(ask, await self._outcome(ask))["ended"])
        finally:
            self.turns.leave(ask)

    def failed(self, ask: Ask, tried: Try, error: Exception, retry: Retry | None) -> Json | Throttle | None:
        """Returns what to store, or None if the processor gets the error itself. Runs on the step's thread."""
        cause = cause_of(error)
        self._lease.step_failed(error)
        # A step that is not cancellable raises Cancelled only if it has awaited a cancelled branch. So it has failed.
        is_cut_off = isinstance(cause, Cancelled) and not (ask.is_cancellable or ask.is_nested or ask.is_undo)
        if isinstance(cause, NonRetryable) or is_cut_off:
            return {**_failure(cast(Exception, cause)), "error": str(cause)}
        if throttled := throttled_in(cause):
            throttle = Throttle(throttled)
            self.throttle = max(self.throttle or throttle, throttle, key=lambda each: each.end)
            return throttle
        if retry is None or (isinstance(cause, Cancelled) and not ask.is_undo) or self._lease.stopping.is_set():
            return None
        text = "run %s: try %d of the step %r has failed"
        logger.warning(text, self._lease.run["id"], tried.number, tried.name, exc_info=error)
        delay_ms = next_delay_ms(retry, tried.number, error)
        fields = _failure(error) | ({} if delay_ms is None else {"retryAfterMs": delay_ms})
        if not (delay_ms is None or ask.is_cancellable or ask.is_nested):
            fields["cancellable"] = False
        return fields | {"isUnknown": True} if ask.undo and tried.is_unknown else fields

    async def caught(self, ask: Ask, tried: Try, error: Exception) -> None:
        """Returns when the processor may get the error of a try, for which `failed` has returned None."""
        with self._ending(ask, tried) as is_late:
            if ask.undo:
                await asyncio.shield(self._marks.end_try(ask, is_unknown=tried.is_unknown, is_late=is_late))
        self._warn_if_ignored(ask, error)
        if self._lease.may_finish_step and not ask.is_nested:
            # The next execution raises the cancel in this place, or tries the step again.
            logger.warning("run %s: the step %r has failed after a stop", self.run_id, ask.name, exc_info=error)
            if self.suspension.has_begun:
                self.suspension.used_context()
            self._lease.check()
        entries = await self.turns.unstored_outcome(ask)
        self._free(ask)
        self._trail.got(ask.entry, {})
        self._trail.work_ended(has_failed=True)
        if not isinstance(cause_of(error), Cancelled):
            fields = _failure(error)
            fields["errorFields"]["python"]["isCaught"] = True
            self._caught.append((ask.entry, error, {"name": ask.entry, **fields, "afterEntries": entries}))
            self._note_failure(ask, error)

    def _note_failure(self, ask: Ask, error: Exception) -> None:
        self._failures |= {id(each): (each, ask.entry) for each in leaves_of(error)}

    async def store(self, ask: Ask, tried: Try, fields: Json | Throttle) -> None:
        if self._has_ended and self.suspension.has_begun:
            self.suspension.used_context()
        if isinstance(fields, Throttle):
            ask.is_throttled = True
            ends = [self._marks.end_try(ask, is_unknown=tried.is_unknown)] if ask.undo else []
            await asyncio.shield(asyncio.gather(fields.send(self._lease), *ends))
        else:
            with self._ending(ask, tried) if tried.late_parts else _NOT_LATE as is_late:
                ask.marked_key = None
                body = {"name": ask.entry, **fields}
                await self._store("steps", ask.entry, body | {"isLate": True} if is_late else body)
            if tried.payment:
                tried.payment.has_ended = True

    @contextlib.contextmanager
    def _ending(self, ask: Ask, tried: Try) -> Iterator[bool]:
        """Surrounds the request that ends a try. Yields True if that must say that the try is late."""
        if not tried.late_parts:
            yield False
            return
        self._late = self._late or LateTries(self._lease, self.turns, self._marks)
        late, is_marked = self._late.add(ask, end_of(tried.late_parts)), ask.marked_key is not None
        with self.turns.working():
            yield is_marked
            if is_marked:
                self._late.marked(late)

    async def succeeded(self, ask: Ask, tried: Try, fields: Json) -> Json:
        """`store` and `after` in one, which saves a thread a call to the loop."""
        await self.store(ask, tried, fields)
        return self._handed(ask, await self._outcome(ask))

    async def after(self, ask: Ask, last: Try) -> Try | Json:
        """Like `begin`, after a try. One that was throttled is not stored, and `_announce` holds back the next."""
        stored = await self._outcome(ask) if ask.entry in self.turns.stored else {}
        if stored and stored["state"] != "waiting":
            return self._handed(ask, stored)
        enclosing = _current_try.get().payments if ask.is_nested else ()
        if self._late:
            await self._late.before_try(ask.name)
        payment = await self._announce(ask, enclosing)
        if last.number:
            self._forget_nested(last.name)
        self._nested.pop(last.name, None)
        key = (ask.entry == ask.name and ask.marked_key) or last.key or str(uuid.uuid5(self._key_base, ask.name))
        return Try(last.name, key, stored.get("tries", 0) + 1, payment, enclosing, ask.catches_up)

    async def wait(
        self,
        kind: str,
        name: str,
        fields: Json | Exception,
        *,
        catch_up: bool,
        cancellable: bool = True,
        undo: Undo | None = None,
    ) -> Payload:
        """Opens a sleep or a call, and returns its value. An error is raised only if that is not stored."""
        ask = self.ask(kind, name, cancellable, {}, undo, catch_up=catch_up)
        if undo and not isinstance(fields, Exception):
            fields = fields | {"hasUndo": True}
        if not (cancellable or isinstance(fields, Exception)):
            fields = fields | {"cancellable": False}
        try:
            stored = await self._claim(ask)
            stored = await self.as_part(ask, self._wait(ask, stored, fields), {})
        finally:
            self.turns.leave(ask)
        return Payload.of(self._handed(ask, stored), "value")

    async def receive(self, signals: str | Sequence[str], fields: Json, *, cancellable: bool, catch_up: bool) -> Json:
        """Waits for a signal with this name, or for the oldest with one of these. Returns the stored wait."""
        if not isinstance(signals, str):
            self.check_outside_steps("wait_for with a list")
        wait = await self._signal_waits.begin(signals, about := fields.get("about"))
        if isinstance(signals, str) and self._is_in_step():  # Each try of that step must come to the same entries.
            wait.found = signals, self._numbers.get(("waitFor", signals), 1)
        signal, number = wait.found = wait.found or self._stored_waits.find(
            signals, about, lambda stored: not (cancellable and self._cancel.has_outlasted(stored))
        )
        ask = self.ask("waitFor", list_entry(number) if signal is None else signal, cancellable, {}, catch_up=catch_up)
        ask.signal = signals if isinstance(signals, str) else signals[0]
        if not cancellable:
            fields = fields | {"cancellable": False}
        if signal is not None:
            self._numbers[ask.kind, signal] = number
        try:
            stored = await self._claim(ask)
            self._signal_waits.asked(ask.entry)
            await self._widen(ask, stored, wait.signals, fields)
            named: Json = {"names": list(signals)} if wait.is_list else {"name": signals}
            named |= {"number": number} | ({} if about is None else {"about": about})
            stored = await self.as_part(ask, self._wait(ask, stored, named | fields), named)
        except asyncio.CancelledError:
            wait.is_given_up = True
            self._used.discard(ask.entry)
            raise
        except Exception:
            self._signal_waits.end(wait)
            if not ask.entry:
                self._stored_waits.give_back(signal, number)
            raise
        finally:
            self.turns.leave(ask)
        self._signal_waits.end(wait)
        self._signal_waits.handed(ask.entry)
        if signal is not None:
            self._free(ask)
        awaited = sorted(wait.signals)
        if stored["state"] == "timed-out" and stored.get("mustFit") and not _limit_in(fields):
            await self._misfit(ask, stored["name"], stored["name"])
        if (taken := taken_signal(self._handed(ask, stored)) or awaited[0]) not in awaited:
            if stored.get("mustFit"):
                await self._misfit(ask, f"waitFor {', '.join(awaited)}", taken)
            if self._lease.run.get("isCancelled"):
                raise self._cancel.give()
            cause = f"this run has taken the signal {taken!r} where the code now waits for {', '.join(awaited)}"
            raise InvalidRequest(f"{cause}: keep the name in the list")
        return stored | {"signal": taken}

    async def _widen(self, ask: Ask, stored: Json, signals: Collection[str], fields: Json) -> None:
        """Leaves the run if the code has added a signal or a time limit to the stored wait."""
        if not stored.get("mayWiden"):
            return
        limit = {} if stored["hasTimeLimit"] else _limit_in(fields)
        if limit or not set(signals_of(stored)).issuperset(signals):
            self._widened.append({"wait": stored["name"], "names": sorted(signals), **limit})
            await self.turns.leave_run(ask)

    async def _misfit(self, ask: Ask, step: str, missing: str) -> None:
        """Leaves the run to other code."""
        self._mismatch = self._mismatch or {"step": step[:NAME_LENGTH_MAX], "missing": missing[:NAME_LENGTH_MAX]}
        await self.turns.leave_run(ask)

    async def refuse(self, wait: Json, refusal: InvalidRequest) -> None:
        """Lets the run go on without the wait's signal, or elsewhere. Returns only if the code must get the error."""
        body = {"wait": wait["name"], "error": str(refusal), "trail": self._told_trail()}
        with self.turns.paused():
            must_leave = (await self._post("signal-refusals", body))["mustLeave"]
        if must_leave:
            await self.turns.leave_run(Ask("waitFor", wait["name"], True, self._is_in_step(), {}, entry=wait["name"]))
        self._lease.warn(f"wait_for has failed: {refusal}")

    def status(self, value: object) -> Coroutine[Any, Any, None]:
        """Begins to store the status at once, so the result need not be awaited."""
        self.check_outside_steps("set_status")
        self._check("set_status")
        return self._noted(self._notes.status(value, self._trail.latest, may_be_overtaken=self._may_be_overtaken))

    @property
    def _may_be_overtaken(self) -> bool:
        return self._has_branched or len(self._threads) > 1 or len(self.branches.tasks) > 1

    def reply(self, wait: Json, value: object, error: Exception | None) -> Coroutine[Any, Any, None]:
        """Like `status`. `wait` is the result of `receive`."""
        self._check("reply")
        return self._noted(self._notes.reply(wait["name"], wait["signal"], value, _failure(error) if error else {}))

    def check_restart(self) -> None:
        self.check_outside_steps("restart")
        if self._lease.run.get("isCancelled") and not self._lease.run.get("beginsStepsAfterCancel"):
            raise self._cancel.give()

    def check_outside_steps(self, what: str) -> None:
        """For what is known by its position in the run. A finished step is not executed again."""
        if self._lease.batch is not None:
            raise InvalidRequest(f"a batch has no steps or waits, such as {what}: use a processor without batch")
        if self._is_in_step():
            remedy = "call it in the processor, before or after that step"
            raise InvalidRequest(f"{what} was called in the function of a step: {remedy}")

    async def patched(self, name: str) -> bool:
        self._check(name)
        entry = PATCH_PREFIX + name
        if entry in self.turns.stored:
            self._patches[name] = bool(self.turns.stored[entry]["value"])
        elif name not in self._patches:
            # No earlier execution has been inside this try.
            inside = [_current_try.get().name] if _in_step_of.get() is self else []
            body = {"name": name, "reached": [], "trail": self._told_trail() + inside}
            with self.turns.paused():
                await self._commit()
                self._patches[name] = (await self._post("patches", body))["patched"]
        self._asked(entry, catches_up=True)
        return self._patches[name]

    @property
    def may_lack_steps(self) -> bool:
        """True if the run has stored something to which the code has not come."""
        return bool(self._past and self._past.has_unasked)

    async def fitted(self) -> None:
        """The processor has ended, but `may_lack_steps`. Returns if the server finds that it fits the run."""
        assert self._past
        ask = Ask("end", RETURN, True, False, {})
        self._asked(RETURN, catches_up=False)
        self.turns.enter(ask, RETURN)
        try:
            await self._past.passed(ask)
        finally:
            self.turns.leave(ask)

    def failure_fields(self, error: BaseException | None) -> Json:
        """Returns the step that has failed, and the facts from which the server decides what a replay redoes."""
        seen = set()
        while (error := cause_of(error)) is not None and id(error) not in self._failures and id(error) not in seen:
            seen.add(id(error))
            error = error.__cause__ or error.__context__
        thrown = {"failedStep": self._failures[id(error)][1]} if id(error) in self._failures else {}
        if not self._trail.events or all(each["state"] != "failed" for each in list(self.turns.stored.values())):
            return thrown
        return {"trail": self._told_trail(), **thrown}

    def is_old_failure(self, error: BaseException | None) -> bool:
        """See `RunCancel.failed`."""
        return bool(self._lease.run.get("isCancelled")) and self._cancel.is_old_failure(error)

    def success_fields(self) -> Json:
        """Returns the facts from which the server decides which signals are unread, and whether work is left."""
        if self._lease.run.get("isCancelled") and self._cancel.dropped:
            return {"refusedStep": self._cancel.dropped}
        has_steps = self._trail.events or self._lease.run.get("steps")
        unread = self._signal_waits.unread(dict(self.turns.stored)) if has_steps else []
        return {"unreadWaits": list(map(self._name_of, unread))} if unread else {}

    def suspension_fields(self) -> Json:
        known = {"knownEntries": self.turns.known} | self.acceptance.fields("suspensions")
        if self.throttle or self._mismatch:
            return known | (self.throttle.fields() if self.throttle else self._with_lacked(self._mismatch))
        if self._widened:
            return known | {"widen": self._widened}
        held = self._with_lacked(self._past.mismatch if self._past else None)
        if self._lease.is_copy and not held and self.may_lack_steps:
            return {"check": {"trail": [*self._told_trail(), RETURN], "removed": self._removed}}
        return known | held

    def _with_lacked(self, mismatch: Json | None) -> Json:
        """The code may have taken another branch because the copy of an error lacks its class."""
        if mismatch and (lacked := self._lease.error_classes.lacked):
            mismatch = mismatch | {"lackedClass": lacked[-NAME_LENGTH_MAX:]}
        return {"mismatch": mismatch} if mismatch else {}

    def emitted(self, value: object, name: str | None) -> Emitted:
        """Prepares a value for `output`, on the caller's thread. `name` is the step that the caller has given."""
        self.check_try()
        step = self.try_for("emit", name)
        if self._lease.is_abandoned or (step is None and not self._may_emit_after_suspension()):
            self._check_stop()
        return self.output.prepared(value, step.name if step else None, is_beside_step=bool(self._tries))

    async def correct(self, used: Costs, step: Try | None) -> None:
        """`step` is the try that the caller works for."""
        with self.turns.working(), contextlib.nullcontext() if step else self.turns.paused():
            await self._payments.correct(used, step.payments if step else ())

    def check_try(self) -> None:
        """Stops the function of a step that goes on after its timeout."""
        if _in_step_of.get() is self and (tried := _current_try.get()).has_timed_out:
            raise Interrupted(f"the step {tried.name!r} has timed out")

    def notice_stop(self) -> None:
        """The caller learns of the stop."""
        self._lease.notice()
        if _in_step_of.get() is self:
            _current_try.get().notice_stop()

    def found_stop(self) -> None:
        """The caller has looked for the stop. A thread that has executed no step may work for any that is executing."""
        self.has_found_stop = True
        self.notice_stop()
        if calling_journal() is not self and threading.get_ident() not in self._step_threads:
            for each in self._tries.copy():
                each.notice_stop()

    def watch_cancels(self) -> None:
        """The processor's task is about to be cancelled for a stop. That may not reach each of its steps."""
        for each in self._tries:
            if each.task:
                on_cancel(each.task, each.notice_stop)

    def try_for(self, method: str, name: str | None) -> Try | None:
        """Returns the latest try of the named step, or else that of the caller. Runs on the caller's thread."""
        step = self._try_of_caller() if name is None else self._latest_tries.get(name)
        if step is None and name is not None:
            self._lease.check()
            cause = f"{method} names the step {name!r}, which has not begun"
            raise InvalidRequest(f"{cause}: name the step that is executing")
        return step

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
        return self.suspension.has_begun and threading.get_ident() in self._step_threads and not is_unwinding()

    @contextlib.contextmanager
    def in_processor(self) -> Iterator[None]:
        """Surrounds the call of the processor, or the start of its task or thread."""
        token = _in_processor_of.set(self)
        try:
            yield
        finally:
            _in_processor_of.reset(token)

    @context_manager
    def in_step(self, tried: Try) -> Generator[None]:
        """Surrounds a try and its storing, on the step's thread."""
        if _in_processor_of.get() is not self:
            self._step_threads.add(threading.get_ident())
        token, try_token, branches_token = _in_step_of.set(self), _current_try.set(tried), branches_here.set(None)
        self._latest_tries[tried.name] = tried
        self.output.is_new |= not tried.catches_up
        self._tries.append(tried)
        self._lease.count_steps(1)
        try:
            yield
        finally:
            self._lease.count_steps(-1)
            self._tries.remove(tried)
            tried.task = None  # It may end with the step's result.
            branches_here.reset(branches_token)
            _current_try.reset(try_token)
            _in_step_of.reset(token)
            if tried.payment and not tried.payment.has_ended:
                with contextlib.suppress(RuntimeError):  # A thread can outlive the loop.
                    self._lease.loop.call_soon_threadsafe(self._payments.end, tried.payment)

    @property
    def is_busy(self) -> bool:
        """True if `close` would have to wait."""
        return self.turns.busy > 0 or self.output.has_unstored

    async def wind_up(self, error: Exception | None) -> None:
        """The processor's function has ended, and has raised `error`. Its other branches get their due."""
        if error is not None:
            self.suspension.processor_failed(error)
        if self._lease.stopping.is_set() or self._lease.batch:
            return
        if len(self.branches.tasks) > 1:
            await self.turns.begin_last(has_returned=error is None)
        if self._lease.run.get("isCancelled"):
            self._is_finishing = True
            await self._finish()

    def watch_undoing(self, on_stall: Callable[[], object]) -> None:
        """Call this on the loop when the processor of an undoing run begins."""
        assert self.undoing
        self._watching = self.turns.start(self.turns.watch_undoing(self.undoing, on_stall))

    def code_ended(self, error: Exception | None) -> None:
        """Like `wind_up`, for an undoing run. Any thread may call it."""
        assert self.undoing
        self._is_finishing = self.undoing.has_code_ended = True
        if error and self.undoing.unreached and not isinstance(cause_of(error), Cancelled):
            logger.info("run %s: the processor has failed before it has reached all undos", self.run_id, exc_info=error)

    async def undos(self) -> list[tuple[Ask, Undo, str]]:
        """Waits until the code has handed over the undos. Returns them in their order, each with its step's entry."""
        assert self.undoing
        await self._finish()
        self.turns.forget_branches()
        return [
            (Ask("step", name, False, False, {}, is_undo=True), undo, step) for step, name, undo in self.undoing.begin()
        ]

    async def value_of(self, entry: str) -> Payload:
        stored = self.turns.stored[entry]
        return Payload.of(await self._values.whole(stored) if "isLeftOut" in stored else stored, "value")

    async def _finish(self) -> None:
        await self.turns.finish()
        seen = -1
        while self._threads - {None, calling_thread.get()} and seen < self._uncancellable_count:
            seen = self._uncancellable_count
            await asyncio.sleep(_THREAD_GAP_SECONDS)
            await self.turns.finish()

    async def close(self) -> None:
        """Waits for the steps that other tasks of the processor have begun, and stores the rest of the output."""
        self._has_ended = True
        if self._watching:
            self._watching.cancel()
        if self._trail.events or self._lease.run.get("isCancelled"):
            await self.turns.close()
            if self._late:
                await self._late.close(has_failed_for_good=self.has_failed_for_good)
                await self.turns.idle()
            await self.suspension.close()
            if not self.suspension.has_begun:
                value_cache.drop(self.run_id)
        await self.output.close()

    def _is_in_step(self) -> bool:
        return _in_step_of.get() is self and _current_try.get() in self._tries

    def _check_stop(self) -> None:
        if (self._lease.batch or self._lease).stopping.is_set():
            self.notice_stop()
            self._lease.check()

    def _check(self, name: str) -> None:
        self.check_try()
        if _in_step_of.get() is not self or self._lease.is_abandoned or self._has_ended:
            if self.suspension.has_begun:
                self.suspension.used_context()
            self._check_stop()
        if self._lease.batch is not None:
            raise InvalidRequest(f"a batch has no steps or waits, such as {name!r}: use a processor without batch")
        if self._has_ended:
            text = f"{name!r} has not begun, because the processor had ended: await each step, or cancel its task"
            logger.warning("run %s: %s", self.run_id, text)
            raise Interrupted(text)

    async def _claim(self, ask: Ask) -> Json:
        """Gives the ask its entry. Returns what an earlier execution has stored there, which may be empty."""
        kind, name = ask.kind, ask.name
        self._check(name)
        entry = entry_name(name, number := self._numbers.get((kind, name), 1))
        stored = self.turns.stored.get(entry, {})
        self._asked(entry, catches_up=ask.catches_up)
        self._has_branched |= len(self.branches.tasks) > 1
        self._threads.add(calling_thread.get())
        self._uncancellable_count += not ask.is_cancellable
        if self.undoing and not (ask.is_undo or ask.is_nested):
            await self._note_for_undoing(self.undoing, ask, entry, stored)
        is_cancelled = self._lease.run.get("isCancelled")
        if is_cancelled and self._cancel.comes_at(ask, stored):
            await self.turns.cancel(ask)
            # Release 0.3.0 gave the cancel to one branch only, so another may have gone on.
            if self._cancel.is_owed or not stored or is_run_cancel(stored):
                cancel = next(filter(is_run_cancel, self.turns.stored.values()), {})
                self._got(cancel.get("name", entry), cancel)
                if stored and kind == "waitFor":
                    self._used.add(entry)
                raise self._cancel.give(ask)
        if entry in self._used:
            remedy = "steps and signals share their names, so choose another, or in a loop, put the item's id into it"
            raise InvalidRequest(f"the name {name!r} is used twice in this run: {remedy}")
        if stored and stored["kind"] != kind:
            if not is_cancelled:
                ask.entry = entry
                await self._misfit(ask, stored["name"], stored["name"])
            raise InvalidRequest(f"the name {name!r} is stored as a {stored['kind']}, not a {kind}: choose another")
        if is_cancelled and not stored and self._cancel.refuses(ask):
            await self._cancel.pace()
            raise self._cancel.give(ask)
        self._used.add(entry)
        if ask.is_nested:
            self._nested.setdefault(_current_try.get().name, []).append((kind, name, number))
        self.turns.enter(ask, entry)
        await self._let_threads_repeat(stored)
        return stored

    def _asked(self, entry: str, *, catches_up: bool) -> None:
        self._trail.asked(entry, catches_up=catches_up)
        if self._past:
            self._past.asked(entry)

    async def _check_past(self) -> tuple[set[str], Json]:
        asked = {entry for entry, _ in self._trail.events}
        body = {
            "trail": self._told_trail(),
            "catchUp": list(map(self._name_of, self._trail.catching_up - self.turns.stored.keys())),
            "removed": self._removed,
        }
        verdict: Json = await self._post("checks", body)
        held = set(verdict["held"])
        return asked, verdict | {"held": [each for each in asked if self._name_of(each) in held]}

    async def _note_for_undoing(self, undoing: Undoing, ask: Ask, entry: str, stored: Json) -> None:
        if not stored:
            await asyncio.sleep(0)  # So that the undos can begin beside a loop that catches each cancel.
        if undoing.has_begun:
            raise Interrupted("the run is being undone")
        undoing.reached(entry, ask.undo)
        if stored:
            undoing.progressed()
        # The error of one thread could keep a pool from executing the others.
        is_thread = self.branches.root is None and _in_processor_of.get() is not self
        if is_thread and ask.is_cancellable and stored.get("state") in ("failed", "timed-out"):
            await self.turns.cancel(ask)

    async def _wait(self, ask: Ask, stored: Json, fields: Json | Exception) -> Json:
        """Opens a wait that has claimed its entry, unless it is `stored`. Returns it when it has ended."""
        is_open = not stored or stored["state"] == "waiting"
        if not stored:
            if isinstance(fields, Exception):
                raise fields
            if self.has_called_restart and ask.kind != "call":
                self._lease.warn(f"the processor goes on to a wait after it has called restart: {RETURN_RESTART}")
            await self._announce(ask)
            await self._open(ask, fields)
        stored = await self._outcome(ask)
        if is_open:
            self.spans.waited(stored)
        return stored

    async def _open(self, ask: Ask, fields: Json) -> None:
        if ask.kind == "call":
            with self.spans.call(ask.name, fields["run"]):
                return await self._store("calls", ask.entry, {"name": ask.name, **fields})
        operation, body = ("sleeps", {"name": ask.name, **fields}) if ask.kind == "sleep" else ("waits", fields)
        body = body | self._catch_up_fields(ask.entry)
        if ask.before_entry is not None:
            body["beforeEntry"] = ask.before_entry
        self.turns.learn(ask.entry, await self._wait_groups.open(operation, body))

    def _catch_up_fields(self, entry: str) -> Json:
        return {"catchUp": True} if entry in self._trail.catching_up else {}

    def _noted(self, note: Note) -> Coroutine[Any, Any, None]:
        self._asked(note.entry, catches_up=True)
        return self._await_note(note)

    async def _await_note(self, note: Note) -> None:
        # A cancel goes to the next step or wait instead, so that a sender gets its reply.
        ask = self.ask("step", note.entry, False, {}, catch_up=True)
        ask.is_note = True
        try:
            await self._claim(ask)
            await note.stored()
            self._handed(ask, await self._outcome(ask, needs_value=False))
        finally:
            self.turns.leave(ask)

    async def _store_note(self, operation: str, entry: str, body: Json) -> None:
        self._lease.is_repeating = False
        await self._commit()
        self.turns.learn(entry, await self._post_in_order(operation, body))

    async def _let_threads_repeat(self, stored: Json) -> None:
        """Before anything new, lets other threads emit their values again, which are known by position.

        This is a guess, because nothing tells which threads a processor has. No step or wait depends on it.
        """
        is_thread = _in_processor_of.get() is not self
        if is_thread and self._is_replaying and (not stored.get("isSeen") or stored.get("isDue")):
            self._replay = self._replay or asyncio.create_task(self._await_replay())
            with self.turns.working():
                await asyncio.shield(self._replay)

    async def _await_replay(self) -> None:
        for _ in range(_THREAD_REPEAT_MS):
            await asyncio.sleep(0.001)
            await self.output.store_all()
        self._is_replaying = False

    async def _outcome(self, ask: Ask, *, needs_value: bool = True) -> Json:
        if self._caught and not can_go_on(self.turns.stored[ask.entry]):
            await self._commit()
        stored = await self.turns.outcome(ask)
        self.turns.drop_value(ask.entry)
        return await self._values.whole(stored) if needs_value and "isLeftOut" in stored else stored

    async def _post_values(self, names: list[str]) -> list[Json]:
        try:
            steps: list[Json] = (await self._lease.post("values", {"names": names}))["steps"]
        except TaskdError as error:  # The code would take it for the step's own error.
            if not self._lease.stopping.is_set():
                self._lease.give_up(error)
            raise Interrupted(str(error)) from None
        return steps

    def _got(self, entry: str, stored: Json) -> None:
        is_in_place = self._trail.got(entry, stored)
        if not stored.get("isSeen"):
            self._lease.is_repeating = False
            # What catches up may be new in the middle of code that repeats its output.
            self.output.is_new |= is_in_place

    def _handed(self, ask: Ask, stored: Json) -> Json:
        self._got(ask.entry, stored)
        # A wait that is not cancellable belongs to the undoing that goes on after it.
        if not (ask.is_note or (ask.is_wait and not ask.is_cancellable)):
            self._trail.work_ended(has_failed=stored["state"] == "failed")
        match stored["state"]:
            case "succeeded" if not (ask.is_cancellable or ask.is_wait or ask.is_note or ask.is_nested):
                self._cancel.outlasted()
            case "failed":
                error = cause = error_from(stored["errorFields"], self._lease.error_classes)
                if ask.kind == "step" and stored["errorFields"].get("python", {}).get("isCaught"):
                    self._free(ask)
                    mark_stored(error, ask.entry)
                else:
                    error = StepFailed(stored["name"], stored["error"], stored.get("child"))
                    error.__cause__ = cause
                self._note_failure(ask, error)
                self._cancel.failed(ask, error)
                if stored.get("index", -1) >= self._lease.run.get("entries", 0):
                    self._warn_if_ignored(ask, cause)
                raise error
            case "timed-out":
                names = " or ".join(map(repr, stored.get("signals") or [stored["signal"]]))
                raise WaitTimeout(f"the signal {names} has not come in time")
            case "cancelled" if stored.get("isOwnCancel"):
                self.parts.stopped()
                error = StepCancelled(ask.name)
                self._note_failure(ask, error)
                raise error
            case "cancelled":
                raise self._cancel.give(ask)
        return stored

    def _warn_if_ignored(self, ask: Ask, error: Exception) -> None:
        """The run's end will not show this failure, so its log must."""
        if (self.undoing or self._is_finishing) and not (ask.is_undo or ask.is_nested):
            cause = f'{ask.kind} "{ask.name}" has failed after the run was stopped ({_failure(error)["error"]})'
            self._lease.warn(f"{cause}: if it undoes work, declare that as the undo of the work's step")

    def _free(self, ask: Ask) -> None:
        """Lets the processor use a name again, for a new entry."""
        self._numbers[ask.kind, ask.name] = self._numbers.get((ask.kind, ask.name), 1) + 1

    def _forget_nested(self, outer: str) -> None:
        """Lets the next try of a step come to the same entries, as it would in another execution."""
        for kind, name, number in reversed(self._nested.pop(outer, [])):
            self._used.discard(entry_name(name, number))
            self._numbers[kind, name] = number
            self._forget_nested(name)

    def _told_trail(self) -> list[str]:
        return [self._name_of(entry) for entry, _ in list(self._trail.events)]

    def _name_of(self, entry: str) -> str:
        """Returns the server's name for an entry. The two differ if a name is too long for its number."""
        return str(self.turns.stored.get(entry, {}).get("name", entry))[:NAME_LENGTH_MAX] or "?"

    async def _announce(
        self, ask: Ask, enclosing: tuple[Payment, ...] = (), *, needs_permit: bool = True
    ) -> Payment | None:
        """Returns when the ask may begin, and has paid what it uses."""
        if self._past and self._past.may_hold(ask):
            await self.turns.beginning(ask)
            await self._past.passed(ask)
        await self.turns.beginning(ask)
        if self._has_ended:
            self._check(ask.name)
        if self._is_finishing and ask.is_cancellable:
            raise self._cancel.give(ask)
        self._lease.is_repeating = False
        # A nested step is a part of the outer one, which could not end without it.
        is_part = ask.is_nested and not ask.is_throttled
        with self.turns.working():
            await self._commit()
            if ask.is_wait or not needs_permit or (is_part and not ask.uses):
                return None
            # A call announces itself. If it may not begin, it stays waiting, and the run leaves.
            if not (ask.uses or self.throttle) and (ask.kind == "call" or await self._may_begin(ask)):
                return None
        if ask.uses and (is_part or not self.throttle) and (payment := await self._payments.pay(ask, enclosing)):
            if is_part or not self.throttle:  # Another step may have been throttled during the wait.
                return payment
            self._payments.give_back(payment, ask)
        await self.turns.park(ask, is_held=True)
        return None

    async def _may_begin(self, ask: Ask) -> bool:
        starting = self._post("starts", self._marks.start_fields(ask))
        if ask.undo is None:
            return bool((await starting)["mayBegin"])
        request = self.turns.request(starting)
        try:
            answer = await asyncio.shield(request)
        except asyncio.CancelledError:
            self._marks.end_try(ask, start=request)
            raise
        self._marks.started(ask, answer)
        return bool(answer["mayBegin"])

    async def _commit(self) -> bool:
        """Stores the caught errors. Returns False if there were none."""
        if not (self._caught or self._committing.locked()):
            return False
        async with self._committing:
            while self._caught:
                entry, error, body = self._caught.pop(0)
                await self._store("steps", entry, body)
                mark_stored(error, entry)
        return True

    async def _store(self, operation: str, entry: str, body: Json) -> None:
        self.turns.learn(entry, await self._post_in_order(operation, body | self._catch_up_fields(entry)))

    async def _post_in_order(self, operation: str, body: Json) -> Json:
        return await self._post(operation, body | {"inOrder": True})

    async def _post(self, operation: str, body: Json) -> Json:
        # Finished work is stored even if the run is being stopped, so that it is not repeated and can be undone.
        request = self._post_after_output(operation, body | self.spans.fields(operation))
        self.turns.add_busy(1)
        try:
            # Nothing cancels the call of a thread.
            stored: Json = await (asyncio.shield(self.turns.request(request)) if self.branches.root else request)
        except (NotFound, OutcomeUnknown, Unavailable) as error:
            if not self._lease.stopping.is_set():
                self._lease.give_up(error)
            raise Interrupted(str(error)) from None
        return stored

    async def _post_after_output(self, operation: str, body: Json) -> Any:
        try:
            if operation not in ("starts", "checks"):  # A refused value must not keep the undos from being stored.
                await (self.output.store_all() if self.undoing else self.output.flush())
            return await self._lease.post(operation, body | self.acceptance.fields(operation))
        finally:
            self.turns.add_busy(-1)


def _limit_in(fields: Json) -> Json:
    return {name: fields[name] for name in ("timeoutMs", "until") if name in fields}


def _failure(error: Exception) -> Json:
    fields = error_fields(error)
    return {"error": f"{fields['name']}: {fields['message']}", "errorFields": fields}
