"""A worker's session: exchanges reports for runs, and outlasts its servers.

If a request gets no answer, the login ends, and its later answers are ignored. The next login lists each run that has
begun here and whose end is not on disk. The server keeps these, and knows that no other run has begun.
"""

import asyncio
import contextlib
import itertools
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any

from ._batch import in_batches
from ._declarations import with_fitting_schemas
from ._errors import InvalidRequest, NotAllowed, NotFound, OutcomeUnknown, TaskdError, Unavailable
from ._http import AsyncHttp, Request, path_of
from ._job_sync import log_warnings
from ._late_branches import wake_unfinished
from ._lease import Lease, logger
from ._model import Json, encode
from ._shared_requests import SharedRequests
from ._slots import AHEAD_MAX, Slots
from ._throttle import Scope, scope_of, scopes_of

_BATCH_MAX = 200
_BATCHED_BYTES_MAX = 4_096
# While runs are waiting for a slot, a report waits this long for others.
_GATHER_SECONDS = 0.01
# After an answer with runs, the next exchange waits this long, so that it can carry the report of a short one.
_SHORT_RUN_SECONDS = 0.002
# How long an answer may be late, before the worker logs in again.
_PATIENCE_SECONDS = 5
# The same, if there is another server. Leases last for 10 s, and a login can take 5 s while a server hangs.
_CLUSTER_PATIENCE_SECONDS = 2
_LOGINS_PER_REQUEST_MAX = 10


class _Changed(OutcomeUnknown):
    """Ends a login, because only a new one can tell the server the worker's slots and processors."""


class _Login:
    def __init__(self, http: AsyncHttp, login_id: str, slots: int, processors: list[str]) -> None:
        self._http, self.id, self.path, self.slots = http, login_id, path_of("workers", login_id), slots
        self.processors = processors
        path = f"{self.path}/requests"
        self._requests = SharedRequests(lambda data: http.send(Request("POST", path, data), 0), self.end)
        self.ended: asyncio.Future[TaskdError] = asyncio.get_running_loop().create_future()
        self.exchanges: set[asyncio.Task[None]] = set()
        self.unsent: dict[int, None] = {}
        """The lease tokens of the ends to send, in order."""
        self.received: set[int] = set()
        """The ends that the server has in memory."""
        self.returned: list[int] = []
        self.suspects: set[int] = set()
        """The ends of a refused exchange. Each is sent alone, to find the bad report."""

    @property
    def is_changed(self) -> bool:
        return self.ended.done() and isinstance(self.ended.result(), _Changed)

    def end(self, error: TaskdError) -> None:
        if not self.ended.done():
            self.ended.set_result(error)
            self._requests.close(OutcomeUnknown(str(error)))
            for each in self.exchanges:
                each.cancel()

    def post(self, operation: str, data: bytes) -> Awaitable[Any]:
        """Tries a request for a run once. The login must not have ended."""
        return self._requests.send(operation, data, lambda: self._send(operation, data))

    async def _send(self, operation: str, data: bytes) -> Any:
        if not self.ended.done():
            request = Request("POST", f"{self.path}/{operation}", data)
            sending = asyncio.create_task(self._http.send(request, 0))
            try:
                await asyncio.wait([sending, self.ended], return_when=asyncio.FIRST_COMPLETED)
                if sending.done():
                    return sending.result()
            finally:
                sending.cancel()
        raise OutcomeUnknown(str(self.ended.result()))


class Session:
    def __init__(
        self, http: AsyncHttp, app: str, profile: Json, execute: Callable[[Lease], Coroutine[Any, Any, None]]
    ) -> None:
        self._http, self._app = http, app
        self._profile = {**profile, "resumable": True}
        self.slots = Slots(profile["slots"], execute, self._release)
        self._loop = asyncio.get_running_loop()
        self._login: _Login | None = None
        self._leases: dict[int, Lease] = {}
        self._ends: dict[int, bytes | None] = {}
        """The reports that are not known to be on disk. None stands for a run that was given up."""
        self._throttles: dict[int, Scope] = {}
        """The throttles that are not known to be on disk, by lease token. The server may still send their runs."""
        self._wakes: set[asyncio.Task[None]] = set()
        self._changed, self._logged_in = asyncio.Event(), asyncio.Event()
        self._gathering: asyncio.TimerHandle | None = None
        self._patience_min = _CLUSTER_PATIENCE_SECONDS if len(http.server.endpoints) > 1 else _PATIENCE_SECONDS
        self._patience = self._patience_min
        self._is_draining = False
        self._is_urgent = self._has_new_runs = False
        self._accepted_tasks: Json = {}
        """The declarations in the last login."""
        self.is_connected = False
        self.delay_cause = "the server has not yet accepted the worker and its declarations"
        """Why there is no login."""

    async def keep(self, logged_in: Callable[[], object], troubled: Callable[[TaskdError], object]) -> None:
        """Logs in whenever that is needed. Calls `logged_in` the first time. Raises if the server refuses the login."""
        last_failure = ""
        while True:
            is_first = self._login is None
            try:
                login = await self._log_in()
            except TaskdError as error:
                # Before the first login, only an outage is worth waiting for. Anything else is a wrong setting.
                is_outage = isinstance(error, Unavailable | OutcomeUnknown)
                has_new_tasks = self._profile.get("tasks", {}) != self._accepted_tasks
                if isinstance(error, InvalidRequest) and has_new_tasks and not is_first:
                    # The task was found late. A bad declaration stops only a start.
                    logger.error("going on without the new declarations: %s", error)
                    self._profile["tasks"] = self._accepted_tasks
                    continue
                if isinstance(error, NotAllowed | InvalidRequest) or (is_first and not is_outage):
                    raise
                if error.code == "QUOTA" and self._login and self._profile["slots"] > self._login.slots:
                    logger.warning("keeping %d slots: %s", self._login.slots, error)
                    self.resize(self._login.slots)
                    continue
                self.is_connected, self.delay_cause = False, str(error)
                if str(error) != last_failure:
                    logger.warning("%s; trying again", error)
                    troubled(error)
                last_failure = str(error)
                await asyncio.sleep(0.5)
                continue
            last_failure, self.is_connected = "", True
            if is_first:
                logged_in()
            failure = await asyncio.shield(login.ended)
            self.slots.return_waiting()
            log = logger.info if isinstance(failure, _Changed) else logger.warning
            log("logging in again, and keeping %d runs: %s", len(self._leases), failure)
            if not isinstance(failure, _Changed):
                self.is_connected = False
                troubled(failure)
            await asyncio.sleep(0.1)

    async def declaring_login(self) -> str:
        """Waits until the worker has a login in which the server has taken its declarations. Returns its path."""
        while True:
            if (login := self._login) and not login.ended.done() and self._accepted_tasks:
                return login.path
            self._logged_in.clear()
            await self._logged_in.wait()

    def resize(self, slots: int) -> None:
        self._profile["slots"] = slots
        if self._login and self._login.slots != slots:
            self._renew(self._login, f"the worker has {slots} slots now")
        self.slots.resize(slots)

    def offer(self, processors: list[str], tasks: Json | None = None) -> None:
        """`tasks` has the declarations of the new ones."""
        self._profile["processors"] = processors
        if tasks:
            self._profile["tasks"] = with_fitting_schemas(self._profile.get("tasks", {}) | tasks)
        if self._login and self._login.processors != processors:
            self._renew(self._login, f"the worker has {len(processors)} processors now")

    def _renew(self, login: _Login, why: str) -> None:
        if not self._is_draining:
            login.end(_Changed(why))
            self.slots.return_waiting()

    def drain(self) -> None:
        self._is_draining = True
        self.slots.return_waiting()
        self._hurry()

    async def drained(self) -> None:
        """Returns when all runs have ended, their reports are on disk, and no answer with runs can be on its way."""
        # After a change, only the next login tells the server which of the runs that it has sent have not begun.
        while (
            self.slots.executions or self._ends or (self._login and (self._login.exchanges or self._login.is_changed))
        ):
            await self._change()

    async def hand_back_repeatable(self) -> None:
        """Returns when the runs that can't be executed again have ended."""
        if not any(map(_is_single, self.slots.executions.values())):
            return
        logger.warning("waiting for the runs with attempts_max=1 to end: set drain_timeout to limit that")
        for lease in self.slots.executions.values():
            if not _is_single(lease):
                lease.abandon("the worker stops", "worker-stops")
        while any(map(_is_single, self.slots.executions.values())):
            await self._change()
        with contextlib.suppress(asyncio.TimeoutError):
            await asyncio.wait_for(self.drained(), _PATIENCE_SECONDS)

    async def hand_back(self) -> None:
        """Stops the runs that still execute."""
        self.drain()
        self._leases.clear()
        if executions := self.slots.executions:
            logger.warning("handing back %d unfinished runs", len(executions))
            for lease in executions.values():
                lease.abandon("the worker stops", "worker-stops")
            await asyncio.wait(executions, timeout=2)

    async def log_out(self) -> None:
        """Sends the last reports and wakes."""
        if (login := self._login) is None:
            return
        wake_unfinished(lambda lease: lease.session is self)
        end = self._loop.time() + 2
        while (login.exchanges or self._wakes) and self._loop.time() < end:
            await asyncio.wait(login.exchanges | self._wakes, timeout=end - self._loop.time())
        if self._ends:
            logger.warning("the reports of %d runs are not confirmed, so these may be executed again", len(self._ends))
        login.end(Unavailable("the worker stops"))
        try:
            await self._http.send(Request("DELETE", login.path, timeout=2), 0)
        except TaskdError as error:
            logger.warning("could not log out: %s", error)

    def throttled(self, lease: Lease, budget: str | None) -> None:
        self._throttles[lease.token] = scope_of(lease.run, budget)
        self.slots.return_waiting()

    def wake(self, lease: Lease, busy_ms: int | None, warning: str | None) -> None:
        fields = {"leaseToken": lease.token, "busyMs": busy_ms, "warning": warning}
        waking = asyncio.create_task(
            self._wake(lease, {name: each for name, each in fields.items() if each is not None})
        )
        self._wakes.add(waking)
        waking.add_done_callback(self._wakes.discard)

    async def _wake(self, lease: Lease, body: Json) -> None:
        assert self._login
        try:
            await self._http.send(
                Request("POST", f"{self._login.path}/wakes", body, repeatable=True), _PATIENCE_SECONDS
            )
        except TaskdError as error:
            text = "run %s was suspended during work outside steps, and goes on only when one of its waits ends: %s"
            logger.warning(text, lease.run["id"], error)

    async def post(self, lease: Lease, operation: str, body: Json, retry_for: float) -> Any:
        """Sends a request for a run. Waits through outages, and for `retry_for` seconds while the server is busy."""
        if operation != "throttles":
            return await self._post(lease, operation, body, retry_for)
        self.throttled(lease, body.get("budget"))
        try:
            return await self._post(lease, operation, body, retry_for)
        finally:  # The run may outlast its throttle. An open exchange keeps the old dictionary.
            self._throttles = {token: scope for token, scope in self._throttles.items() if token != lease.token}

    async def _post(self, lease: Lease, operation: str, body: Json, retry_for: float) -> Any:
        data = encode({"leaseToken": lease.token, **body})
        if operation == "reports" and len(data) <= _BATCHED_BYTES_MAX and self._forget(lease):
            return self._add_end(lease, data)
        logins, end = 0, self._loop.time() + retry_for
        while self._leases.get(lease.token) is lease:
            if (login := self._login) is None or login.ended.done():
                await self._change()
                continue
            try:
                answer = await login.post(operation, data)
            except TaskdError as error:
                if login.is_changed and _ends_login(error):
                    continue
                if _ends_login(error) and (logins := logins + 1) <= _LOGINS_PER_REQUEST_MAX:
                    login.end(error)
                elif isinstance(error, Unavailable) and self._loop.time() < end:
                    await asyncio.sleep(1)
                else:
                    raise
            else:
                if operation in ("reports", "suspensions"):
                    self._forget(lease)
                return answer
        raise NotFound("the attempt has ended already")

    async def _log_in(self) -> _Login:
        slots = self._profile["slots"]
        # A worker with one slot executes its runs in their exact order.
        body = {**self._profile, "prefetch": AHEAD_MAX if slots > 1 else 0}
        if self._login is not None:
            body = {**body, "resumes": {"id": self._login.id, "running": [*self._leases, *self._ends]}}
        answer = await self._http.send(Request("POST", path_of("apps", self._app, "workers"), body, timeout=15), 0)
        self._accepted_tasks = body.get("tasks", {})
        if self._login is None:
            log_warnings(answer)
        logger.info("waiting for runs of %s as %s", self._app, answer["id"].rpartition("~")[0])
        kept = set(answer.get("running", ()))
        for token in self._leases.keys() - kept:
            lease = self._leases.pop(token)
            logger.warning("run %s: its attempt has ended while this worker had no server", lease.run["id"])
            lease.abandon("the server has lost this worker")
        self._ends = {token: end for token, end in self._ends.items() if token in kept}
        login = self._login = _Login(self._http, answer["id"], slots, body["processors"])
        login.unsent = dict.fromkeys(self._ends)
        # Both may have changed during the request.
        self.resize(self._profile["slots"])
        self.offer(self._profile["processors"])
        self._hurry()
        self._logged_in.set()
        return login

    def _forget(self, lease: Lease) -> bool:
        return self._leases.get(lease.token) is lease and bool(self._leases.pop(lease.token))

    def _add_end(self, lease: Lease, end: bytes | None) -> None:
        assert self._login
        self._ends[lease.token] = end
        self._login.unsent[lease.token] = None

    def _release(self, lease: Lease, has_begun: bool) -> None:
        assert self._login
        for each in filter(self._forget, lease.members):
            if has_begun:
                self._add_end(each, None)
            else:
                self._login.returned.append(each.token)
        self._loop.call_soon(self._plan)

    async def _change(self) -> None:
        self._changed.clear()
        await self._changed.wait()

    def _hurry(self) -> None:
        self._is_urgent = True
        self._plan()

    def _plan(self) -> None:
        """Keeps one exchange open. A second one carries news, and makes the server answer the first."""
        self._changed.set()
        if (login := self._login) is None or login.ended.done() or len(login.exchanges) > 1:
            return
        if not (self._is_urgent or login.returned):
            if len(login.unsent) < len(self.slots.waiting):
                self._gathering = self._gathering or self._loop.call_later(_GATHER_SECONDS, self._hurry)
                return
            if not login.unsent and (login.exchanges or (self._is_draining and not (self._leases or self._ends))):
                return
            if not login.unsent and self._has_new_runs:
                self._gathering = self._gathering or self._loop.call_later(_SHORT_RUN_SECONDS, self._hurry)
                return
        if self._gathering is not None:
            self._gathering.cancel()
        self._gathering, self._is_urgent, self._has_new_runs = None, False, False
        tokens = [login.suspects.pop()] if login.suspects else itertools.islice(login.unsent, _BATCH_MAX)
        ends = {token: self._ends[token] for token in tokens}
        for token in ends:
            del login.unsent[token]
        returned, login.returned = login.returned[:_BATCH_MAX], login.returned[_BATCH_MAX:]
        exchange = asyncio.create_task(self._exchange(login, ends, returned))
        login.exchanges.add(exchange)
        exchange.add_done_callback(login.exchanges.discard)
        exchange.add_done_callback(lambda _: self._plan())

    def _refused(self, login: _Login, ends: dict[int, bytes | None], error: InvalidRequest) -> None:
        login.unsent.update(dict.fromkeys(ends))
        if len(ends) > 1:
            login.suspects.update(ends)
        else:
            [token], text = ends, f"the server has refused the run's report: {error}"
            logger.warning("%s", text)
            failure = encode({"leaseToken": token, "error": text, "final": True})
            self._ends[token] = None if failure == ends[token] else failure

    async def _exchange(self, login: _Login, ends: dict[int, bytes | None], returned: list[int]) -> None:
        wait_ms = 10 if self._is_draining and not self._leases else 1_000 if self._leases or self._ends else 10_000
        given_up = [token for token, end in ends.items() if end is None]
        fields = {"returned": returned, "givenUp": given_up, "ahead": self.slots.ahead(), "drain": self._is_draining}
        reports = b",".join(end for end in ends.values() if end)
        data = b'{"reports":[%b],%b' % (reports, encode({**fields, "waitMs": wait_ms})[1:])
        # Exchanges can overtake each other, so the answer says nothing about the ends in the other one.
        covered = login.received.union(ends)
        earlier = self._throttles = {
            token: scope for token, scope in self._throttles.items() if token in self._leases or token in self._ends
        }
        request = Request("POST", f"{login.path}/exchange", data, timeout=wait_ms / 1_000 + self._patience)
        try:
            answer = await self._http.send(request, 0)
        except TaskdError as error:
            if isinstance(error, InvalidRequest) and reports:
                login.returned += returned
                return self._refused(login, ends, error)
            self._patience = min(2 * self._patience, 120)  # The server may be slow, and not gone.
            return login.end(error)
        if login.ended.done():
            return
        self._patience = self._patience_min
        login.received.update(ends)
        for token in covered.difference(answer["unstored"]):
            login.received.discard(token)
            self._ends.pop(token, None)
        if answer["refused"]:
            logger.warning("the server did not take %d reports: their attempts had ended", len(answer["refused"]))
        self._take(answer["runs"], {*earlier.values(), *self._throttles.values()})
        for token in self._leases.keys() & answer["stop"]:
            lease = self._leases[token]
            lease.may_finish_step = token in answer["finishStep"]
            if token in answer["timedOut"]:
                lease.stop("the attempt has timed out", "timed-out")
            else:
                lease.stop("the run was cancelled", "cancelled")

    def _take(self, runs: list[Json], throttled: set[Scope]) -> None:
        leases = []
        self._has_new_runs |= bool(runs)
        for run in runs:
            lease = self._leases[run["leaseToken"]] = Lease(self, run)
            if self._is_draining or (throttled and throttled & scopes_of(run)):
                self._release(lease, False)
            else:
                leases.append(lease)
        for lease in in_batches(leases):
            self.slots.add(lease)


def _is_single(lease: Lease) -> bool:
    """A run with a single attempt never starts twice."""
    return any(each.run["attemptsMax"] == 1 and not each.is_abandoned for each in lease.members)


def _ends_login(error: TaskdError) -> bool:
    is_away = isinstance(error, Unavailable) and error.code in (None, "DRAINING")
    return is_away or isinstance(error, OutcomeUnknown) or error.code == "SUPERSEDED"
