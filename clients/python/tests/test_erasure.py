import asyncio
from datetime import timedelta
from typing import Any

import pytest
from conftest import Taskd
from test_connections import OK, answering, mock

import taskd
from taskd.testing import run_processor


def test_labels_reach_the_context_and_the_children(client: taskd.Client, worker: taskd.Worker, app: str) -> None:
    @worker.processor(labels={"kind": "child"})
    async def child(ctx: taskd.AsyncContext) -> Any:
        return ctx.labels

    @worker.processor(labels={"team": "shop", "kind": "parent"})
    def parent(ctx: taskd.Context) -> Any:
        return ctx.call("child", child, labels={"snake_case": "kept"})

    with worker:
        run_id = parent.options(labels={"tenant": app}).submit()
        labels = {"team": "shop", "tenant": app, "kind": "child", "snake_case": "kept"}
        assert parent.result(run_id) == labels
    [found] = client.search(parent=run_id)
    assert found.labels == found.result == labels
    assert client.get(parent.options(labels=None).submit()).labels == {}
    assert client.put_job(app, "job", "p", labels={"a": "b"}).labels == {"a": "b"}
    assert client.update_job(app, "job", labels=None).labels == {}
    assert run_processor(child, labels={"tenant": "acme"}) == {"kind": "child", "tenant": "acme"}


def test_a_search_and_an_erasure_name_the_tasks_that_they_may_miss(
    server: Taskd, client: taskd.Client, worker: taskd.Worker, app: str, caplog: pytest.LogCaptureFixture
) -> None:
    worker.task(lambda ctx, tenant: None, name="send", labels=lambda tenant: {"tenant": tenant})
    labels = {"tenant": "acme"}
    with worker:
        client.result(client.submit(app, "send", labels))
        assert client.bulk_runs(app, "erase", labels=labels, dry_run=True).unprepared_tasks == []
    client.submit(app, "send", labels)

    async def search() -> list[taskd.Run]:
        async with taskd.AsyncClient(server.url) as other:
            return [each async for each in other.search(app=app, labels=labels)]

    assert len(list(client.search(app=app, labels=labels))) == len(asyncio.run(search())) == 1
    for count in (1, 0):
        with pytest.raises(taskd.Incomplete, match=f"start the workers .* Done: {count},") as raised:
            client.bulk_runs(app, "erase", labels=labels)
        assert (raised.value.done, raised.value.unprepared_tasks) == (count, ["send"])
    assert caplog.text.count("the labels and keys of runs of send") == 2


def test_an_erasure_leaves_a_run_whose_undoing_is_incomplete(
    client: taskd.Client, worker: taskd.Worker, app: str
) -> None:
    def refund(_: object) -> None:
        raise taskd.NonRetryable("the bank is closed")

    @worker.processor
    def order(ctx: taskd.Context) -> None:
        ctx.step("charge", lambda _: 1, undo=refund)
        raise taskd.NonRetryable("no seats")

    erasures: list[Any] = [
        lambda run_id, **more: client.erase(run_id, **more),
        lambda _, **more: client.bulk_runs(app, "erase", processor="order", **more),
        lambda _, **more: client.remove_app(app, erase=True, **more),
    ]
    with worker:
        for erase in erasures:
            run_id = client.submit(app, "order")
            with pytest.raises(taskd.RunFailed):
                client.result(run_id)
            with pytest.raises(taskd.Incomplete) as raised:
                erase(run_id, force=True)
            assert raised.value.left == [run_id]
            assert run_id in erase(run_id, with_undo_incomplete=True).undo_incomplete


def test_an_erasure_names_the_other_apps_that_have_the_label(
    client: taskd.Client, app: str, caplog: pytest.LogCaptureFixture
) -> None:
    labels, other = {"customer": app}, f"{app}-mail"
    for name in (app, other):
        client.submit(name, "p", labels=labels)
    for count in (1, 0):
        erased = client.bulk_runs(app, "erase", labels=labels)
        assert (erased, erased.other_apps) == (count, [other])
    assert caplog.text.count(f"other apps have runs with these labels too: {other}") == 2
    assert client.bulk_runs(other, "erase", labels=labels).other_apps == []


def test_a_wipe_names_a_removed_job_until_it_is_erased(client: taskd.Client, app: str) -> None:
    client.put_job(app, "report", "p", labels={"customer": app})
    client.delete_job(app, "report")
    [left] = client.wipe(app)
    assert "audit trail" in left
    assert client.bulk_runs(app, "erase", job="report") == 0
    assert client.wipe(app) == []


def test_an_unset_condition_is_refused(client: taskd.Client, app: str) -> None:
    run_id = client.submit(app, "p")
    wrong: list[Any] = [{"key": None}, {"key": ""}, {"labels": {}}, {"states": None}, {"states": "READY"}]
    for selector in [*wrong, {"labels": {"tenant": None}}, {"labels": {"a=b": "c"}}, {"labels": "a=b"}]:
        with pytest.raises(taskd.InvalidRequest):
            next(client.search(**selector))
        with pytest.raises(taskd.InvalidRequest):
            client.bulk_runs(app, "erase", **selector)
    with pytest.raises(taskd.InvalidRequest, match="condition"):
        client.bulk_runs(app, "erase")
    with pytest.raises(TypeError, match="'label'"):
        client.bulk_runs(app, "erase", label={"a": "b"})  # type: ignore[call-arg]
    assert client.get(run_id).state == "READY"


def test_erasure(server: Taskd, client: taskd.Client, app: str) -> None:
    one, two, three, last = (client.submit(app, "p", "secret", labels={"tenant": each}) for each in "abbc")
    client.erase(one)
    run = client.get(one)
    assert (run.is_erased, run.arguments, run.labels) == (True, None, {})
    with pytest.raises(taskd.NotFound, match="erased"):
        client.result(one)
    assert client.bulk_runs(app, "erase", labels={"tenant": "b"}, dry_run=True) == 2
    assert not client.get(two).is_erased
    assert asyncio.run(taskd.AsyncClient(server.url).bulk_runs(app, "erase", labels={"tenant": "b"})) == 2
    assert [client.get(each).is_erased for each in (two, three, last)] == [True, True, False]

    client.set_retention(app, succeeded=timedelta(days=1))
    stored = client.retention(app)
    assert (stored.succeeded, stored.failed) == (timedelta(days=1), None)
    with pytest.raises(taskd.Conflict):
        client.set_retention(app, expected_version=0)
    client.remove_app(app, erase=True)
    assert client.get(last).is_erased


@pytest.mark.usefixtures("unchecked")
def test_a_wipe_outlasts_its_requests() -> None:
    going_on = answering(OK + b'\r\n{"left":null,"next":{"id":"x"}}')
    with mock(going_on, answering(b""), answering(OK + b'\r\n{"left":["Kafka"],"next":null}')) as url:
        assert taskd.Client(url).wipe("a") == ["Kafka"]


def test_runs_are_counted_and_selected_by_one_filter(client: taskd.Client, app: str) -> None:
    for tenant in ["a", "b", "b", "c"]:
        client.submit(app, "unserved", labels={"tenant": tenant})
    some = {"tenant": ["a", "b"]}
    assert client.count(app=app, labels=some, by_label="tenant") == taskd.RunCount(3, {"b": 2, "a": 1}, False, False)
    assert client.count(app=app, by_label="tenant", limit=1) == taskd.RunCount(4, {"b": 2}, False, True)
    assert client.bulk_runs(app, "erase", labels=some, with_erased=False) == 3
    assert client.count(app=app, with_erased=False, by="state", within=1).groups == {"READY": 1}
    with pytest.raises(taskd.InvalidRequest, match="a string or a list"):
        client.count(labels={"tenant": []})
