"""The fixture for pytest. Load it with `pytest_plugins = ["taskd.testing.plugin"]`."""

from collections.abc import Iterator
from functools import cache

import pytest

from .._processor import Destination
from ._server import TestServer


@pytest.fixture
def taskd_server(monkeypatch: pytest.MonkeyPatch) -> Iterator[TestServer]:
    """A new server for one test. Clients, workers and processors that have no `url` use it."""
    with TestServer() as server:
        monkeypatch.setenv("TASKD_HTTP", server.url)
        # A processor keeps its clients, which would still point to the server of an earlier test.
        for name in ("client", "async_client"):
            monkeypatch.setattr(Destination, name, property(cache(vars(Destination)[name].func)))
        yield server
