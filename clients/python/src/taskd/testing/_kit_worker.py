"""The worker of one test. It executes the runs that the test's scheduler sends, as `Session` does for a real one."""

import asyncio
import contextlib
import contextvars
import logging
import math
import threading
import time
from collections import deque
from collections.abc import Awaitable, Callable, Coroutine
from concurrent.futures import Future
from typing import Any

from .._batch import in_batches
from .._error_classes import ErrorClasses, Kind, loaded_classes
from .._errors import InvalidRequest, NotFound, TaskdError, leaves_of
from .._execution import STOP_GRACE, is_async, perform, report
from .._lease import Lease
from .._model import Json
from .._payloads import Payload
from .._preparations import answer_preparation
from .._processor import Processor
from .._threads import Job, await_on
from ._kit_server import Channel
from ._outcome import Lists, error_of_end
from ._plan import Plan

_TICK_SECONDS = 0.05
_STOP_REASONS = {"cancelled": "the run was cancelled", "timed-out": "the attempt has timed out"}
_FAILURES = (Exception, BaseExceptionGroup, SystemExit, asyncio.CancelledError)
"""Any other error ends the test, such as `KeyboardInterrupt` or that of `pytest.fail`."""

executing: contextvars.ContextVar[KitWorker | None] = contextvars.ContextVar("taskd test", default=None)
"""The worker whose processor the current code belongs to."""


class KitWorker:
    """`start` gives a plain function a thread. `has_one_thread`: all plain functions get the same one."""

    channel: Channel | None = None
    _thread: threading.Thread | None = None
    """That of the event loop."""

    def __init__(self, plan: Plan, start: Callable[[Job], None], *, has_one_thread: bool = False) -> None:
        self.plan, self.lists = plan, Lists(plan)
        self._start = start
        self._needs_thread = has_one_thread and not all(map(is_async, plan.children.values()))
        self._cancel: threading.Event | None = plan.options.get("cancel")
        self._news: deque[Json] = deque()
        self._leases: dict[int, Lease] = {}
        """Those whose processors have not ended."""
        self._errors: dict[int, BaseException] = {}
        self._tasks: set[asyncio.Task[None]] = set()
        self.step_classes: set[Kind] = set()
        """The classes that a step has made or imported, and then raised. A new worker would lack them in a replay."""

    async def outcomes(
        self, drive: Callable[[], Awaitable[object]] | None = None
    ) -> list[tuple[Any, BaseException | None]]:
        """Returns the result and the error of each run. Call this once."""
        self._loop, self._thread = asyncio.get_running_loop(), threading.current_thread()
        self._context = contextvars.copy_context()
        self._context.run(executing.set, self)
        try:
            ended = self._begin()
            if drive:
                await drive()
                self.request("release", {})
            outcome = await asyncio.wrap_future(ended)
        finally:
            self.close(InvalidRequest("the test has ended: use the run only inside drive"))
            for lease in self._leases.values():
                lease.abandon("the test has ended", "worker-stops")
            if self._tasks:
                await asyncio.wait(self._tasks)
        self.lists.fill(outcome["lists"])
        if stuck := _failure_of(ended):
            raise stuck
        errors = [error_of_end(end, self._errors) for end in outcome["ends"]]
        return [
            (None, error) if error is not None else (Payload.of(end, "result"), None)
            for end, error in zip(outcome["ends"], errors, strict=True)
        ]

    def _begin(self) -> Future[Json]:
        self.channel = Channel(self._received)
        ended = self.channel.request("open", self.plan.opening)
        ended.add_done_callback(self._close_after_failure)
        if any("computed" in each for each in self.plan.opening["tasks"].values()):
            self._add_task(self._answer_preparations())
        return ended

    def _close_after_failure(self, ended: Future[Json]) -> None:
        """Otherwise an `advance` that is under way would never be answered."""
        if error := _failure_of(ended):
            self.close(error)

    def request(self, operation: str, body: Json) -> Future[Any]:
        """Any thread may call this."""
        assert self.channel
        self.pass_cancel()
        return self.channel.request(operation, body)

    def close(self, error: BaseException) -> None:
        """Ends the test with this error, unless it has ended. Any thread may call this."""
        if self.channel:
            self.channel.close(error)

    def pass_cancel(self) -> None:
        """If the test has set its option `cancel`, cancels the run, and stops the executions as the server says."""
        if self._cancel is None or not self._cancel.is_set() or self.channel is None or self.channel.error:
            return
        self.channel.request("cancel", {"handle": 0}).exception()  # The run may have ended.
        if threading.current_thread() is self._thread:
            self._take_news()
        else:
            await_on(self._loop, asyncio.sleep(0))
        self._cancel = None

    def _received(self, news: Json) -> None:
        if "warning" in news:
            return logging.getLogger("taskd.run").warning("%s", news["warning"])
        self._news.append(news)
        with contextlib.suppress(RuntimeError):  # The loop may be closed.
            self._loop.call_soon_threadsafe(self._take_news)

    def _take_news(self) -> None:
        while self._news and self.channel and not self.channel.error:
            news = self._news.popleft()
            self._take(news["runs"])
            for stop in news["stops"]:
                if lease := self._leases.get(stop["leaseToken"]):
                    lease.may_finish_step = stop["mayFinishStep"]
                    why = _STOP_REASONS.get(stop["cause"])
                    lease.stop(why, stop["cause"]) if why else lease.abandon("its worker was killed")

    def _take(self, runs: list[Json]) -> None:
        leases = [_KitLease(self, run) for run in runs]
        self._leases |= {each.token: each for each in leases}
        for lease in in_batches(leases):
            self._add_task(self._execute(lease))

    def _add_task(self, work: Coroutine[Any, Any, None]) -> None:
        def ended(task: asyncio.Task[None]) -> None:
            self._tasks.discard(task)
            if not task.cancelled() and (error := task.exception()):
                self.close(error)

        self._tasks.add(task := asyncio.Task(work, loop=self._loop, context=self._context.copy()))
        task.add_done_callback(ended)

    async def _execute(self, lease: Lease) -> None:
        is_child = "caller" in lease.run
        middleware = () if is_child else self.plan.options.get("middleware", ())
        endings = await perform(lease, self._processor_of(lease), middleware, self._start, STOP_GRACE)
        for each in lease.members:
            del self._leases[each.token]
            error = each.error
            # A flow must not be able to catch the failed assertion of a mock.
            if error is not None and (
                not isinstance(error, _FAILURES) or (is_child and isinstance(error, AssertionError))
            ):
                return self.close(error)
        await report(lease, endings)
        for each in lease.members:
            if each.error is not None and not is_child:
                self._errors[each.token] = each.error
            if each.is_abandoned and self.channel:
                self.channel.request("give-up", {"leaseToken": each.token})

    async def _answer_preparations(self) -> None:
        answers: list[Json] = []
        with contextlib.suppress(TaskdError):  # The test has ended.
            while True:
                asked = (await self._send("preparations", {"answers": answers}))["preparations"]
                answers = [answer_preparation(self.plan.tasks[each["processor"]], each) for each in asked]

    async def post(self, lease: Lease, operation: str, body: Json, retry_for: float) -> Any:
        if operation == "calls" and (name := body["run"]["processor"]) not in self.plan.children:
            self.close(AssertionError(f"the run calls {name!r}: add a function of its arguments to `children`"))
        if self._needs_thread and body.get("mayBeAtWork") is False and not is_async(self._processor_of(lease)):
            return {"entries": body["knownEntries"], "steps": [], "mustLeave": True}  # A child may need this thread.
        return await self._send(operation, {"leaseToken": lease.token, **body})

    def _processor_of(self, lease: Lease) -> Processor[..., Any]:
        return self.plan.children[lease.run["processor"]] if "caller" in lease.run else self.plan.processor

    async def _send(self, operation: str, body: Json) -> Any:
        assert self.channel
        answer = asyncio.wrap_future(self.request(operation, body))
        try:
            return await answer
        except BaseException as error:
            if error is self.channel.error:
                raise NotFound("the test has ended") from None
            raise

    def wake(self, lease: Lease, busy_ms: int | None, warning: str | None) -> None:
        fields = {"leaseToken": lease.token, "busyMs": busy_ms, "warning": warning}
        self.request("wakes", {name: each for name, each in fields.items() if each is not None})

    def throttled(self, lease: Lease, budget: str | None) -> None:
        """No run waits here for a slot, so none must be returned."""


def _failure_of(ended: Future[Json]) -> BaseException | None:
    if error := ended.exception():
        return error
    return AssertionError(stuck["message"]) if (stuck := ended.result().get("stuck")) else None


class _KitLease(Lease):
    session: KitWorker
    late_undo_seconds = 20
    """No test should wait an hour for a function that hangs."""
    has_stayed_for_work = False

    def __init__(self, session: KitWorker, run: Json) -> None:
        super().__init__(session, run)
        self.error_classes = ErrorClasses(session.step_classes)
        self._classes_before: set[Kind] = set()

    def count_steps(self, change: int) -> None:
        if not self.steps_executing:
            self._classes_before = loaded_classes()
        super().count_steps(change)

    def step_failed(self, error: Exception) -> None:
        raised = {kind for each in (error, *leaves_of(error)) for kind in type(each).__mro__}
        self.session.step_classes |= (raised & loaded_classes()) - self._classes_before

    async def post(self, operation: str, body: Json, *, retry_for: float = 30) -> Any:
        self.has_stayed_for_work |= body.get("mayBeAtWork", False)
        return await super().post(operation, body)

    def awaits_undoing(self, has_failed_for_good: bool) -> bool:
        self.session.pass_cancel()
        return super().awaits_undoing(has_failed_for_good)

    def await_stop(self, timeout: float | None) -> bool:
        """An event has no listeners, so code that waits for a stop must look at the option `cancel` now and then."""
        end = time.monotonic() + (math.inf if timeout is None else timeout)
        while True:
            self.session.pass_cancel()
            left = end - time.monotonic()
            if self.stopping.wait(max(0, min(left, _TICK_SECONDS))) or left <= 0:
                return self.stopping.is_set()

    def stay_longer(self, busy_ms: int) -> None:
        """Work outside steps gets one stay. A real worker doubles it up to a minute, also for an endless task."""
        if not self.has_stayed_for_work:
            self.wake(1, None)
