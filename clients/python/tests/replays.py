"""Fixtures that make flows replay. With --replays, a test runs a second time if that would change what it does."""

from typing import Any

import pytest

from taskd._lease import Lease
from taskd._session import Session


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--replays", action="store_true", help="repeat each test in which a flow lingers, with `replays`")


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    if metafunc.config.getoption("replays"):
        metafunc.parametrize("repetition", [False, True], ids=[pytest.HIDDEN_PARAM, "replayed"], indirect=True)


def _asks_to_linger(body: Any) -> bool:
    return body.get("mayBeAtWork") is False


@pytest.fixture
def replays(monkeypatch: pytest.MonkeyPatch) -> None:
    """A flow leaves its worker at each wait, as in a full one, so that what follows gets the stored steps."""
    post = Session.post

    async def leave(session: Session, lease: Lease, operation: str, body: Any, retry_for: float) -> Any:
        if _asks_to_linger(body):
            return {"steps": [], "entries": 0, "mustLeave": True}
        return await post(session, lease, operation, body, retry_for)

    monkeypatch.setattr(Session, "post", leave)


@pytest.fixture(scope="session")
def lingered() -> set[object]:
    """The tests whose first run has sent the request that `replays` answers."""
    return set()


@pytest.fixture(autouse=True)
def repetition(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch, lingered: set[object]) -> None:
    """Watches the first run of a test, and skips the second one unless a flow has lingered."""
    if not hasattr(request, "param"):
        return
    node, post = request.node, Session.post
    test = (node.function, *(id(value) for name, value in node.callspec.params.items() if name != "repetition"))

    async def watch(session: Session, lease: Lease, operation: str, body: Any, retry_for: float) -> Any:
        if _asks_to_linger(body):
            lingered.add(test)
        return await post(session, lease, operation, body, retry_for)

    if request.param:
        if test not in lingered:
            pytest.skip("`replays` would change nothing")
        request.getfixturevalue("replays")
    elif "replays" not in request.fixturenames and not any(map(node.get_closest_marker, ["heavy", "lingers"])):
        monkeypatch.setattr(Session, "post", watch)
