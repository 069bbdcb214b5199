"""Starts a real server that demands tokens. test/e2e/python.long.test.ts covers HTTPS from another host."""

import importlib
import re
import socket
import subprocess
import threading
import time
import uuid
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

import taskd
from taskd._http import Http, Request, Server
from taskd._upgrade import UpgradeCheck, check_of

pytest_plugins = ["replays"]

ROOT = Path(__file__).parents[3]


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as probe:
        return int(probe.getsockname()[1])


def until(condition: Callable[[], object]) -> None:
    end = time.monotonic() + 60
    while not condition():
        assert time.monotonic() < end, "the condition was not met"
        time.sleep(0.02)


class Taskd:
    def __init__(self, folder: Path, *flags: str) -> None:
        self._command = ["node", str(ROOT / "bin" / "taskd.cjs"), "standalone"]
        port = free_port()
        self._command += ["--data", str(folder), "--port", str(free_port()), "--admin-port", str(port)]
        self._command += ["--security", "on"]
        self.start(*flags)
        admin = (folder / "security" / "admin").read_text()
        self.connection = admin.strip()
        """The connection string for the Node.js client."""
        authority = re.search(r"BEGIN CERTIFICATE-+(.*?)-", (folder / "security" / "authority.pem").read_text(), re.S)
        token = re.search("//([^@]+)@", admin)
        assert authority and token
        self.url = f"http://{token[1]}@127.0.0.1:{port}"
        self.authority = "".join(authority[1].split())

    def start(self, *flags: str) -> None:
        command = [*self._command, *flags]
        self._process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        output = self._process.stdout
        assert output
        lines = []
        for line in output:
            lines.append(line)
            if "taskd is ready" in line:
                threading.Thread(target=output.read, daemon=True).start()
                return
        raise RuntimeError("".join(lines))

    def stop(self, signal: int) -> None:
        self._process.send_signal(signal)
        self._process.wait()

    def get(self, path: str) -> Any:
        return self._send(Request("GET", path))

    def post(self, path: str, body: Any = None) -> Any:
        return self._send(Request("POST", path, body or {}))

    def put(self, path: str, body: Any) -> Any:
        return self._send(Request("PUT", path, body))

    def delete(self, path: str) -> None:
        self._send(Request("DELETE", path))

    def _send(self, request: Request) -> Any:
        http = Http(Server(self.url))
        with http.transport:
            return http.send(request, 30)


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--uvloop", action="store_true", help="make each event loop of this process with uvloop")


@pytest.fixture(autouse=True)
def chosen_loop(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    if request.config.getoption("uvloop"):
        for name in ("asyncio.new_event_loop", "asyncio.events.new_event_loop"):
            monkeypatch.setattr(name, importlib.import_module("uvloop").new_event_loop)


@pytest.fixture(scope="session")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Taskd]:
    started = Taskd(tmp_path_factory.mktemp("taskd") / "data")
    yield started
    started.stop(9)


@pytest.fixture
def upgrading(tmp_path: Path) -> Iterator[Taskd]:
    """A server in the middle of an upgrade. A new `start` completes it."""
    check_of.cache_clear()  # An earlier server may have had the same port.
    started = Taskd(tmp_path / "data", "--compatible-with", "0.6.0")
    yield started
    started.stop(9)


@pytest.fixture
def unchecked(monkeypatch: pytest.MonkeyPatch) -> None:
    """Skips the check of the upgrade, for a mock that expects only the test's own requests."""
    monkeypatch.setattr(UpgradeCheck, "has_passed", True)


@pytest.fixture
def unshared(monkeypatch: pytest.MonkeyPatch) -> None:
    """A worker sends each request for a run alone, so that a test can tell it by its path."""
    monkeypatch.setattr("taskd._shared_requests._ITEM_BYTES_MAX", 0)


@pytest.fixture
def app() -> str:
    return f"app-{uuid.uuid4().hex[:8]}"


@pytest.fixture
def client(server: Taskd) -> Iterator[taskd.Client]:
    with taskd.Client(server.url) as opened:
        yield opened


@pytest.fixture
def worker(server: Taskd, app: str) -> taskd.Worker:
    return taskd.Worker(app, url=server.url, slots=3)
