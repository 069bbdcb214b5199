"""Logs in, takes runs, sends heartbeats, and drains."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import signal
import socket
from collections.abc import Callable, Coroutine, Sequence
from concurrent.futures import FIRST_COMPLETED, Future, wait
from typing import TYPE_CHECKING, Any, TypeVar, overload

from ._errors import InvalidRequest, NotAllowed, NotFound, OutcomeUnknown, TaskdError, Unavailable
from ._execution import execute
from ._http import AsyncHttp, Request, Server, path_of
from ._lease import Lease, logger
from ._model import Duration, Json, milliseconds, seconds
from ._threads import DaemonExecutor, start_daemon

if TYPE_CHECKING:
    from typing_extensions import Self

F = TypeVar("F", bound=Callable[..., Any])

# The answer to a heartbeat lists the runs to stop, so this is also how late a cancel or a timeout is noticed.
_HEARTBEAT_SECONDS = 1
# The server learns at the next take that a run was given up.
_TAKE_WAIT_MS = 10_000


class Worker:
    """Executes the runs of one app. Start it once: with `run`, `serve`, `with` or `async with`.

    `url` is as for `Client`. At most `slots` runs execute at once (up to 100). A drain waits `drain_timeout` for them,
    and then hands them back; keep that 5 s below the time after which the process is killed. If the server hears
    nothing for `lost_after` (3 s to 10 minutes, by default 30 s), it gives the runs to other workers.
    """

    def __init__(
        self,
        app: str,
        *,
        url: str | None = None,
        slots: int = 10,
        drain_timeout: Duration = 25,
        lost_after: Duration | None = None,
        name: str | None = None,
        tags: Sequence[str] = (),
        zone: str | None = None,
    ) -> None:
        self._app, self._url, self._slots = app, url, slots
        self._drain_timeout = seconds(drain_timeout)
        self._profile: Json = {"name": name or socket.gethostname(), "slots": slots, "tags": tags, "steps": True}
        if lost_after is not None:
            self._profile["silentMsMax"] = milliseconds(lost_after)
        if zone is not None:
            self._profile["zone"] = zone
        self._processors: dict[str, Callable[..., Any]] = {}
        self._executions: dict[asyncio.Task[None], Lease] = {}
        self._loop: asyncio.AbstractEventLoop | None = None
        self._session: str | None = None
        self._is_taking = False
        self._ready: Future[None] = Future()
        self._draining = asyncio.Event()

    @overload
    def processor(self, function: F, /) -> F: ...
    @overload
    def processor(self, /, *, name: str) -> Callable[[F], F]: ...
    def processor(self, function: F | None = None, /, *, name: str | None = None) -> F | Callable[[F], F]:
        """Registers a function under its own name, or under `name`.

        It gets a `Context`, or an `AsyncContext` if it is `async`, and then the run's arguments: a JSON object as
        keyword arguments, and any other value except null as one argument. Plain functions run in threads.
        """

        def register(function: F) -> F:
            if not callable(function):
                raise TypeError(f"{function!r} is no function: write @worker.processor(name={function!r})")
            key = name or function.__name__
            if key in self._processors:
                raise ValueError(f"there are two processors named {key!r}: give one of them another name")
            if self._loop is not None:
                raise RuntimeError(f"the worker has started: register {key!r} before that")
            self._processors[key] = function
            return function

        return register if function is None else register(function)

    def run(self) -> None:
        """Works until SIGTERM or SIGINT, and then drains. A second signal hands the runs back at once.

        Sets up logging to standard error, unless the program has configured it.
        """
        logging.basicConfig(level=logging.INFO, format="%(asctime)s %(levelname)s %(name)s: %(message)s")
        previous = {each: signal.getsignal(each) for each in (signal.SIGTERM, signal.SIGINT)}

        def restore() -> None:
            while previous:
                signal.signal(*previous.popitem())

        async def main() -> None:
            serving = asyncio.create_task(self.serve())

            def stop(*_: object) -> None:
                serving.get_loop().call_soon_threadsafe(serving.cancel if self._draining.is_set() else self.drain)

            for each in previous:
                signal.signal(each, stop)
            try:
                with contextlib.suppress(asyncio.CancelledError):
                    await serving
            finally:
                restore()

        if hasattr(os, "register_at_fork"):  # With these handlers, a child of `multiprocessing` would ignore SIGTERM.
            os.register_at_fork(after_in_child=restore)
        _run_loop(main)

    async def serve(self) -> None:
        """Works on the current event loop until `drain` has finished. Cancel it to hand the runs back at once.

        Outlasts outages of the server, but raises if the server refuses the login, for example with `NotAllowed`.
        """
        if self._loop is not None:
            raise RuntimeError("a worker can be started only once: create another one")
        if not self._processors:
            raise RuntimeError("the worker has no processors: decorate a function with @worker.processor")
        self._http = AsyncHttp(Server(self._url))
        self._loop = asyncio.get_running_loop()
        taking, beating = asyncio.create_task(self._take_runs()), asyncio.create_task(self._send_heartbeats())
        draining = asyncio.create_task(self._draining.wait())
        try:
            await asyncio.wait([taking, draining], return_when=asyncio.FIRST_COMPLETED)
            if taking.done():
                taking.result()
            await self._finish_runs(taking)
        finally:
            for task in (taking, beating, draining):
                task.cancel()
            await self._log_out()

    def drain(self) -> None:
        """Takes no more runs, and ends the worker when its runs have ended. Returns at once; any thread may call it."""
        if self._loop is None:
            self._draining.set()
        elif not self._loop.is_closed():
            self._loop.call_soon_threadsafe(self._draining.set)

    def __enter__(self) -> Self:
        """Works in a background thread, and drains at the end of the block. Returns when the worker has logged in."""
        self._ended = start_daemon("taskd worker", lambda: _run_loop(self.serve))
        wait([self._ready, self._ended], return_when=FIRST_COMPLETED)
        if self._ended.done():
            self._ended.result()
        return self

    def __exit__(self, *_: object) -> None:
        self.drain()
        self._ended.result()

    async def __aenter__(self) -> Self:
        """Like `with`, but on the current event loop."""
        self._serving = asyncio.create_task(self.serve())
        try:
            await asyncio.wait([asyncio.wrap_future(self._ready), self._serving], return_when=asyncio.FIRST_COMPLETED)
        except asyncio.CancelledError:
            self._serving.cancel()
            raise
        if self._serving.done():
            self._serving.result()
        return self

    async def __aexit__(self, *_: object) -> None:
        self.drain()
        await self._serving

    async def _take_runs(self) -> None:
        last_failure = ""
        while not self._draining.is_set():
            if len(self._executions) >= self._slots and self._executions:
                await asyncio.wait(self._executions, return_when=asyncio.FIRST_COMPLETED)
                continue
            try:
                await (self._log_in() if self._session is None else self._take(self._session))
                last_failure = ""
            except TaskdError as error:
                # Before the first login, only an outage is worth waiting for. Anything else is a wrong setting.
                is_outage = isinstance(error, Unavailable | OutcomeUnknown)
                if isinstance(error, NotAllowed | InvalidRequest) or not (is_outage or self._ready.done()):
                    raise
                if str(error) != last_failure:
                    logger.warning("%s; trying again each second", error)
                last_failure = str(error)
                await asyncio.sleep(1)

    async def _log_in(self) -> None:
        profile = {**self._profile, "processors": list(self._processors)}
        answer = await self._http.send(Request("POST", path_of("apps", self._app, "workers"), profile), 0)
        self._session = path_of("workers", answer["id"])
        logger.info("waiting for runs of %s as %s", self._app, answer["id"])
        if not self._ready.done():
            self._ready.set_result(None)

    async def _take(self, session: str) -> None:
        body = {"running": [each.run["leaseToken"] for each in self._leases(session)], "waitMs": _TAKE_WAIT_MS}
        self._is_taking = True
        try:
            answer = await self._http.send(Request("POST", f"{session}/take", body, timeout=20), 0)
        except NotFound as error:
            return self._lose(session, error)
        finally:
            self._is_taking = False
        for run in answer["runs"] if session == self._session else ():
            lease = Lease(self._http, session, run)
            task = asyncio.create_task(self._execute(lease, dict(self._executions)))
            self._executions[task] = lease
            task.add_done_callback(self._executions.pop)

    async def _execute(self, lease: Lease, earlier: dict[asyncio.Task[None], Lease]) -> None:
        # The server doesn't count the functions of a lost session, which may still execute, even for this very run.
        while len(earlier) >= self._slots or any(each.run["id"] == lease.run["id"] for each in earlier.values()):
            _, pending = await asyncio.wait(earlier, return_when=asyncio.FIRST_COMPLETED)
            earlier = {task: earlier[task] for task in pending}
        earlier.clear()  # Otherwise each execution would keep all those before it in memory.
        await execute(lease, self._processors[lease.run["processor"]])

    async def _send_heartbeats(self) -> None:
        while True:
            await asyncio.sleep(_HEARTBEAT_SECONDS)
            if (session := self._session) is None or not self._executions:
                continue
            try:
                answer = await self._http.send(Request("POST", f"{session}/heartbeat", timeout=10), 0)
            except NotFound as error:
                self._lose(session, error)
            except TaskdError as error:
                logger.debug("a heartbeat has failed: %s", error)
            else:
                for lease in self._leases(session):
                    if lease.run["leaseToken"] in answer["stop"]:
                        lease.stop("the run was cancelled or has timed out")

    def _leases(self, session: str) -> list[Lease]:
        return [each for each in self._executions.values() if each.session == session]

    def _lose(self, session: str, error: TaskdError) -> None:
        if session == self._session:
            logger.warning("logging in again, and giving up %d runs: %s", len(self._leases(session)), error)
            self._session = None
            for lease in self._leases(session):
                lease.abandon("the server has lost this worker")

    async def _finish_runs(self, taking: asyncio.Task[None]) -> None:
        logger.info("draining: waiting up to %g s for %d runs", self._drain_timeout, len(self._executions))
        if self._session is not None:
            # Let the server end the open take. Closing its connection could lose a run that is on its way.
            with contextlib.suppress(TaskdError):
                await self._http.send(Request("POST", f"{self._session}/drain", timeout=2), 0)
                if self._is_taking:
                    await asyncio.wait([taking], timeout=2)
        taking.cancel()
        if self._executions:
            await asyncio.wait(self._executions, timeout=self._drain_timeout)

    async def _log_out(self) -> None:
        try:
            if self._executions:
                logger.warning("handing back %d unfinished runs", len(self._executions))
                for lease in self._executions.values():
                    lease.abandon("the worker stops")
                await asyncio.wait(self._executions, timeout=1)
            if self._session is not None:
                await self._http.send(Request("DELETE", self._session, timeout=3), 0)
        except TaskdError as error:
            logger.warning("could not log out: %s", error)
        finally:
            await self._http.transport.aclose()


def _run_loop(work: Callable[[], Coroutine[Any, Any, None]]) -> None:
    async def main() -> None:
        with contextlib.closing(DaemonExecutor()) as executor:
            asyncio.get_running_loop().set_default_executor(executor)
            await work()

    try:
        asyncio.run(main())
    except SystemExit:
        logger.exception("the worker has ended, because a task has called sys.exit: raise an exception instead")
        raise
