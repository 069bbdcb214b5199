"""Sends requests to the server of an HTTP string, and repeats them where that is safe."""

from __future__ import annotations

import asyncio
import base64
import ipaddress
import math
import os
import random
import ssl
import time
from dataclasses import dataclass
from typing import Any
from urllib.parse import quote, unquote, urlsplit

import httpx

from ._errors import (
    CertificateError,
    Conflict,
    InvalidRequest,
    NotAllowed,
    NotFound,
    OutcomeUnknown,
    ResultTimeout,
    TaskdError,
    Unavailable,
)
from ._model import Json, encode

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
# Idle connections expire before the server closes them, so that no request is sent into a closing one.
_LIMITS = httpx.Limits(max_connections=None, max_keepalive_connections=20, keepalive_expiry=2)


@dataclass(frozen=True)
class Request:
    method: str
    path: str
    body: Json | None = None
    repeatable: bool = False
    """A second request does no harm, even if the first one has arrived."""
    timeout: float = 40
    """Seconds to wait for the answer. The server holds a request for up to 30."""
    end: float = math.inf
    """When `ResultTimeout` ends the tries, by `time.monotonic`. An open request gets 2 s more."""


def path_of(*segments: str) -> str:
    # Without escapes, httpx would resolve the segments "." and "..".
    return "".join("/" + quote(each, safe="").replace(".", "%2E") for each in segments)


class Server:
    """A parsed HTTP string. Errors never quote the string, because it holds the token."""

    def __init__(self, url: str | None) -> None:
        if url is None:
            url = os.environ.get("TASKD_HTTP", "http://127.0.0.1:7401")
        try:
            parts = urlsplit(url.strip())
            if parts.scheme not in ("http", "https") or not parts.hostname or parts.port == 0:
                raise ValueError
            self.address = f"{parts.scheme}://{parts.netloc.rpartition('@')[2]}{parts.path.rstrip('/')}"
            httpx.URL(self.address)
            authority = base64.b64decode(unquote(parts.fragment.removeprefix("ca=")), validate=True)
            # The system's authorities count too, because the address may be that of a proxy. Loading them is slow.
            is_plain = parts.scheme == "http"
            self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT) if is_plain else ssl.create_default_context()
            if authority:
                self.tls.load_verify_locations(cadata=authority)
        except (ValueError, ssl.SSLError, httpx.InvalidURL):
            raise InvalidRequest(
                "the HTTP string (TASKD_HTTP) is incomplete or not of the form https://TOKEN@HOST:7401#ca=…: "
                'get one from "taskctl tokens add NAME --submit APP --work APP --http"'
            ) from None
        self._headers = {"Content-Type": "application/json"}
        if token := unquote(parts.username or "") or os.environ.get("TASKD_TOKEN", "").strip():
            if parts.scheme == "http" and not _is_loopback(parts.hostname):
                raise InvalidRequest(f"the token would travel to {self.address} in the clear: use https://")
            if not (token.isascii() and token.isprintable()):
                raise InvalidRequest("the token has characters that no token has: copy it again")
            self._headers["Authorization"] = f"Bearer {token}"

    def build(self, request: Request) -> httpx.Request:
        timeout = min(request.timeout, max(0, request.end - time.monotonic()) + 2)
        return httpx.Request(
            request.method,
            f"{self.address}/api/v1{request.path}",
            headers=self._headers,
            content=None if request.body is None else encode(request.body),
            extensions={"timeout": httpx.Timeout(timeout, connect=min(5, timeout)).as_dict()},
        )

    def error_of(self, failure: httpx.RequestError) -> TaskdError:
        cause: BaseException | None = failure
        while cause is not None:
            if isinstance(cause, ssl.SSLCertVerificationError):
                return CertificateError(
                    f"the certificate of {self.address} is not trusted ({cause.verify_message}): "
                    "use this cluster's HTTP string with its #ca=, and a host name that the certificate has"
                )
            cause = cause.__cause__ or cause.__context__
        why = str(failure) or type(failure).__name__
        if isinstance(failure, httpx.ConnectError | httpx.ConnectTimeout):
            return Unavailable(f"can't connect to {self.address}: {why}")
        return OutcomeUnknown(f"no answer from {self.address}: {why}")

    def value_of(self, response: httpx.Response) -> Any:
        if response.status_code == 204:
            return None
        try:
            value = response.json()
            if response.is_success:
                return value
            code, message = value["error"]["code"], value["error"]["message"]
        except (ValueError, KeyError, TypeError):
            code, message = None, f"{self.address} has answered {response.status_code}, but not as taskd's API does"
        error = _ERRORS.get(response.status_code, TaskdError)(message)
        error.code = code
        raise error


def _is_loopback(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"


class _Retries:
    def __init__(self, request: Request, retry_for: float) -> None:
        self._request = request
        self._retry_for = retry_for
        self._end: float | None = None
        self._pause = 0.1
        self._unknown: OutcomeUnknown | None = None

    def pause_after(self, error: TaskdError, response: httpx.Response | None) -> float:
        """Returns the seconds before the next try, or raises `error` if there is none."""
        if not (isinstance(error, Unavailable) or (self._request.repeatable and isinstance(error, OutcomeUnknown))):
            raise error
        if isinstance(error, OutcomeUnknown):
            self._unknown = error
        now = time.monotonic()
        if now >= self._request.end:
            raise ResultTimeout(f"the timeout has passed, and the run's state is unknown: {error}")
        if self._end is None:
            self._end = min(now + self._retry_for, self._request.end)
        if now >= self._end:
            # `Unavailable` promises that nothing was changed, which is not known once an answer was lost.
            raise self._unknown or error
        asked = "" if response is None else response.headers.get("Retry-After", "")
        self._pause = min(2 * self._pause, 2)
        return min(max(self._pause * random.uniform(0.5, 1), int(asked) if asked.isdecimal() else 0), self._end - now)


# Both classes use httpx's transports, because its clients log each request, and so each heartbeat, as INFO.
class Http:
    def __init__(self, server: Server) -> None:
        self._server = server
        self.transport = httpx.HTTPTransport(verify=server.tls, limits=_LIMITS)

    def send(self, request: Request, retry_for: float) -> Any:
        retries = _Retries(request, retry_for)
        while True:
            response = None
            try:
                response = self.transport.handle_request(self._server.build(request))
                response.read()
                return self._server.value_of(response)
            except httpx.RequestError as failure:
                error = self._server.error_of(failure)
            except TaskdError as refusal:
                error = refusal
            time.sleep(retries.pause_after(error, response))


class AsyncHttp:
    def __init__(self, server: Server) -> None:
        self._server = server
        self.transport = httpx.AsyncHTTPTransport(verify=server.tls, limits=_LIMITS)

    async def send(self, request: Request, retry_for: float) -> Any:
        retries = _Retries(request, retry_for)
        while True:
            response = None
            try:
                response = await self.transport.handle_async_request(self._server.build(request))
                await response.aread()
                return self._server.value_of(response)
            except httpx.RequestError as failure:
                error = self._server.error_of(failure)
            except TaskdError as refusal:
                error = refusal
            await asyncio.sleep(retries.pause_after(error, response))
