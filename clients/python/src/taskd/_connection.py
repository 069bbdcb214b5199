"""HTTP/1.1 and TLS on one connection. `_transport.py` does the sending and receiving, and llhttp the parsing."""

import os
import socket
import ssl
from collections.abc import Generator
from contextlib import suppress
from typing import TypeAlias

import httptools

from ._endpoint import Endpoint

CHUNK_BYTES = 64 * 1024

Transfers: TypeAlias = Generator[bytes | None, bytes | None]
"""Yields bytes to send them, or None to receive some. Empty bytes are received when the server has closed."""


class Response:
    """Collects an answer. The parser calls the methods `on_…`."""

    def __init__(self) -> None:
        self.status = 0
        self.headers: dict[bytes, bytes] = {}
        self.body = bytearray()
        self.is_complete = self.keeps_alive = False
        self._parser = httptools.HttpResponseParser(self)

    def feed(self, data: bytes) -> None:
        if data:
            try:
                self._parser.feed_data(data)
            except (httptools.HttpParserError, httptools.HttpParserUpgrade) as error:
                raise ConnectionError(f"the answer is not valid HTTP ({error})") from None
        elif self.status < 200 or b"content-length" in self.headers or b"transfer-encoding" in self.headers:
            raise ConnectionError("the server has closed the connection")
        else:
            self.is_complete = True
        if self.is_complete:
            del self._parser  # Ends the reference cycle, so that a large body is freed at once.

    def on_header(self, name: bytes, value: bytes) -> None:
        self.headers[name.lower()] = value

    def on_headers_complete(self) -> None:
        self.status = self._parser.get_status_code()

    def on_body(self, data: bytes) -> None:
        self.body += data

    def on_message_complete(self) -> None:
        if self.status >= 200:
            self.is_complete, self.keeps_alive = True, self._parser.should_keep_alive()


class Connection:
    """Belongs to the process that opened it. That is checked by its id, because uWSGI forks without Python's hooks."""

    def __init__(self, endpoint: Endpoint, opened: socket.socket) -> None:
        self.endpoint = endpoint
        self.socket = opened
        self._pid = os.getpid()
        self._tls: ssl.SSLObject | None = None

    def start(self) -> Transfers:
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if self.endpoint.tls is None:
            return
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._tls = self.endpoint.tls.wrap_bio(self._incoming, self._outgoing, server_hostname=self.endpoint.host)
        while True:
            with suppress(ssl.SSLWantReadError):
                return self._tls.do_handshake()  # Its last bytes are sent with the first request.
            if not (yield from self._feed_tls()):
                raise ConnectionError("the server has closed the connection during the TLS handshake")

    def exchange(self, message: bytes, response: Response) -> Transfers:
        for start in range(0, len(message), CHUNK_BYTES):
            chunk = message[start : start + CHUNK_BYTES]
            if self._tls:
                self._tls.write(chunk)
                chunk = self._outgoing.read()
            yield chunk
        while not response.is_complete:
            if not self._tls:
                response.feed((yield None) or b"")
                continue
            try:
                response.feed(self._tls.read(CHUNK_BYTES))
            except ssl.SSLWantReadError:
                if not (yield from self._feed_tls()):
                    response.feed(b"")

    def _feed_tls(self) -> Generator[bytes | None, bytes | None, int]:
        if self._outgoing.pending:
            yield self._outgoing.read()
        return self._incoming.write((yield None) or b"")

    def send_at_once(self, data: bytes) -> bytes:
        """For a socket that doesn't block. Returns what it has not sent."""
        try:
            return data[self.socket.send(data) :]
        except BlockingIOError, ConnectionError:
            return data

    def is_usable(self) -> bool:
        """Tells whether this idle connection is ours, and the server has neither closed it nor sent anything."""
        if self._pid != os.getpid():
            return False
        try:
            if self.socket.getblocking():
                self.socket.setblocking(False)
            self.socket.recv(1)
        except OSError as error:
            return isinstance(error, BlockingIOError)
        return False

    def shut_down(self) -> None:
        """Ends the connection even if a forked child has a copy. In that child, it does nothing."""
        if self._pid == os.getpid():
            with suppress(OSError):
                self.socket.shutdown(socket.SHUT_RDWR)

    def close(self) -> None:
        self.shut_down()
        with suppress(OSError):  # A daemon may have closed all that it inherited.
            self.socket.close()

    def __del__(self) -> None:
        self.socket.close()
