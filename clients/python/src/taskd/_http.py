"""Sends requests to the servers of an HTTP string, and repeats them where that is safe."""

import asyncio
import math
import random
import time
from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import lru_cache
from typing import Any, ClassVar
from urllib.parse import quote

from ._answer_json import parse_answer
from ._connection import Response
from ._endpoint import Endpoint, endpoints_of
from ._error_copies import error_from
from ._errors import (
    AskRejected,
    Conflict,
    Incomplete,
    InvalidRequest,
    NotAllowed,
    NotFound,
    OutcomeUnknown,
    ResultTimeout,
    TaskdError,
    Unavailable,
)
from ._lanes import Lanes
from ._model import Json, encode
from ._tracing import active_traceparent
from ._transport import AsyncTransport, Transport
from ._upgrade import RELEASE_PATH, UpgradeIncomplete, check_of

_ERRORS: dict[int, type[TaskdError]] = {
    400: InvalidRequest,
    401: NotAllowed,
    403: NotAllowed,
    404: NotFound,
    409: Conflict,
    413: InvalidRequest,
    429: Unavailable,
    502: OutcomeUnknown,
    503: Unavailable,
    504: OutcomeUnknown,
}
_CHECK_POLL_SECONDS = 0.005
"""How often a call looks whether another call's check of the upgrade has ended."""


@dataclass(frozen=True)
class Request:
    method: str
    path: str
    body: Json | bytes | None = None
    repeatable: bool = False
    """A second request does no harm, even if the first one has arrived."""
    timeout: float = 40
    """Seconds to wait for the answer. The server holds a request for up to 30."""
    end: float = math.inf
    """When `ResultTimeout` ends the tries, by `time.monotonic`. An open request gets 2 s more."""
    held: float = 0
    """Seconds for which the request asks the server to wait. They don't count towards `retry_for`."""
    is_quota_final: bool = False
    """It is not repeated after `QUOTA`. Each repeat of a submit would store another refused run."""
    early_id: str | None = None
    """The early id whose run it searches for."""


@lru_cache(256)
def path_of(*segments: str) -> str:
    # Without escapes, a proxy would resolve the segments "." and "..".
    return "".join("/" + quote(each, safe="").replace(".", "%2E") for each in segments)


def error_of(status: int, code: str | None, message: str) -> TaskdError:
    error = _ERRORS.get(status, TaskdError)(message)
    error.code = code
    return error


def _incomplete_of(raw: dict[str, Any]) -> Incomplete:
    error = Incomplete(raw["message"])
    error.code, error.left = raw["code"], raw["left"]
    error.done, error.skipped, error.remaining = (raw.get(name, 0) for name in ("done", "skipped", "remaining"))
    error.unprepared_tasks = raw.get("unpreparedTasks", [])
    error.undo_incomplete = raw.get("undoIncomplete", [])
    error.other_apps = raw.get("otherApps", [])
    return error


class Server:
    """The servers of a cluster. Requests go to `current` until it fails."""

    of_test: ClassVar[Server | None] = None
    """Set by the fixture `taskd_server`. It gets the requests of all replaceable servers, even of existing ones."""

    def __init__(self, url: str | Sequence[str] | None, *, is_replaceable: bool = False) -> None:
        self.endpoints = endpoints_of(url)
        self.current = self.endpoints[0]
        self.is_replaceable = is_replaceable
        self.upgrade = check_of(*(each.address for each in self.endpoints))

    def leave(self, failed: Endpoint) -> None:
        # Requests that fail together move on only once.
        if self.current is failed:
            self.current = self.endpoints[(self.endpoints.index(failed) + 1) % len(self.endpoints)]


class _Tries:
    """Decides where a request goes, what its answer means, and whether it is repeated."""

    def __init__(self, server: Server, request: Request, retry_for: float) -> None:
        self._server = Server.of_test if Server.of_test and server.is_replaceable else server
        self.upgrade = self._server.upgrade
        self._request = request
        body = b"" if request.body is None else request.body
        self._body = body if isinstance(body, bytes) else encode(body)
        self._retry_for = retry_for
        self._end = min(time.monotonic() + request.held + retry_for, request.end)
        self._cause: TaskdError | None = None
        self._pause = 0.1
        self._unknown: OutcomeUnknown | None = None
        self._failed: set[Endpoint] = set()

    def postpone(self, seconds: float) -> None:
        if seconds > 0:
            self._end = min(self._end + seconds, self._request.end)

    def next(self) -> tuple[Endpoint, bytes, float]:
        """Returns the server, the message and the timeout of the next try."""
        return self._try(self._request, self._body)

    def next_check(self) -> tuple[Endpoint, bytes, float]:
        """Like `next`, for the check of the upgrade. It has the time limits of the request."""
        return self._try(replace(self._request, method="GET", path=RELEASE_PATH, repeatable=True, held=0), b"")

    def _try(self, request: Request, body: bytes) -> tuple[Endpoint, bytes, float]:
        self._endpoint = self._server.current
        self._response: Response | None = None
        now = time.monotonic()
        timeout = min(request.timeout, max(0, request.end - now) + 2)
        if self._retry_for > 0 and self._end < request.end:
            # The last try, and the first one at each server, need some time to be of any use.
            least = self._retry_for / 10 if self._endpoint in self._failed else 1
            untried = max(1, len(self._server.endpoints) - len(self._failed)) if request.repeatable else 1
            timeout = min(timeout, request.held + max((self._end - now - request.held) / untried, least))
        message = self._endpoint.message(request.method, request.path, body, active_traceparent())
        return self._endpoint, message, timeout

    def value_of(self, response: Response) -> Any:
        self._response = response
        if response.status == 204:
            return None
        try:
            value = parse_answer(response.body)
            if response.status < 300:
                return value
            code, message = value["error"]["code"], value["error"]["message"]
        except ValueError, KeyError, TypeError:
            code = None
            message = f"{self._endpoint.address} has answered {response.status}, but not as taskd's API does"
        if code == "REJECTED":
            raise AskRejected(message, value["error"]["runId"]) from error_from(value["error"]["errorFields"])
        if code == "CONFLICT" and "left" in value["error"]:
            raise _incomplete_of(value["error"])
        raise error_of(response.status, code, message)

    def pause_after(self, error: TaskdError) -> float:
        """Returns the seconds before the next try, or raises `error` if there is none."""
        if isinstance(error, AskRejected):
            raise error
        response = self._response
        if response is None or response.status in (502, 503, 504):
            self._server.leave(self._endpoint)
        if error.code == "QUOTA" and self._request.is_quota_final:
            raise error from self._cause
        if not (isinstance(error, Unavailable) or (self._request.repeatable and isinstance(error, OutcomeUnknown))):
            raise error from self._cause
        self._cause = error
        if isinstance(error, OutcomeUnknown):
            self._unknown = error
        now = time.monotonic()
        if now >= self._request.end:
            raise ResultTimeout(f"the timeout has passed, and the run's state is unknown: {error}")
        self._end = min(self._end, now + self._retry_for)
        self._failed.add(self._endpoint)
        if self._server.current not in self._failed:
            return 0
        if now >= self._end:
            # `Unavailable` promises that nothing was changed, which is not known once an answer was lost.
            if self._unknown and self._unknown is not error:
                raise self._unknown from error
            raise error
        if isinstance(error, UpgradeIncomplete):
            self.upgrade.warn_once()
        asked = b"" if response is None else response.headers.get(b"retry-after", b"")
        self._pause = min(2 * self._pause, 2)
        return min(max(self._pause * random.uniform(0.5, 1), int(asked) if asked.isdigit() else 0), self._end - now)


class Http:
    def __init__(self, server: Server) -> None:
        self.server = server
        self.transport = Transport()

    def send(self, request: Request, retry_for: float) -> Any:
        tries = _Tries(self.server, request, retry_for)
        while True:
            try:
                if not tries.upgrade.has_passed:
                    self._check(tries)
                return tries.value_of(self.transport.request(*tries.next()))
            except TaskdError as error:
                pause = tries.pause_after(error)
            time.sleep(pause)

    def _check(self, tries: _Tries) -> None:
        upgrade, since = tries.upgrade, time.monotonic()
        while upgrade.is_being_asked(since):
            time.sleep(_CHECK_POLL_SECONDS)
        if not upgrade.has_passed:
            check = tries.next_check()
            with upgrade.asking():
                upgrade.answered(tries.value_of(self.transport.request(*check))["release"])


class AsyncHttp:
    def __init__(self, server: Server) -> None:
        self.server = server
        self.transport = AsyncTransport()

    async def send(self, request: Request, retry_for: float, lanes: Lanes | None = None) -> Any:
        """With `lanes`, each try first waits for a place."""
        tries = _Tries(self.server, request, retry_for)
        while True:
            since = time.monotonic()
            if lane := lanes and lanes.of(request.held):
                await lane.acquire()
            try:
                if lanes:  # The wait counts towards `retry_for` only since the server's last answer.
                    tries.postpone(lanes.answered_at - since)
                if not tries.upgrade.has_passed:
                    await self._check(tries)
                value = tries.value_of(await self.transport.request(*tries.next()))
                if lanes:
                    lanes.answered_at = time.monotonic()
                return value
            except TaskdError as error:
                pause = tries.pause_after(error)
            finally:
                if lane:
                    lane.release()
            await asyncio.sleep(pause)

    async def _check(self, tries: _Tries) -> None:
        upgrade, since = tries.upgrade, time.monotonic()
        while upgrade.is_being_asked(since):
            await asyncio.sleep(_CHECK_POLL_SECONDS)
        if not upgrade.has_passed:
            check = tries.next_check()
            with upgrade.asking():
                upgrade.answered(tries.value_of(await self.transport.request(*check))["release"])
