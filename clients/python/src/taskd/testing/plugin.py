"""The fixture for pytest. Load it with `pytest_plugins = ["taskd.testing.plugin"]`."""

from collections.abc import Iterator
from functools import cache

import pytest

from .._http import Server
from .._processor import Destination
from ._server import TestServer


@pytest.fixture
def taskd_server(monkeypatch: pytest.MonkeyPatch) -> Iterator[TestServer]:
    """A new server for one test. Clients, workers and processors that have no `url` use it."""
    with TestServer() as server:
        monkeypatch.setenv("TASKD_HTTP", server.url)
        monkeypatch.setattr(Server, "of_test", Server(server.url))  # for clients that have read the variable already
        # A processor keeps its clients, which would still point to this server after the test.
        for name in ("client", "async_client"):
            monkeypatch.setattr(Destination, name, property(cache(vars(Destination)[name].func)))
        yield server
