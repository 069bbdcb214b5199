"""One client in several processes, threads and event loops, and with several servers."""

import asyncio
import os
import socket
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from typing import Any

import pytest
from conftest import Taskd, free_port

import taskd
from taskd._http import AsyncHttp, Http, Request, Server

FORKS = """
import asyncio, ctypes, os, signal, ssl, sys, taskd
from concurrent.futures import ThreadPoolExecutor

def context():  # The certificate of a server on loopback names no host.
    made = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    made.check_hostname = False
    return made

ssl.create_default_context = context
url, app, kind = sys.argv[1:]
client, twin = taskd.Client(url, retry_for=0), taskd.AsyncClient(url, retry_for=0)

def check(number):
    mine = [os.getpid(), "x" * 100_000 * number]
    assert client.get(client.submit(app, "p", mine)).arguments == mine
    assert asyncio.run(twin.get(asyncio.run(twin.submit(app, "p", mine)))).arguments == mine

with taskd.Client(url) as patient:
    patient.get(patient.submit(app, "p"))
check(0)
fork = os.fork if kind == "python" else ctypes.PyDLL(None).fork
is_parent = all(fork() for _ in range(2))
signal.alarm(60)
with ThreadPoolExecutor(2) as threads:
    list(threads.map(check, range(4)))
if is_parent:
    assert [os.wait()[1], os.wait()[1]] == [0, 0]
    check(0)
client.close()
"""


@pytest.mark.parametrize(("scheme", "fork"), [("http", "python"), ("https", "without hooks")])
def test_each_process_gets_its_own_answers(server: Taskd, app: str, scheme: str, fork: str) -> None:
    url = f"{server.url.replace('http', scheme, 1)}#ca={server.authority}"
    subprocess.run([sys.executable, "-c", FORKS, url, app, fork], check=True)


def test_loops_leave_no_sockets(server: Taskd, app: str) -> None:
    client = taskd.AsyncClient(server.url)

    async def check(number: int) -> None:
        assert (await client.get(await client.submit(app, "p", number))).arguments == number

    before = len(os.listdir("/dev/fd"))
    with ThreadPoolExecutor(3) as threads:
        list(threads.map(lambda number: asyncio.run(check(number)), range(18)))
    assert len(os.listdir("/dev/fd")) <= before + 3
    asyncio.run(client.aclose())
    assert len(os.listdir("/dev/fd")) <= before


@contextmanager
def mock(*handlers: Callable[[socket.socket], object]) -> Iterator[str]:
    """Yields the URL of a server. Each handler gets one connection, after its first request."""

    def serve() -> None:
        for handle in handlers:
            with listener.accept()[0] as connection:
                connection.settimeout(60)
                connection.recv(65536)
                handle(connection)

    with socket.create_server(("127.0.0.1", 0)) as listener, ThreadPoolExecutor(1) as thread:
        listener.settimeout(60)
        served = thread.submit(serve)
        yield f"http://127.0.0.1:{listener.getsockname()[1]}"
        served.result()


def answering(data: bytes) -> Callable[[socket.socket], None]:
    return lambda connection: connection.sendall(data)


OK = b"HTTP/1.1 200 OK\r\n"
TWELVE = OK + b"Content-Length: 2\r\n\r\n12"
GET = Request("GET", "/")
Connect = Callable[[Any], Callable[[Request], Any]]


@pytest.fixture(params=["plain", "async"])
def connect(request: pytest.FixtureRequest, unchecked: None) -> Connect:
    def sender(url: Any) -> Callable[[Request], Any]:
        plain, twin = Http(Server(url)), AsyncHttp(Server(url))
        return lambda each: plain.send(each, 0) if request.param == "plain" else asyncio.run(twin.send(each, 0))

    return sender


def test_answers_of_proxies(connect: Connect) -> None:
    chunks = OK + b"Transfer-Encoding: chunked\r\n\r\n1\r\n1\r\n"
    for whole in (OK + b"\r\n12", chunks + b"1\r\n2\r\n0\r\n\r\n", b"HTTP/1.1 103 Early Hints\r\n\r\n" + TWELVE):
        with mock(answering(whole)) as url:
            assert connect(url)(GET) == 12
    for broken in (b"", OK, TWELVE[:-1], chunks, b"no HTTP\r\n\r\n"):
        with mock(answering(broken)) as url, pytest.raises(taskd.OutcomeUnknown):
            connect(url)(GET)


def test_a_connection_is_reused_until_the_server_closes_it(connect: Connect, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("taskd._transport._IDLE_SECONDS", 600)
    closed = threading.Event()

    def twice(connection: socket.socket) -> None:
        connection.sendall(TWELVE)
        assert connection.recv(65536)
        connection.sendall(TWELVE)
        connection.shutdown(socket.SHUT_RDWR)
        closed.set()

    with mock(twice, answering(TWELVE)) as url:
        send = connect(url)
        assert send(GET) == send(GET) == 12
        assert closed.wait(60)
        assert send(GET) == 12


def test_a_silent_server(connect: Connect) -> None:
    with mock(lambda connection: connection.recv(1)) as url, pytest.raises(taskd.TaskdError, match="timed out"):
        connect(url)(Request("GET", "/", timeout=0.2))


@pytest.mark.usefixtures("unchecked")
def test_a_cancelled_request_closes_its_connection() -> None:
    async def main() -> None:
        loop = asyncio.get_running_loop()

        def cancel(connection: socket.socket) -> None:
            loop.call_soon_threadsafe(first.cancel)
            assert connection.recv(1) == b""

        with mock(cancel, answering(TWELVE)) as url:
            http = AsyncHttp(Server(url))
            first = asyncio.create_task(http.send(GET, 0))
            await asyncio.wait([first])
            assert first.cancelled() and await http.send(GET, 0) == 12

    asyncio.run(main())


def test_several_servers(connect: Connect) -> None:
    away = f"http://127.0.0.1:{free_port()}"
    one, two = answering(OK + b"\r\n1"), answering(OK + b"\r\n2")
    draining, busy = answering(b"HTTP/1.1 503 No\r\n\r\n"), answering(b"HTTP/1.1 429 No\r\n\r\n")
    with mock(one, busy, one, draining, one) as first, mock(two, two, answering(b"")) as second:
        send = connect([f"{away}, {first}", second])
        assert send(GET) == 1
        with pytest.raises(taskd.Unavailable):
            send(GET)
        assert [send(GET), send(GET), send(GET)] == [1, 2, 2]
        with pytest.raises(taskd.OutcomeUnknown):
            send(GET)
        assert send(GET) == 1


def test_hosts_can_share_a_token(server: Taskd, app: str) -> None:
    with taskd.Client(server.url.replace("@127.0.0.1", f"@127.0.0.1:{free_port()},localhost")) as client:
        client.submit(app, "p")
    for url in (list[str](), f"{server.url},", f"{server.url},example.org", f"{server.url},a b"):
        with pytest.raises(taskd.InvalidRequest):
            taskd.Client(url)
