"""Stands in for the server: keeps the steps of one run in memory, with a time of its own."""

from __future__ import annotations

import math
import sys
import threading
import time
import uuid
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Any, cast

from .._error_fields import error_fields
from .._journal import entry_name
from .._lease import Lease
from .._model import Duration, Json, milliseconds
from .._values import to_json
from ._output import MemoryOutput

_KINDS = {"steps": "step", "sleeps": "sleep", "waits": "waitFor", "calls": "call"}

Children = Mapping[str, Callable[[Any], object]]


@dataclass(frozen=True)
class Signal:
    """A signal that arrives `after` this time from the start of the run."""

    name: str
    value: Any = None
    after: Duration = 0


class MemoryRun:
    def __init__(self, fields: Json, signals: Sequence[Signal], children: Children, cancel: threading.Event) -> None:
        self._fields = {"app": "test", "job": None, "deadline": None, "leaseToken": 1, **fields}
        self._fields["idempotencyBase"] = str(uuid.uuid4())
        self._signals = sorted(signals, key=lambda each: milliseconds(each.after))
        self._children, self._cancel = children, cancel
        self._steps: dict[str, Json] = {}
        self._waits: dict[str, tuple[float, Json]] = {}
        """When each open wait ends, and how that changes its step."""
        self._now_ms, self._start_ms = 0.0, time.time() * 1000
        self.is_cancelled = False
        self.output = MemoryOutput()

    def taken(self) -> Json:
        self.output.leased()
        return {**self._fields, "steps": list(self._steps.values()), "isCancelled": self.is_cancelled}

    def answer(self, operation: str, body: Json) -> Json:
        if operation == "starts":
            return {"mayBegin": self.is_cancelled or not self._cancel.is_set()}
        if operation == "output":
            for each in body["values"]:
                self.output.add(each)
            return {"roomBytes": sys.maxsize}
        if operation == "throttles":
            return {}
        if operation == "patches":
            return {"patched": True}
        name = entry_name(body["name"], body.get("number", 1))
        tries = self._steps.pop(name, {}).get("tries", 0) + 1
        step = {**body, "name": name, "kind": _KINDS[operation], "state": "waiting", "value": body.get("result")}
        self._steps[name] = step
        if "error" in body:
            self.output.discard(name)
        if "retryAfterMs" in body:
            step.update(tries=tries, isDue=False)
            self._waits[name] = self._now_ms + body["retryAfterMs"], {"isDue": True}
        elif operation == "steps":
            step["state"] = "failed" if "error" in body else "succeeded"
        elif operation == "calls":
            self._waits[name] = self._now_ms + body["run"].get("delayMs", 0), {}
        elif self.is_cancelled:
            step["state"] = "cancelled"
        elif operation == "waits":
            step["signal"] = body["name"]
            self._waits[name] = self._end_of_wait(body)
        elif "until" in body:
            until_ms = datetime.fromisoformat(body["until"]).timestamp() * 1000
            self._waits[name] = until_ms - self._start_ms, {"state": "succeeded"}
        else:
            self._waits[name] = self._now_ms + body["delayMs"], {"state": "succeeded"}
        return step

    def resume(self) -> None:
        """Applies the cancel, or else ends the wait that is due first."""
        for each in self._steps.values():
            each["isSeen"] = True
        if self._cancel.is_set() and not self.is_cancelled:
            self.is_cancelled = True
            for name in [name for name, step in self._steps.items() if step["state"] == "waiting"] or ["taskd.cancel"]:
                self._steps[name] = {**self._steps.pop(name, {"name": name}), "state": "cancelled", "isSeen": False}
            self._waits.clear()
            return
        name = min(self._waits, key=lambda each: self._waits[each][0])
        due_ms, change = self._waits.pop(name)
        if due_ms == math.inf:
            raise AssertionError(f"the run would wait for {name!r} forever: add a Signal to `signals`")
        self._now_ms = max(self._now_ms, due_ms)
        step = self._steps.pop(name)
        self._steps[name] = step | (change or self._call(step["run"])) | {"isSeen": False}

    def _end_of_wait(self, body: Json) -> tuple[float, Json]:
        end_ms = self._now_ms + body.get("timeoutMs", math.inf)
        for each in self._signals:
            if each.name == body["name"] and milliseconds(each.after) <= end_ms:
                self._signals.remove(each)
                return milliseconds(each.after), {"state": "succeeded", "value": to_json(each.value)}
        return end_ms, {"state": "timed-out"}

    def _call(self, run: Json) -> Json:
        if run["processor"] not in self._children:
            raise AssertionError(f"the run calls {run['processor']!r}: add a function of its arguments to `children`")
        try:
            return {"state": "succeeded", "value": to_json(self._children[run["processor"]](run["arguments"]))}
        except AssertionError:
            raise
        except Exception as error:
            return {"state": "failed", "error": f"{type(error).__name__}: {error}", "errorFields": error_fields(error)}


class MemoryLease(Lease):
    def __init__(self, memory: MemoryRun) -> None:
        super().__init__(cast(Any, None), to_json(memory.taken()))
        self._memory = memory
        self.error: BaseException | None = None

    def throttled(self, budget: str | None) -> None:
        pass

    def note_error(self, error: BaseException) -> None:
        self.error = error

    async def post(self, operation: str, body: Json, **options: Any) -> Any:
        return to_json(self._memory.answer(operation, to_json(body)))

    def write(self, text: str) -> None:
        """The records still reach the logger "taskd.run"."""

    def set_progress(self, done: float, text: str) -> None:
        pass
