"""Each method that needs several requests gives its whole result in both clients, with pages of two items."""

import asyncio
import inspect
import subprocess
from collections.abc import Callable, Iterator
from datetime import UTC, datetime
from typing import Any
from uuid import uuid4

import pytest
from conftest import ROOT

import taskd
from taskd._http import AsyncHttp, Http, Request

Paged = Callable[..., Any]
"""Calls a client's method by name, and returns its value or a list of what it yields."""

REQUESTS_MAX = 100
"""Ends a loop whose cursor doesn't advance."""


@pytest.fixture(scope="module")
def url() -> Iterator[str]:
    command = ["node", str(ROOT / "build" / "test" / "support" / "paging-server.js")]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as server:
        assert server.stdout
        yield f"http://127.0.0.1:{int(server.stdout.readline())}"


@pytest.fixture
def client(url: str) -> Iterator[taskd.Client]:
    with taskd.Client(url) as opened:
        yield opened


@pytest.fixture(params=[6, 7], ids=["full pages", "one more"])
def count(request: pytest.FixtureRequest) -> int:
    return int(request.param)


@pytest.fixture(params=["plain", "async"])
def paged(request: pytest.FixtureRequest, url: str) -> Paged:
    """Fails unless the call takes at least three requests."""

    async def call(method: str, *arguments: Any, **options: Any) -> Any:
        client: Any = taskd.Client(url) if request.param == "plain" else taskd.AsyncClient(url)
        send, sent = client._send, list[Request]()

        def counted(each: Request) -> Any:
            sent.append(each)
            assert len(sent) < REQUESTS_MAX
            return send(each)

        client._send = counted
        if request.param == "plain":
            with client:
                value = getattr(client, method)(*arguments, **options)
                value = list(value) if inspect.isgenerator(value) else value
        else:
            async with client:
                value = getattr(client, method)(*arguments, **options)
                value = [each async for each in value] if inspect.isasyncgen(value) else await value
        assert len(sent) >= 3
        return value

    return lambda *arguments, **options: asyncio.run(call(*arguments, **options))


def submit_among_others(client: taskd.Client, app: str, count: int, labels: Any) -> list[str]:
    """Returns the ids of the runs that have the labels. The arguments of each are its index."""
    runs: list[Any] = []
    for index in range(count):
        runs += [{"processor": "p"}, {"processor": "p", "arguments": index, "labels": labels}]
    return client.submit_many(app, runs)[1::2]


def test_jobs(paged: Paged, client: taskd.Client, app: str, count: int) -> None:
    names = [f"job&+{index}" for index in range(count)]
    for name in names:
        client.put_job(app, name, "p", arguments=1)
    assert [job.name for job in paged("jobs", app)] == names


def test_search(paged: Paged, client: taskd.Client, app: str, count: int) -> None:
    labels = {"tenant": uuid4(), "odd": "a=b&c +é"}
    ids = submit_among_others(client, app, count, labels)
    runs = paged("search", labels=labels, states=["READY"], since=datetime(2020, 1, 1, tzinfo=UTC))
    assert [(run.arguments, run.id) for run in reversed(runs)] == list(enumerate(ids))
    rest = paged("search", app=app, labels=labels, after=runs[0].cursor)
    assert [run.id for run in reversed(rest)] == ids[:-1]


@pytest.mark.parametrize("action", ["cancel", "erase"])
def test_bulk_runs(paged: Paged, client: taskd.Client, app: str, count: int, action: Any) -> None:
    labels = {"kind": "wanted"}
    ids = submit_among_others(client, app, count, labels)
    assert client.bulk_runs(app, action, labels=labels, dry_run=True) == count
    assert paged("bulk_runs", app, action, labels=labels) == count
    changed = [(run.id, run.is_erased) for run in client.search(app=app) if run.state != "READY"]
    assert changed == [(each, action == "erase") for each in reversed(ids)]


@pytest.mark.parametrize(("limit", "size"), [("_RUNS_MAX", 2), ("_BYTES_MAX", 70)])
def test_submit_many(
    paged: Paged, client: taskd.Client, app: str, count: int, monkeypatch: pytest.MonkeyPatch, limit: str, size: int
) -> None:
    monkeypatch.setattr(f"taskd._submissions.{limit}", size)
    runs = [{"processor": "p", "arguments": index} for index in range(count)]
    ids = paged("submit_many", app, runs)
    assert [(run.arguments, run.id) for run in client.search(app=app)][::-1] == list(enumerate(ids))

    # The client refuses the first of these, and the server the second.
    runs[1]["arguments"], runs[4]["processor"] = object(), ""
    with pytest.raises(taskd.SubmitManyFailed) as raised:
        paged("submit_many", app, runs)
    outcomes = [client.get(each).arguments if isinstance(each, str) else type(each) for each in raised.value.outcomes]
    assert outcomes == [taskd.InvalidRequest if index in (1, 4) else index for index in range(count)]


def test_watch(paged: Paged, url: str, app: str) -> None:
    worker = taskd.Worker(app, url=url)

    # A page has whole records, and each attempt writes its own.
    @worker.processor(delays=[0.001])
    def talk(ctx: taskd.Context) -> None:
        ctx.log.info(f"line {ctx.attempt}")
        ctx.emit(ctx.attempt)
        if ctx.attempt < 4:
            raise RuntimeError("again")

    with worker:
        talk.result(run_id := talk.submit())
    events = paged("watch", run_id)
    assert [each.text for each in events if each.text.startswith("line")] == [f"line {n}" for n in (1, 2, 3, 4)]
    output = [each for each in events if each.type == "output"]
    assert [each.value for each in output] == [1, 2, 3, 4]
    assert [each.value for each in paged("watch", run_id, after=output[0].cursor) if each.type == "output"] == [2, 3, 4]


def answer_with(monkeypatch: pytest.MonkeyPatch, answers: list[Any]) -> list[Request]:
    """Replaces the server, for pages that only time would end. Returns the list to which the requests are added."""
    requests: list[Request] = []

    def send(_http: object, request: Request, *_options: object) -> Any:
        requests.append(request)
        return answers[len(requests) - 1]

    async def send_async(*arguments: Any) -> Any:
        return send(*arguments)

    monkeypatch.setattr(Http, "send", send)
    monkeypatch.setattr(AsyncHttp, "send", send_async)
    return requests


def test_a_wipe_sends_each_next_as_it_is(paged: Paged, monkeypatch: pytest.MonkeyPatch) -> None:
    bodies = [{"id": "x", "waitMs": 1}, {"id": "y", "waitMs": 2}]
    going_on = [{"left": None, "next": body} for body in bodies]
    requests = answer_with(monkeypatch, [*going_on, {"left": ["Kafka"], "next": None}])
    assert paged("wipe", "a") == ["Kafka"]
    assert [each.body for each in requests[1:]] == bodies


def test_empty_pages_do_not_end_a_search(paged: Paged, monkeypatch: pytest.MonkeyPatch) -> None:
    requests = answer_with(monkeypatch, [{"runs": [], "next": each} for each in ("b", "c", None)])
    assert paged("search", key="k", after="a", with_values=False) == []
    assert [each.path for each in requests] == [f"/runs?key=k&after={at}&withValues=false&limit=1000" for at in "abc"]


def test_skipped_runs_are_not_counted(paged: Paged, monkeypatch: pytest.MonkeyPatch) -> None:
    steps = [(5, 0, 0, {"step": 1}), (5, 0, 2, {"step": 2}), (3, 1, 1, {"step": 3}), (1, 1, 0, None)]
    answers = [dict(zip(("matched", "done", "skipped", "next"), step, strict=True)) for step in steps]
    requests = answer_with(monkeypatch, answers)
    assert paged("bulk_runs", "a", "cancel") == 2
    assert [each.body for each in requests[1:]] == [each["next"] for each in answers[:-1]]
