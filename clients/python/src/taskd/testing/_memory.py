"""Stands in for the server: keeps the steps of one run in memory, with a time of its own."""

import asyncio
import functools
import json
import math
import sys
import threading
import time
import uuid
from collections.abc import Callable, Mapping, Sequence
from contextvars import ContextVar, copy_context
from datetime import UTC, datetime
from typing import Any, NamedTuple, cast

from .._error_fields import error_fields
from .._errors import AttemptStopped, Cancelled
from .._lease import Lease
from .._model import Json
from .._numbered import time_entry
from .._packing import json_text, pack
from .._payloads import Payload
from .._turns import entry_name, list_entry
from ._mailbox import MemoryMailbox, Signal
from ._marks import MemoryMarks, Problem, UndoIncomplete
from ._output import MemoryOutput
from ._payments import MemoryPayments

_KINDS = {"steps": "step", "sleeps": "sleep", "waits": "waitFor", "calls": "call"}
_TICK_MS = 50
_LATE_FAILURES_MAX = 3
_WORK_MS_MAX = 3_000
"""How long the executions of one run stay, in real time, for work outside steps. With an endless task, each would."""
_WORK_MS_MIN = 100
"""How long each stays after that."""
_FEW_WAITS = 10
"""With more open waits, the run leaves only once. An execution after each would cost the square of their number."""

Children = Mapping[str, Callable[..., object]]
child_runs: ContextVar[list[MemoryRun]] = ContextVar("taskd child runs")
"""Collects the runs that stand for the current call's child. The test's own function may begin them."""


class _End(NamedTuple):
    """When an open wait ends, and how that changes its step."""

    due_ms: float
    change: Json
    rank: float = math.inf
    """Among ends at the same time. Signals keep their order, and come before a delay, but after a given time."""


class MemoryRun:
    def __init__(
        self,
        fields: Json,
        signals: Sequence[Signal],
        sent_value: Callable[[Signal], Payload],
        children: Children,
        cancel: threading.Event,
        payments: MemoryPayments,
        finish_within_ms: float,
    ) -> None:
        start_ms = time.time_ns() // 1_000_000
        self._fields = {"app": "test", "job": None, "deadline": None, "leaseToken": 1, **fields}
        self._fields["created"] = datetime.fromtimestamp(start_ms / 1000, UTC).isoformat()
        self._children, self._cancel, self._payments = children, cancel, payments
        self._sent_value = sent_value
        self._now_ms, self._start_ms, self._finish_within_ms = 0.0, start_ms, finish_within_ms
        self._begin_journal()
        self._is_woken = False
        self._test_context = copy_context()
        self._test_failure: BaseException | None = None
        self.work_ms_left = _WORK_MS_MAX
        self.is_cancelled = self._is_overdue = self._has_restarted = False
        self.output, self.mailbox = MemoryOutput(), MemoryMailbox(signals)

    def _begin_journal(self) -> None:
        self._fields["idempotencyBase"] = str(uuid.uuid4())
        self._fields["stableId"] = str(uuid.uuid4())
        self._fields.pop("hasAcceptedArguments", None)
        self._fields.pop("defaults", None)
        self._deadline_ms = self._now_ms + self._finish_within_ms
        self._marks = MemoryMarks()
        self._steps: dict[str, Json] = {}
        self._waits: dict[str, _End] = {}
        self._limits: dict[str, _End] = {}
        """How each wait for signals ends without one."""
        self._refusal: Json | None = None
        self._entries = self._taken_entries = self._seen_entries = 0
        self._late_failures = 0
        self._has_left_many_waits = False

    def taken(self) -> Json:
        self.output.leased()
        self._taken_entries = self._fields["entries"] = self._entries
        self._is_woken = False
        run = {**self._fields, "steps": list(self._steps.values()), "isCancelled": self.is_cancelled}
        self._marks.execution_ended()
        return run | {"isUndoing": True, "undos": self.undos} if self.is_cancelled and self.is_marked else run

    @property
    def has_entries(self) -> bool:
        """Otherwise the run is not executed again after a cancel."""
        return self._entries > 0 or self._has_restarted

    @property
    def is_marked(self) -> bool:
        return bool(self._marks.names)

    @property
    def undos(self) -> list[Json]:
        return self._marks.undos(self._steps)

    @property
    def problems(self) -> dict[str, Problem]:
        return self._marks.problems(self._steps)

    @property
    def must_stop(self) -> bool:
        """The run was cancelled or is overdue, and its code has not been told."""
        return not self.is_cancelled and (self._cancel.is_set() or self._now_ms >= self._deadline_ms)

    @property
    def stop_error(self) -> Exception:
        if self._is_overdue:
            return AttemptStopped("timed-out", "the run has not ended within its finish_within")
        return Cancelled("the run was cancelled")

    def stop(self) -> None:
        """Ends the open waits, as after a cancel."""
        self.is_cancelled, self._is_overdue = True, self.must_stop and not self._cancel.is_set()
        waiting = [name for name, each in self._steps.items() if each["state"] == "waiting"]
        for name in [each for each in waiting if self._steps[each].get("cancellable", True)] or ["taskd.cancel"]:
            self._store(name, {"kind": "step", **self._steps.get(name, {}), "state": "cancelled"})
            self._waits.pop(name, None)

    def accept(self, body: Json) -> None:
        """Takes the field "accepted" out of a request."""
        accepted = body.pop("accepted", {})
        if accepted.get("arguments"):
            self._fields["hasAcceptedArguments"] = True
        if "defaults" in accepted:
            self._fields["defaults"] = accepted["defaults"]
        for name in accepted.get("waits", ()):
            self._steps[name]["isAccepted"] = True

    def answer(self, operation: str, body: Json) -> Json:
        self.accept(body)
        if operation == "starts":
            may_begin = "enclosing" in body or not self.must_stop
            if may_begin and "uses" in body:
                self._payments.pay(body["name"], body["uses"])
            return {"mayBegin": may_begin} | (self._mark(body["name"]) if may_begin and "hasUndo" in body else {})
        if operation == "calls" and self.must_stop:
            return {"name": body["name"], "kind": "call", "state": "waiting"}
        if operation == "try-ends":
            self._marks.ended(body["name"], body)
            return {}
        if operation == "payments":
            self._payments.change(self._fields["id"], body)
            return {}
        if operation == "output":
            for each in body["values"]:
                self.output.add(each)
            return {"roomBytes": sys.maxsize}
        if operation in ("throttles", "awaited-runs"):
            return {}
        if operation == "patches":
            name = f"taskd.patched {body['name']}"
            if name not in self._steps:
                self._store(name, {"kind": "step", "state": "succeeded", "value": not self._has_passed(body["trail"])})
            return {"patched": self._steps[name]["value"]}
        if operation == "wait-groups":
            return {"steps": self._open_group(body)}
        if operation == "waits":
            return self._open_group({"waits": [body], "sleeps": []})[0]
        if operation == "statuses":
            self.mailbox.statuses.append(Payload.of(body, "value").value())
            return self.answer("steps", {"name": f"taskd.status #{body['number']}"})
        if operation == "replies":
            answer = {"error": body["error"]} if "error" in body else {"value": Payload.of(body, "value").value()}
            self.mailbox.reply(body["wait"], answer)
            return self.answer("steps", {"name": f"taskd.reply {body['wait']}"})
        if operation == "times":
            return self.answer("steps", {"name": time_entry(body["number"]), "ended": self._time_at(self._now_ms)})
        if operation == "cancels":
            return self._cancel_part(body)
        if operation == "signal-refusals":
            self._refusal = None if self.is_cancelled else body
            return {"mustLeave": not self.is_cancelled}
        return self._add(operation, body)

    def _time_at(self, at_ms: float) -> str:
        return datetime.fromtimestamp((self._start_ms + at_ms) / 1000, UTC).isoformat()

    def _cancel_part(self, body: Json) -> Json:
        name = entry_in(body)
        # A signal that has arrived has ended its wait.
        while name in self._waits and "sent" in self._waits[name].change and self._waits[name].due_ms <= self._now_ms:
            self._end_next_wait()
        step = self._steps.get(name, {**body, **_signal_fields(body), "state": "waiting"})
        if step["state"] != "waiting":
            return step
        self._waits.pop(name, None)
        self.mailbox.give_back(name)
        self._marks.ended(name, {**body, "error": "cancelled"})
        return self._store(name, {**step, "state": "cancelled", "isOwnCancel": True})

    def _set_aside(self, refusal: Json) -> None:
        name = refusal["wait"]
        self.mailbox.set_aside(name, refusal["error"])
        step = self._store(name, {**self._steps[name], "state": "waiting"})
        self._waits[name] = self._end_of_wait(name, step.get("signals") or [step["signal"]], step.get("about"))

    def _add(self, operation: str, body: Json) -> Json:
        name = entry_in(body)
        if operation == "waits" and name in self._steps:
            return self._steps[name]
        tries = self._steps.get(name, {}).get("tries", 0) + 1
        value = Payload.of(body, "result").fields("value")
        step = self._store(name, {**body, "kind": _KINDS[operation], "state": "waiting", **value})
        if operation == "waits":
            step |= _signal_fields({**body, "kind": "waitFor"})
        if "hasUndo" in body:
            self._marks.names.add(name)
        self._marks.ended(name, body)
        if "afterEntries" in body:
            step["place"] = body["afterEntries"] - 0.5
        if "error" in body:
            self.output.discard(name)
        if "retryAfterMs" in body:
            step.update(tries=tries, isDue=False)
            self._waits[name] = _End(self._now_ms + body["retryAfterMs"], {"isDue": True})
        elif operation == "steps":
            step["state"] = "failed" if "error" in body else "succeeded"
        elif operation == "calls":
            self._waits[name] = _End(self._now_ms + body["run"].get("delayMs", 0), {})
        elif self.is_cancelled:
            step["state"] = "cancelled"
        elif operation == "waits":
            self._limits[name] = self._timer(body.get("until"), body.get("timeoutMs", math.inf), {"state": "timed-out"})
            self._waits[name] = self._end_of_wait(name, body.get("names") or [body["name"]], body.get("about"))
        else:
            self._waits[name] = self._timer(body.get("until"), body.get("delayMs", 0), {"state": "succeeded"})
        return step

    async def changes(self, body: Json) -> Json:
        """While the run executes, its waits end in real time. It lingers only for work outside steps."""
        known, stay_ms = body["knownEntries"], math.inf
        if "lingers" in body:
            busy_ms = self._fields.get("busyMs", 0)
            stay_ms = max(self.work_ms_left, 2 * busy_ms + _WORK_MS_MIN) if body["mayBeAtWork"] else 0
        while known >= self._entries:
            if stay_ms <= 0:
                if body["mayBeAtWork"] or not self._end_one_of_many_waits():
                    return {"entries": known, "steps": [], "mustLeave": True}
            elif self._next_due_ms() <= self._now_ms and not self.must_stop:
                self._end_next_wait()
            else:
                await asyncio.sleep(_TICK_MS / 1_000)
                self._now_ms, stay_ms = self._now_ms + _TICK_MS, stay_ms - _TICK_MS
                self.work_ms_left -= _TICK_MS * ("lingers" in body)
        return {"entries": self._entries, "steps": [each for each in self._steps.values() if each["index"] >= known]}

    def _end_one_of_many_waits(self) -> bool:
        """Does what `resume` would, while the execution stays. Returns False if the run must leave instead."""
        self._has_left_many_waits &= len(self._waits) > _FEW_WAITS
        is_disturbed = self.must_stop or self._is_woken or self._refusal or self._test_failure
        if not self._has_left_many_waits or is_disturbed or self._next_due_ms() >= self._deadline_ms:
            return False
        try:
            self._test_context.run(self._end_next_wait)
        except BaseException as error:  # The flow must not be able to catch a failed assertion of a child.
            self._test_failure = error
        return self._test_failure is None

    def wake(self, busy_ms: int) -> None:
        self._late_failures += not busy_ms
        self._is_woken |= busy_ms > 0 or self._late_failures <= _LATE_FAILURES_MAX
        self._fields["busyMs"] = max(self._fields.get("busyMs", 0), busy_ms)

    def resume(self) -> None:
        """Applies the cancel, or else ends the wait that is due first, unless a branch has woken the run."""
        if self._test_failure:
            raise self._test_failure
        self._has_left_many_waits = len(self._waits) > _FEW_WAITS
        if refusal := self._refusal:
            self._refusal = None
            return self._set_aside(refusal)
        self._seen_entries = self._entries
        for each in self._steps.values():
            each["isSeen"] = True
        if not (self.is_cancelled or self._is_woken) and self._deadline_ms < self._next_due_ms():
            self._now_ms = self._deadline_ms
        if self.must_stop:
            self.stop()
        elif not self._is_woken:
            self._end_next_wait()

    def succeeded(self, report: Json) -> None:
        self.mailbox.end(report.get("unreadWaits", ()))
        self.output.end_repeats()
        for name in {each["step"] for each in self.output.kept if "step" in each} - self._steps.keys():
            self.output.discard(name)

    def restart(self, report: Json) -> None:
        self.succeeded(report)
        self.output.restarted()
        self._has_restarted = True
        self._fields.pop("argumentsTypes", None)
        self._fields |= {**Payload.of(report, "arguments").fields("arguments"), "attempt": 1, "busyMs": 0}
        self._begin_journal()

    @property
    def unread_signals(self) -> list[Signal]:
        return self.mailbox.unread(self._now_ms)

    def _mark(self, name: str) -> Json:
        self._marks.begin(name)
        self._entries += 1
        key = uuid.uuid5(uuid.UUID(self._fields["idempotencyBase"]), name)
        return {"index": self._entries - 1, "idempotencyKey": str(key)}

    def _next_due_ms(self) -> float:
        return min((each.due_ms for each in self._waits.values()), default=math.inf)

    def _next_wait(self) -> str:
        return min(self._waits, key=lambda each: (self._waits[each].due_ms, self._waits[each].rank))

    def _end_next_wait(self) -> None:
        due_ms, change, _ = self._waits.pop(name := self._next_wait())
        if due_ms == math.inf:
            awaited = self._steps[name].get("signals", name)
            refused = "".join(f". One was set aside: {each['error']}" for each in self.mailbox.refused[-1:])
            raise AssertionError(f"the run would wait for {awaited!r} forever: add a Signal to `signals`{refused}")
        self._now_ms = max(self._now_ms, due_ms)
        step = self._steps[name]
        self._store(name, step | (change or self._call(name, step)))

    def _store(self, name: str, step: Json) -> Json:
        index, self._entries, self._late_failures = self._entries, self._entries + 1, 0
        first = self._steps.pop(name, {}).get("first", index)
        self._steps[name] = {**step, "name": name, "first": first, "index": index, "place": index, "isSeen": False}
        return self._steps[name]

    def _has_passed(self, trail: list[str]) -> bool:
        """The server's rule `hasPassed`, in src/model/flow-rules.ts."""
        earlier = {name: each for name, each in self._steps.items() if each["first"] < self._taken_entries}
        asked: dict[str, int] = {}
        place, asks_before, is_on_new_work = -1, 0, False
        for name in trail:
            if name not in asked:
                asked[name] = len(asked)
                continue
            asks_before, is_on_new_work = len(asked), name not in earlier or earlier[name]["state"] == "waiting"
            place = place if is_on_new_work else max(place, earlier[name]["place"])
        is_prompt = not self._fields.get("busyMs")
        if is_prompt and not is_on_new_work and self._seen_entries > max(0, place):
            return True
        return any(
            name not in asked or (is_prompt and asked[name] >= asks_before and not name.startswith("taskd.patched "))
            for name, each in earlier.items()
            if each["first"] > place and name != "taskd.cancel"
        )

    def _open_group(self, body: Json) -> list[Json]:
        """A wait with a list ends at once if its signal has arrived, so that a long inbox needs few executions."""
        names = [self._add(kind, each)["name"] for kind in ("waits", "sleeps") for each in body[kind]]
        is_due = self._next_due_ms() <= self._now_ms and not (self.must_stop or self.is_cancelled)
        if is_due and names == [self._next_wait()] and "signals" in self._steps[names[0]]:
            self._end_next_wait()
        return [self._steps[each] for each in names]

    def _end_of_wait(self, name: str, signals: Sequence[str], about: str | None) -> _End:
        end = self._limits[name]
        before_ms = end.due_ms if "until" in self._steps[name] else end.due_ms + 1
        if (arrival := self.mailbox.take(name, signals, about, before_ms)) is None:
            return end
        signal = self.mailbox.signals[arrival.index]
        change = {"state": "succeeded", "signal": signal.name, "sent": self._time_at(arrival.at_ms)}
        change |= self._sent_value(signal).copy().fields("value")
        return _End(arrival.at_ms, change, arrival.index)

    def _timer(self, until: str | None, delay_ms: float, change: Json) -> _End:
        if until is None:
            return _End(self._now_ms + delay_ms, change)
        return _End(round(datetime.fromisoformat(until).timestamp() * 1000) - self._start_ms, change, -1)

    def _call(self, name: str, step: Json) -> Json:
        run, children = step["run"], list[MemoryRun]()
        if run["processor"] not in self._children:
            raise AssertionError(f"the run calls {run['processor']!r}: add a function of its arguments to `children`")
        token, is_incomplete = child_runs.set(children), False
        try:
            result = self._children[run["processor"]](Payload.of(run, "arguments"))
            end = {"state": "succeeded", **pack(result, "the result", "result").copy().fields("value")}
        except AssertionError:
            raise
        except Exception as error:
            is_incomplete = isinstance(error, UndoIncomplete)
            end = {"state": "failed", "error": f"{type(error).__name__}: {error}", "errorFields": error_fields(error)}
        finally:
            child_runs.reset(token)
        has_undos = "keep" not in step and any(each._marks.has_undos(each._steps) for each in children)
        self._marks.child_ended(
            name, is_incomplete=is_incomplete, has_undos=has_undos, has_succeeded="error" not in end
        )
        return end


def entry_in(body: Json) -> str:
    """The name of the entry that a request is about."""
    return list_entry(body["number"]) if "names" in body else entry_name(body.get("name", ""), body.get("number", 1))


def _signal_fields(body: Json) -> Json:
    if body["kind"] != "waitFor":
        return {}
    return {"isChecked": True} | ({"signals": body["names"]} if "names" in body else {"signal": body["name"]})


def _sent(body: Json) -> Any:
    return json.loads(json_text(body))


class MemoryLease(Lease):
    late_undo_seconds = 20
    """No test should wait an hour for a function that hangs."""

    def __init__(self, memory: MemoryRun) -> None:
        super().__init__(cast(Any, None), _sent(memory.taken()))
        self._memory, self._loop_thread = memory, threading.current_thread()

    def awaits_undoing(self, has_failed_for_good: bool) -> bool:
        return has_failed_for_good or self._memory.must_stop

    def await_stop(self, timeout: float | None) -> bool:
        """Only code that looks for a cancel gets it during its execution, so that no test depends on timing."""
        end = time.monotonic() + (math.inf if timeout is None else timeout)
        while not self.stopping.is_set():
            if self._memory.must_stop:
                self._cancel()
            elif (left := end - time.monotonic()) > 0:
                self.stopping.wait(min(left, _TICK_MS / 1_000))
            else:
                return False
        return True

    def _cancel(self) -> None:
        self.may_finish_step = True
        stop = functools.partial(self.stop, "the run was cancelled", "cancelled")
        if threading.current_thread() is self._loop_thread:
            return stop()
        self.loop.call_soon_threadsafe(stop)
        self.stopping.wait(_TICK_MS / 1_000)

    def throttled(self, budget: str | None) -> None:
        pass

    def wake(self, busy_ms: int | None, warning: str | None) -> None:
        if busy_ms is not None:
            self._memory.wake(busy_ms)

    def stay_longer(self, busy_ms: int) -> None:
        if self._memory.work_ms_left > 0:
            self._memory.wake(1)

    async def post(self, operation: str, body: Json, **options: Any) -> Any:
        if operation == "changes":
            return _sent(await self._memory.changes(body))
        return _sent(self._memory.answer(operation, _sent(body)))

    def write(self, text: str) -> None:
        """The records still reach the logger "taskd.run"."""

    def set_progress(self, done: float, text: str) -> None:
        pass
