"""Polls a run until it has a result, and raises if it will never have one."""

import math
import time
from contextlib import ExitStack

from .._answers import (
    Run,
)
from .._errors import Conflict, InvalidRequest, NotFound, ResultTimeout, RunFailed, TaskdError
from .._http import Request, path_of
from .._journal import calling_run
from .._model import Duration, seconds
from .._result_waits import result_wait


class ResultWait(ExitStack):
    """One call's wait for the end of a run: it makes each poll's request, and judges the answer."""

    def __init__(self, run_id: str, timeout: Duration | None, processor: str | None) -> None:
        """If `processor` is given, `is_over` raises `Conflict` for a run of another processor."""
        super().__init__()
        self._processor = processor
        self.run_id, self._is_reported = run_id, False
        self._end = math.inf if timeout is None else time.monotonic() + seconds(timeout)
        self._own_id, self._is_timed = (calling_run() or {}).get("id"), timeout is not None
        # In a processor the first poll is short, because its answer shows whether the wait is a deadlock.
        self._poll_seconds = 1 if self._own_id else 30

    def request(self) -> Request:
        wait_ms = math.ceil(1000 * max(0, min(self._poll_seconds, self._end - time.monotonic())))
        self._poll_seconds = 30
        return self.request_for(wait_ms)

    def request_for(self, wait_ms: int) -> Request:
        path = f"{path_of('runs', self.run_id)}?waitMs={wait_ms}"
        return Request("GET", path, repeatable=True, end=self._end, held=wait_ms / 1000)

    def goes_on(self) -> None:
        """Reports a processor's wait to its worker, once the first poll has not ended it."""
        if self._own_id and not self._is_reported:
            self._is_reported = True
            self.enter_context(result_wait(self.run_id, is_timed=self._is_timed))

    def is_over(self, run: Run) -> bool:
        # A parent may show its summary's processor.
        if self._processor not in (None, run.processor) and "parts" not in run.raw:
            other = Conflict(f"run {run.id} belongs to {run.processor!r}, so it has no result of {self._processor!r}")
            other.code = "CONFLICT"
            raise other
        if run.duplicate_of:
            self.run_id = run.duplicate_of
            return False
        if not run.has_ended:
            reason = run.raw.get("waitReason", {})
            if reason.get("code") == "runDeadlock":
                reason = reason.get("first") or {}
            is_in_line = reason.get("code") in ("orderTurn", "debounceTurn", "jobTurn", "descendantEnd")
            if is_in_line and not self._is_timed and f"{reason.get('shard')}:{reason.get('run')}" == self._own_id:
                raise InvalidRequest(
                    f"run {run.id} can't start until this processor's run {self._own_id} has ended, so result() would"
                    " wait for ever: don't wait for it, or give it another key or job"
                )
            if time.monotonic() >= self._end:
                raise ResultTimeout(
                    f"run {run.id} is still {run.state}" + (f": {run.waits_for}" if run.waits_for else "")
                )
            return False
        if run.is_erased:
            error = NotFound(f"run {run.id} was erased, so it has no result")
            error.code = "NOT_FOUND"
            raise error
        if run.state != "SUCCEEDED":
            raise RunFailed(run)
        if "resultBytes" in run.raw:
            raise TaskdError(f"the result of run {run.id} is too large for the HTTP API: read it with taskctl")
        if run.result is None and "warning" in run.raw:
            raise TaskdError(f"run {run.id} has succeeded, but: {run.raw['warning']}")
        return True
