"""What both clients send, when they repeat it, and how long they wait. The network and the clock are simulated."""

import asyncio
import json
import pickle
from collections.abc import Callable, Iterator
from datetime import datetime, timedelta, timezone
from operator import attrgetter
from types import MappingProxyType, SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

import pytest
from opentelemetry import trace
from simulated import URL
from table_calls import completed
from test_answers import BUDGET, JOB, RUN_JSON, TASK_JSON
from test_time_limits import Clock

import taskd
from taskd._endpoint import Endpoint, endpoints_of
from taskd._transport import AsyncTransport, Transport
from taskd._upgrade import UpgradeCheck, check_of
from taskd._version import __version__
from taskd.testing import run_processor

DONE = {**RUN_JSON, "id": "1:2", "state": "SUCCEEDED"}
READY = {**DONE, "state": "READY"}
EMPTY: Any = {name: [] for name in ("runs", "tasks", "jobs", "budgets", "lines", "left", "values")}
ANYTHING = {**BUDGET, **TASK_JSON, **JOB, **DONE, **EMPTY, "next": None, "nextFire": None}
ANYTHING |= {"inUse": 0, "isComplete": True}
"""Fits as the answer to each call."""
SILENCE = object()
CHECK = "GET /cluster/release"
KEY = taskd.RunKey("a", "k")
Call = Callable[[Any], Any]


def refusal(status: int, retry_after: bytes = b"", code: str = "CODE") -> SimpleNamespace:
    body = json.dumps({"error": {"code": code, "message": "why"}})
    return SimpleNamespace(status=status, body=body, headers={b"retry-after": retry_after})


class Network(Clock):
    def __init__(self, kind: Any) -> None:
        self._kind = kind

    def ask(self, call: Call, *answers: Any, url: str = URL, **options: Any) -> Any:
        """Passes a client to `call`. The last answer repeats."""
        self.now, self._answers, self._requests = 0, answers or [ANYTHING], list[dict[str, Any]]()
        return asyncio.run(completed(call(self._kind(url, **options))))

    def sent(self, field: str) -> list[Any]:
        return [each[field] for each in self._requests]

    def request(self, endpoint: Endpoint, message: bytes, timeout: float) -> SimpleNamespace:
        head, body = message.decode().split("\r\n\r\n")
        line = head.partition(" HTTP/")[0].replace("/api/v1", "")
        facts = {"time": round(self.now, 3), "timeout": timeout, "port": endpoint.port}
        self._requests.append({"line": line, "head": head, "body": body and json.loads(body), **facts})
        assert len(self._requests) < 100
        answer = self._answers[: len(self._requests)][-1]
        if answer is SILENCE:
            self.sleep(timeout)
            raise taskd.OutcomeUnknown("timed out")
        if answer is READY:
            self.sleep(int(line.partition("waitMs=")[2]) / 1000)
        if isinstance(answer, SimpleNamespace):
            return answer
        return SimpleNamespace(status=200, body=json.dumps(answer), headers={})


@pytest.fixture(params=[taskd.Client, taskd.AsyncClient])
def net(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch, unchecked: None) -> Network:
    net = Network(request.param)
    monkeypatch.setattr(Transport, "request", net.request)
    monkeypatch.setattr(AsyncTransport, "request", lambda _, *args: completed(net.request(*args)))
    monkeypatch.setattr("taskd._http.asyncio", SimpleNamespace(sleep=AsyncMock(side_effect=net.sleep)))
    monkeypatch.setattr("taskd._http.random", SimpleNamespace(uniform=max))
    for module in ("_client.result_polls", "_http", "_upgrade", "_watch"):
        monkeypatch.setattr(f"taskd.{module}.time", net)
    return net


def calling(method: str, *args: Any, **options: Any) -> Call:
    return lambda client: attrgetter(method)(client)(*args, **options)


@pytest.mark.parametrize("value", [0, "", False, [], {}], ids=repr)
def test_a_falsy_value_is_a_value(net: Network, value: Any) -> None:
    run = {"processor": "p", "arguments": value}
    for call, body in (
        (calling("run_job", "a", "j", value), {"arguments": value, "argumentsTypes": None}),
        (calling("update_job", "a", "j", arguments=value), {"arguments": value, "argumentsTypes": None}),
        (calling("put_job", "a", "j", **run), {**run, "argumentsTypes": None}),
        (calling("submit", "a", **run), run),
        (calling("submit_many", "a", [run]), {"runs": [run]}),
        (calling("signal", KEY, "s", value, submit=run), {"name": "s", "value": value, "submit": run}),
    ):
        net.ask(call, {**ANYTHING, "outcomes": [{"id": "1:2"}]})
        assert net.sent("body") == [body]
    assert net.ask(calling("result", "1:2"), {**DONE, "result": value, "warning": "the arguments are gone"}) == value


def test_zeros_nulls_and_fractions_arrive(net: Network) -> None:
    run = {"processor": "p", "arguments": None}
    instant = datetime(2031, 1, 2, 3, 4, 5, 678_000, timezone(timedelta(hours=2)))
    for call, body in (
        (calling("run_job", "a", "j"), {}),
        (calling("set_retention", "a"), {}),
        (calling("set_retention", "a", succeeded=0, failed=timedelta(0)), {"succeededMs": 0, "failedMs": 0}),
        (calling("budgets.put", "a", "b", concurrency=0), {"concurrency": 0}),
        (calling("budgets.put", "a", "b", rate=[2, 0.5]), {"rate": {"count": 2, "perMs": 500}}),
        (calling("update_job", "a", "j", paused=False, expected_version=0), {"paused": False, "expectedVersion": 0}),
        (calling("update_job", "a", "j", overlap=None, jitter=0), {"overlap": None, "jitterMs": 0}),
        (
            calling("update_job", "a", "j", arguments=datetime(2031, 1, 2)),
            {"arguments": "2031-01-02T00:00:00", "argumentsTypes": "datetime"},
        ),
        (calling("submit", "a", "p", priority=0, delays=[]), {**run, "priority": 0, "delaysMs": []}),
        (calling("submit", "a", "p", ordered=False, timeout=None), {**run, "ordered": False, "timeoutMs": None}),
        (calling("submit", "a", "p", delays=[0, 1.001, timedelta(1, 0.5)]), {**run, "delaysMs": [0, 1001, 86_400_500]}),
        (calling("submit", "a", "p", run_at=instant), {**run, "runAt": "2031-01-02T03:04:05.678+02:00"}),
        (calling("submit", "a", "p", uses=MappingProxyType({"a_b": 0})), {**run, "uses": {"a_b": 0}}),
        (
            calling("signal", KEY, "s", submit={"processor": "p", "idempotency_key": None, "overlap": None}),
            {"name": "s", "value": None, "submit": {**run, "switchedOff": ["overlap"]}},
        ),
    ):
        net.ask(call)
        assert net.sent("body") == [body]


@pytest.mark.parametrize(
    ("call", "line", "traits"),
    [
        (calling("submit", "a", "p", idempotency_key=""), "POST /apps/a/runs", ""),
        (calling("submit", "a", "p", idempotency_key="k"), "POST /apps/a/runs", "repeats"),
        (calling("signal", KEY, "s"), "POST /apps/a/idempotency-keys/k/signals", ""),
        (calling("signal", "r", "s", idempotency_key="k"), "POST /runs/r/signals", "repeats"),
        (calling("get", "r"), "GET /runs/r", "repeats"),
        (calling("watch", "r"), "GET /runs/r", "repeats"),
        (calling("cancel", "r"), "POST /runs/r/cancel", ""),
        (calling("erase", "r"), "POST /runs/r/erase", "repeats slow"),
        (calling("search", states=["A", "B"]), "GET /runs?state=A%2CB&withValues=true&limit=100", "repeats"),
        (calling("bulk_runs", "a", "purge"), "POST /apps/a/bulk/runs", "repeats slow"),
        (calling("retention", "a"), "GET /apps/a/retention", "repeats"),
        (calling("set_retention", "a"), "PUT /apps/a/retention", "repeats"),
        (calling("set_retention", "a", expected_version=0), "PUT /apps/a/retention", ""),
        (calling("wipe", "a"), "POST /apps/a/wipe", "repeats slow"),
        (calling("remove_app", "a"), "DELETE /apps/a", "slow"),
        (calling("remove_app", "a", erase=True), "DELETE /apps/a?erase=true", "repeats slow"),
        (calling("tasks", "a"), "GET /apps/a/tasks", "repeats"),
        (calling("get_task", "a", "t"), "GET /apps/a/tasks/t", "repeats"),
        (calling("put_job", "a", "j", "p"), "PUT /apps/a/jobs/j", "repeats"),
        (calling("put_job", "a", "j", "p", expected_version=0), "PUT /apps/a/jobs/j", ""),
        (calling("update_job", "a", "j"), "PATCH /apps/a/jobs/j", "repeats"),
        (calling("update_job", "a", "j", expected_version=3), "PATCH /apps/a/jobs/j", ""),
        (calling("get_job", "a", "../é?"), "GET /apps/a/jobs/%2E%2E%2F%C3%A9%3F", "repeats"),
        (calling("jobs", "a"), "GET /apps/a/jobs", "repeats"),
        (calling("run_job", "a", "j"), "POST /apps/a/jobs/j/run", ""),
        (calling("delete_job", "a", "j"), "DELETE /apps/a/jobs/j", ""),
        (calling("budgets.put", "a", "b", concurrency=1), "PUT /apps/a/budgets/b", "repeats"),
        (calling("budgets.get", "a", "b"), "GET /apps/a/budgets/b", "repeats"),
        (calling("budgets.get", "a", "b", for_="c &"), "GET /apps/a/budgets/b?for=c%20%26", "repeats"),
        (calling("budgets.values", "a", "b"), "GET /apps/a/budgets/b/values?after=&limit=1000", "repeats"),
        (calling("budgets.list", "a"), "GET /apps/a/budgets", "repeats"),
        (calling("budgets.remove", "a", "b"), "DELETE /apps/a/budgets/b", ""),
    ],
)
def test_each_call(net: Network, call: Call, line: str, traits: str) -> None:
    """A call `repeats` after a lost answer, or is `slow` and gets more time."""
    with pytest.raises(taskd.NotFound):
        net.ask(call, refusal(404), retry_for=timedelta(seconds=7))
    assert (net.sent("line"), net.sent("timeout")) == ([line], [27 if "slow" in traits else 7])
    with pytest.raises(taskd.NotFound if "repeats" in traits else taskd.OutcomeUnknown):
        net.ask(call, refusal(504), refusal(404))


@pytest.mark.parametrize(
    ("retry_after", "times"),
    [
        (b"", [0, 0.2, 0.6, 1.4, *range(3, 30, 2), 30]),
        (b"soon", [0, 0.2, 0.6, 1.4, *range(3, 30, 2), 30]),
        (b"12", [0, 12, 24, 30]),
    ],
)
def test_the_pauses_between_tries(net: Network, retry_after: bytes, times: list[float]) -> None:
    for call in (calling("submit", "a", "p"), calling("result", "r")):
        with pytest.raises(taskd.Unavailable):
            net.ask(call, refusal(429, retry_after=retry_after))
        assert net.sent("time") == times


def test_servers_share_the_time_of_a_call(net: Network) -> None:
    url = "http://127.0.0.1:1,127.0.0.1:2,127.0.0.1:3"
    net.ask(calling("get", "r"), SILENCE, SILENCE, DONE, url=url)
    assert net.sent("time") == [0, 10, 20]
    net.ask(calling("cancel", "r"), url=url)
    assert net.sent("timeout") == [30]
    net.ask(calling("get", "r"), refusal(502), refusal(504), DONE, url=url, retry_for=0)
    assert (net.sent("port"), net.sent("timeout")) == ([1, 2, 3], [40] * 3)


def test_a_result_waits_until_its_timeout(net: Network) -> None:
    with pytest.raises(TimeoutError, match="run 1:2 is still READY: a worker"):
        net.ask(calling("result", "r", timeout=timedelta(seconds=61.5)), READY, retry_for=1)
    assert net.sent("line") == [f"GET /runs/r?waitMs={each}" for each in (30_000, 30_000, 1_500)]
    assert net.sent("timeout") == [31, 31, 3.5]
    with pytest.raises(taskd.ResultTimeout, match="unknown"):
        net.ask(calling("result", "r", timeout=5), refusal(503))
    assert net.now == 5


@pytest.mark.parametrize("code", ["orderTurn", "debounceTurn", "jobTurn"])
def test_only_an_endless_wait_for_a_result_is_refused(net: Network, code: str) -> None:
    def wait(shard: int, run: int, **options: Any) -> Any:
        waiting = {**READY, "waitReason": {"code": code, "shard": shard, "run": run}}
        return run_processor(lambda ctx: net.ask(calling("result", "r", **options), waiting, DONE))

    with pytest.raises(taskd.InvalidRequest, match="run 0:1 has ended"):
        wait(0, 1)
    assert wait(0, 1, timeout=5) == wait(0, 2) == wait(1, 1) == "some result"
    assert net.sent("line") == ["GET /runs/r?waitMs=1000", "GET /runs/r?waitMs=30000"]


def test_a_watch_shows_each_state_of_each_attempt_once(net: Network) -> None:
    states = [("READY", 0), ("READY", 1), ("RUNNING", 1), ("RUNNING", 1), ("RUNNING", 2), ("RETRY_WAIT", 2)]
    polls = [{**ANYTHING, "state": state, "attempt": attempt, "next": "a+b"} for state, attempt in states]
    late = {"lines": [{"text": "late", "progress": None, "time": None, "attempt": 2}], "next": None}
    ending = [DONE, refusal(504), ANYTHING, refusal(504), {"lines": [], "next": "c"}, late]
    *shown, line, _ = net.ask(calling("watch", "r", after="x&y"), *(each for each in polls for _ in range(3)), *ending)
    assert [(each.run.state, each.run.attempt) for each in shown] == [states[i] for i in (0, 2, 4, 5)]
    assert (line.type, line.text) == ("log", "late")
    assert "GET /runs/r/output?waitMs=500&after=x%26y" in net.sent("line")[:3]
    assert net.sent("line")[4:6] == [
        "GET /runs/r/logs?waitMs=0&after=a%2Bb",
        "GET /runs/r/output?waitMs=500&after=a%2Bb",
    ]


def test_the_requests_of_many_runs(net: Network) -> None:
    def outcomes(runs: list[Any], *answers: Any) -> list[type]:
        with pytest.raises(taskd.SubmitManyFailed) as raised:
            net.ask(calling("submit_many", "a", [{"processor": "p", **each} for each in runs]), *answers)
        return list(map(type, pickle.loads(pickle.dumps(raised.value)).outcomes))

    assert outcomes([{}] * 2_001, refusal(400), {"outcomes": [{"id": "1:2"}]}) == [taskd.InvalidRequest] * 2_000 + [str]
    outcomes([{"arguments": "x" * 400_000}] * 5, refusal(400))
    assert [len(each["runs"]) for each in net.sent("body")] == [2, 2, 1]
    for key in (None, ""):
        partly_keyed = [{"idempotency_key": each} for each in ("a", key, "b")]
        assert outcomes(partly_keyed, refusal(504), refusal(404)) == [taskd.OutcomeUnknown] * 3


def test_each_step_of_a_bulk_action_is_repeated(net: Network) -> None:
    answers = [{"matched": 3, "next": {}}, refusal(504), {"done": 2, "next": None}]
    assert net.ask(calling("bulk_runs", "a", "replay"), *answers) == 2


@pytest.fixture
def first(net: Network, monkeypatch: pytest.MonkeyPatch) -> Iterator[Network]:
    """Like `net`, in a process that has not yet checked the upgrade."""
    monkeypatch.setattr(UpgradeCheck, "has_passed", False)
    check_of.cache_clear()
    yield net
    check_of.cache_clear()


@pytest.mark.parametrize("release", [__version__, "0.100.0", "100.0.0"])
def test_only_the_first_call_of_a_process_checks_the_upgrade(first: Network, release: str) -> None:
    first.ask(calling("submit", "a", "p"), {"release": release}, DONE)
    assert first.sent("line") == [CHECK, "POST /apps/a/runs"]
    first.ask(calling("submit", "a", "p"))
    assert first.sent("line") == ["POST /apps/a/runs"]


@pytest.mark.parametrize("answer", [{"release": "0.5.0"}, refusal(404, code="NOT_FOUND")], ids=["flag", "server"])
def test_a_call_waits_for_the_upgrade(first: Network, answer: Any, caplog: pytest.LogCaptureFixture) -> None:
    with pytest.raises(taskd.Unavailable, match=r"upgrade to .* is not complete.*remove --compatible-with") as raised:
        first.ask(calling("submit", "a", "p"), answer, retry_for=7)
    assert (set(first.sent("line")), first.now, raised.value.code) == ({CHECK}, 7, "NOT_READY")
    assert first.sent("time")[:2] == [0, 0.6], "the try after 0.2 s takes the first answer"
    assert first.ask(calling("submit", "a", "p"), answer, {"release": __version__}, DONE) == "1:2"
    assert caplog.messages == [f"{raised.value}; waiting"]


def test_a_lost_check_leaves_no_outcome_unknown(first: Network) -> None:
    with pytest.raises(taskd.Unavailable, match="timed out"):
        first.ask(calling("submit", "a", "p"), SILENCE, retry_for=7)
    assert (first.sent("line"), first.now) == ([CHECK], 7)
    first.ask(calling("submit", "a", "p"), SILENCE, {"release": __version__}, DONE, url=f"{URL},127.0.0.1:2")
    assert (first.sent("port"), first.sent("time")) == ([1, 2, 2], [0, 15, 15])


@pytest.mark.parametrize(
    ("answer", "kind"), [(refusal(401), taskd.NotAllowed), (SimpleNamespace(status=404, body="<p>"), taskd.NotFound)]
)
def test_a_wrong_setting_is_not_taken_for_an_upgrade(first: Network, answer: Any, kind: type[Exception]) -> None:
    with pytest.raises(kind):
        first.ask(calling("submit", "a", "p"), answer)
    assert first.sent("line") == [CHECK]


def test_the_headers(net: Network, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TASKD_TOKEN", " other\n")
    monkeypatch.setenv("TASKD_HTTP", "not used")
    for user, token in (("a%2Bb@", "a+b"), ("", "other")):
        with trace.use_span(trace.NonRecordingSpan(trace.SpanContext(10, 11, False))):
            net.ask(calling("cancel", "r"), url=f"http://{user}[::1]:1/behind/proxy/")
        assert net.sent("head")[0].split("\r\n") == [
            "POST /behind/proxy/api/v1/runs/r/cancel HTTP/1.1",
            "Host: [::1]:1",
            f"User-Agent: taskd-python/{__version__}",
            "Content-Type: application/json",
            "Prefer: return=representation",
            f"Authorization: Bearer {token}",
            f"traceparent: 00-{10:032x}-{11:016x}-00",
            "Content-Length: 0",
        ]


def test_strings_are_parsed(monkeypatch: pytest.MonkeyPatch) -> None:
    """`endpoints_of` opens no connection."""
    for name in ("TASKD_HTTP", "TASKD_TOKEN"):
        monkeypatch.delenv(name, raising=False)
    found = endpoints_of(None) + endpoints_of("http://one.invalid, two.invalid:2/x/, https://token@three.invalid")
    assert [(each.address, each.port) for each in found] == [
        ("http://127.0.0.1:7401", 7401),
        ("http://one.invalid/x", 80),
        ("http://two.invalid:2/x", 2),
        ("https://three.invalid", 443),
    ]
    monkeypatch.setenv("TASKD_TOKEN", "token")
    for url, why in (
        ("http://one.invalid", "in the clear"),
        ("http://a%0Ab@localhost:1", "copy it again"),
        ("taskd://localhost:1", "not of the form"),
        ("http://localhost:0", "not of the form"),
    ):
        with pytest.raises(taskd.InvalidRequest, match=why):
            endpoints_of(url)
