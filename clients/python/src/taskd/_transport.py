"""Sends one request on a pooled connection, blocking or on the running event loop.

A request takes its connection out of the pool, and returns it only after a complete answer. An idle connection is a
bare socket that no event loop knows, so any thread or loop can use it or close it.
"""

import asyncio
import socket
import ssl
import sys
import time
from collections import deque
from collections.abc import Awaitable
from contextlib import suppress
from typing import Any

from ._connection import CHUNK_BYTES, Connection, Response, Transfers
from ._endpoint import Endpoint
from ._errors import CertificateError, OutcomeUnknown, TaskdError, Unavailable

# Idle connections expire before the server closes them, so that no request is sent into a closing one.
_IDLE_SECONDS = 2
_IDLE_MAX = 64
_CONNECT_SECONDS = 5


class _Pool:
    """Uses only the atomic operations of a deque: a lock that a thread holds during a fork would never be released."""

    def __init__(self) -> None:
        self._idle: deque[tuple[float, object, Connection]] = deque()

    def _take(self, key: object) -> Connection | None:
        try:
            while True:
                expiry, its_key, connection = self._idle.pop()
                if its_key == key and time.monotonic() < expiry and connection.is_usable():
                    return connection
                connection.close()
        except IndexError:
            return None

    def _release(self, key: object, connection: Connection, response: Response) -> None:
        if not response.keeps_alive:
            return connection.close()
        now = time.monotonic()
        self._idle.append((now + _IDLE_SECONDS, key, connection))
        try:
            while len(self._idle) > _IDLE_MAX or self._idle[0][0] < now:
                self._idle.popleft()[2].close()
        except IndexError:  # Other threads have taken the rest.
            return

    def close(self) -> None:
        with suppress(IndexError):
            while True:
                self._idle.pop()[2].close()


class Transport(_Pool):
    def request(self, endpoint: Endpoint, message: bytes, timeout: float) -> Response:
        response, is_sent = Response(), False
        connection = self._take(endpoint)
        try:
            if connection is None:
                limit = min(_CONNECT_SECONDS, timeout)
                connection = Connection(endpoint, socket.create_connection((endpoint.host, endpoint.port), limit))
                self._perform(connection, connection.start(), limit)
            is_sent = True
            self._perform(connection, connection.exchange(message, response), timeout)
            return response
        except OSError as failure:
            raise _error_of(endpoint, failure, is_sent) from None
        finally:
            if connection:
                self._release(endpoint, connection, response)

    def _perform(self, connection: Connection, transfers: Transfers, timeout: float) -> None:
        connection.socket.settimeout(timeout)
        with suppress(StopIteration):
            data = next(transfers)
            while True:
                if data is None:
                    data = transfers.send(connection.socket.recv(CHUNK_BYTES))
                    continue
                # A server may refuse a request, and close, before it has read all of it. Its answer still counts.
                with suppress(ConnectionError):
                    connection.socket.sendall(data)
                data = next(transfers)

    def __enter__(self) -> None:
        pass

    def __exit__(self, *_: object) -> None:
        self.close()


class AsyncTransport(_Pool):
    async def request(self, endpoint: Endpoint, message: bytes, timeout: float) -> Response:
        await asyncio.sleep(0)  # If the answer arrives at once, nothing below lets other tasks run.
        # Windows binds a socket to the first loop that uses it.
        key = (endpoint, asyncio.get_running_loop()) if sys.platform == "win32" else endpoint
        response, is_sent = Response(), False
        connection = self._take(key)
        try:
            if connection is None:
                limit = min(_CONNECT_SECONDS, timeout)
                connection = await _connect(endpoint, limit)
                await self._perform(connection, connection.start(), limit)
            is_sent = True
            await self._perform(connection, connection.exchange(message, response), timeout)
            return response
        except OSError as failure:
            raise _error_of(endpoint, failure, is_sent) from None
        finally:
            if connection:
                self._release(key, connection, response)

    async def _perform(self, connection: Connection, transfers: Transfers, timeout: float) -> None:
        loop = asyncio.get_running_loop()
        has_expired = False

        def expire() -> None:
            nonlocal has_expired
            has_expired = True
            connection.shut_down()  # Ends the transfer. `wait_for` would cost a task for each one.

        received = None
        with suppress(StopIteration):
            while True:
                data, received = transfers.send(received), None
                # A request usually fits into the socket's buffer, and then needs neither the loop nor a timer.
                if data is not None and not (data := connection.send_at_once(data)):
                    continue
                timer = loop.call_later(timeout, expire)
                try:
                    if data is None:
                        received = await loop.sock_recv(connection.socket, CHUNK_BYTES)
                    else:
                        with suppress(ConnectionError):
                            await loop.sock_sendall(connection.socket, data)
                finally:
                    timer.cancel()
                if has_expired and not received:
                    raise TimeoutError("timed out")

    async def aclose(self) -> None:
        self.close()


async def _connect(endpoint: Endpoint, timeout: float) -> Connection:
    loop = asyncio.get_running_loop()
    host, port = endpoint.host, endpoint.port
    try:
        addresses = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM, flags=socket.AI_NUMERICHOST)
    except socket.gaierror:
        addresses = await _within(timeout, loop.getaddrinfo(host, port, type=socket.SOCK_STREAM))

    async def open_at(family: int, address: Any) -> Connection:
        connection = Connection(endpoint, socket.socket(family))
        try:
            connection.socket.setblocking(False)
            await loop.sock_connect(connection.socket, address)
        except BaseException:
            connection.close()
            raise
        return connection

    for family, *_, address in addresses[:-1]:
        with suppress(OSError):
            return await _within(timeout, open_at(family, address))
    return await _within(timeout, open_at(addresses[-1][0], addresses[-1][4]))


async def _within[T](timeout: float, work: Awaitable[T]) -> T:
    """Like `asyncio.wait_for`, which would mark a flow's branch for good as one that may time out."""
    task = asyncio.ensure_future(work)
    try:
        await asyncio.wait([task], timeout=timeout)
        if not task.done():
            raise TimeoutError("timed out")
        return task.result()
    finally:
        task.cancel()


def _error_of(endpoint: Endpoint, failure: OSError, is_sent: bool) -> TaskdError:
    if isinstance(failure, ssl.SSLCertVerificationError):
        return CertificateError(
            f"the certificate of {endpoint.address} is not trusted ({failure.verify_message}): "
            "use this cluster's HTTP string with its #ca=, and a host name that the certificate has"
        )
    why = str(failure) or type(failure).__name__
    if is_sent:
        return OutcomeUnknown(f"no answer from {endpoint.address}: {why}")
    return Unavailable(f"can't connect to {endpoint.address}: {why}")
