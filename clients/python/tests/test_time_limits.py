"""Calls end at `retry_for`, on a simulated clock."""

from collections.abc import Callable

import pytest

import taskd
from taskd import _http
from taskd._client import result_polls
from taskd._transport import Transport

CALLS: dict[str, Callable[[taskd.Client], object]] = {
    "submit": lambda client: client.submit("a", "p"),
    "keyed submit": lambda client: client.submit("a", "p", idempotency_key="k"),
    "cancel": lambda client: client.cancel("1:1"),
    "put_job": lambda client: client.put_job("a", "j", "p"),
    "jobs": lambda client: list(client.jobs("a")),
}


class Clock:
    now = 0.0

    def monotonic(self) -> float:
        return self.now

    def sleep(self, seconds: float) -> None:
        self.now += seconds


@pytest.mark.usefixtures("unchecked")
@pytest.mark.parametrize("call", CALLS)
@pytest.mark.parametrize("limit", [1, 7, 30])
@pytest.mark.parametrize(
    ("fails_after", "error"),
    [(0.001, taskd.Unavailable), (5, taskd.Unavailable), (1000, taskd.OutcomeUnknown)],
    ids=["down", "unreachable", "silent"],
)
def test_a_call_ends_at_its_limit(
    monkeypatch: pytest.MonkeyPatch, call: str, limit: int, fails_after: float, error: type[Exception]
) -> None:
    clock = Clock()

    def request(_transport: object, _endpoint: object, _message: bytes, timeout: float) -> None:
        clock.sleep(min(fails_after, timeout))
        raise error("the cause")

    monkeypatch.setattr(Transport, "request", request)
    for module in (result_polls, _http):
        monkeypatch.setattr(module, "time", clock)
    with taskd.Client("http://127.0.0.1:1", retry_for=limit) as client, pytest.raises(error, match="the cause"):
        CALLS[call](client)
    assert limit <= clock.now <= 1.2 * limit
