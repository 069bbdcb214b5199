"""Executes a task for Django's `ImmediateBackend`. It gets a scheduler only when it needs one.

It needs one for anything that is stored in its journal, such as a step, and for a restart. Its execution then goes on
as the first one of a `run_processor`.
"""

import asyncio
import contextlib
import sys
import threading
import uuid
from collections.abc import Callable
from concurrent.futures import Future, InvalidStateError
from datetime import UTC, datetime
from typing import Any, Unpack

from .._errors import NotFound, TaskdError
from .._lease import Lease
from .._model import ATTEMPTS_DEFAULT, Json
from ._kit_worker import KitWorker
from ._options import Options
from ._plan import Plan
from ._run import outcomes_here, outcomes_on_loop, result_of

_WITHOUT_JOURNAL = ("logs", "output", "payments", "throttles", "awaited-runs")
"""Nothing reads what these requests send, because the backend shows only a task's result."""


def run_now(function: Callable[..., Any], **options: Unpack[Options]) -> None:
    result_of(plan := Plan(function, [None], options), outcomes_here(plan, _ImmediateWorker)[0])


async def arun_now(function: Callable[..., Any], **options: Unpack[Options]) -> None:
    result_of(plan := Plan(function, [None], options), (await outcomes_on_loop(plan, _ImmediateWorker))[0])


class _ImmediateWorker(KitWorker):
    def __init__(self, *arguments: Any, **options: Any) -> None:
        super().__init__(*arguments, **options)
        self._ended: Future[Json] = Future()
        self._ended.set_running_or_notify_cancel()
        self._scheduled = asyncio.Event()
        self._stable_ids: dict[str, str] = {}
        """The code may have seen its own stable id, so that replaces the one of the scheduler until a restart."""
        self._skipped_values = 0
        self._defaults: Json | None = None
        """Only a later execution needs them, so they wait for the scheduler."""

    def _begin(self) -> Future[Json]:
        opening = self.plan.opening
        created = datetime.fromtimestamp(opening["startMs"] / 1_000, UTC).isoformat()
        run = {"id": "0:1", "leaseToken": -1, "app": opening["app"], "job": None, "deadline": None, "created": created}
        run |= {"attempt": 1, "attemptsMax": ATTEMPTS_DEFAULT, "steps": [], "entries": 0, "stableId": str(uuid.uuid4())}
        super()._take([opening["runs"][0] | run])
        self._first = self._leases[-1]
        return self._ended

    def _take(self, runs: list[Json]) -> None:
        if runs and not self._scheduled.is_set():
            run = runs.pop(0)
            self._stable_ids[run["stableId"]] = self._first.run["stableId"]
            self._first.run["idempotencyBase"] = run["idempotencyBase"]
            self._first.token = run["leaseToken"]
            self._leases = {each.token: each for each in self._leases.values()}
            self._scheduled.set()
        super()._take([run | {"stableId": self._stable_ids.get(run["stableId"], run["stableId"])} for run in runs])

    def close(self, error: BaseException) -> None:
        super().close(error)
        with contextlib.suppress(InvalidStateError):
            self._ended.set_exception(error)
        if threading.current_thread() is self._thread:
            self._scheduled.set()

    async def post(self, lease: Lease, operation: str, body: Json, retry_for: float) -> Any:
        if self.channel is None and not self._ended.done():
            if operation in _WITHOUT_JOURNAL:
                self._skipped_values += len(body.get("values", ()))
                return {"roomBytes": sys.maxsize}
            if operation == "defaults":
                self._defaults = body
                return None
            if operation == "reports" and "restart" not in body:
                return self._ended.set_result({"ends": [body | {"leaseToken": lease.token}], "lists": {}})
            self._schedule()
        await self._scheduled.wait()
        if self.channel is None:
            raise NotFound("the task has ended")
        if defaults := self._defaults:
            self._defaults = None
            await super().post(self._first, "defaults", defaults, retry_for)
        if operation == "output" and lease is self._first:
            body = body | {"index": body["index"] - self._skipped_values}
        return await super().post(lease, operation, body, retry_for)

    def _schedule(self) -> None:
        def pass_on(ended: Future[Json]) -> None:
            with contextlib.suppress(InvalidStateError):
                self._ended.set_exception(error) if (error := ended.exception()) else self._ended.set_result(
                    ended.result()
                )

        try:
            super()._begin().add_done_callback(pass_on)
        except TaskdError as error:
            self.close(error)
