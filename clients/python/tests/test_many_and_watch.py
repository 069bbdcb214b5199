import asyncio
import threading
from typing import Any

import pytest
from conftest import Taskd
from test_connections import OK, answering, mock

import taskd


def test_many_runs_keep_their_order(client: taskd.Client, app: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("taskd._submissions._RUNS_MAX", 3)
    values = [1, None, "é", {"snake_case": 1}, "x" * 600_000, "y" * 600_000]
    ids = client.submit_many(app, ({"processor": "p", "arguments": each, "delay": 600} for each in values))
    assert [(run.state, run.arguments) for run in map(client.get, ids)] == [("SCHEDULED", each) for each in values]
    assert client.submit_many(app, []) == []


def test_bad_runs_do_not_stop_the_others(server: Taskd, client: taskd.Client, app: str) -> None:
    good = {"processor": "p", "idempotency_key": "k"}
    runs: Any = [good, {**good, "retries": 1}, "p", {**good, "arguments": object()}, {}, good]
    with pytest.raises(taskd.SubmitManyFailed, match=r"4 of 6 .*\[1\].*no field retries") as raised:
        asyncio.run(taskd.AsyncClient(server.url).submit_many(app, runs))
    first, *errors, last = raised.value.outcomes
    assert first == last == client.get(taskd.RunKey(app, "k")).id
    assert all(isinstance(each, taskd.InvalidRequest) for each in errors)


@pytest.mark.usefixtures("unchecked")
def test_a_lost_answer_is_repeated_only_with_keys(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("taskd._submissions._RUNS_MAX", 1)
    lost, stored = answering(b""), answering(OK + b'\r\n{"outcomes":[{"id":"1:1"}]}')
    with mock(lost, stored, lost) as url, pytest.raises(taskd.SubmitManyFailed) as raised:
        taskd.Client(url).submit_many("a", [{"processor": "p", "idempotency_key": key} for key in ("k", None, None)])
    assert list(map(type, raised.value.outcomes)) == [str, taskd.OutcomeUnknown, taskd.Unavailable]


def test_a_signal_submits_its_run(client: taskd.Client, worker: taskd.Worker, app: str) -> None:
    @worker.processor
    def cart(ctx: taskd.Context, first: str) -> Any:
        return [first, ctx.wait_for("a"), ctx.wait_for("b")]

    key = taskd.RunKey(app, "cart")
    for name in "ab":
        client.signal(key, name, name.upper(), submit={"processor": "cart", "arguments": name})
    with pytest.raises(taskd.InvalidRequest):
        client.signal(client.get(key).id, "c", submit={"processor": "cart"})
    with worker:
        assert client.result(client.get(key).id) == ["a", "A", "B"]


def test_watch(server: Taskd, client: taskd.Client, worker: taskd.Worker, app: str) -> None:
    may_end = threading.Event()

    @worker.processor
    def export(ctx: taskd.Context) -> int:
        ctx.progress(0.5, "half")
        may_end.wait(60)
        ctx.log.info("last")
        return 7

    run_id = client.submit(app, "export")
    events = client.watch(run_id)
    assert next(events).run.state == "READY"
    with worker:
        running = {each.type: each for each in (next(events), next(events))}
        may_end.set()
        line, end = events
    assert (running["state"].run.state, running["progress"].progress) == ("RUNNING", 0.5)
    assert (line.text, line.attempt, end.type, end.run.result) == ("last", 1, "end", 7)

    async def types_of(run_id: str) -> list[str]:
        return [each.type async for each in taskd.AsyncClient(server.url).watch(run_id)]

    assert asyncio.run(types_of(run_id)) == ["progress", "log", "end"]
    assert asyncio.run(types_of(client.cancel(client.submit(app, "export")).id)) == ["end"]
    with pytest.raises(taskd.InvalidRequest):
        next(client.watch("no id"))
