"""Runs and jobs follow the declarations of Python workers on a real server."""

import asyncio
import re
from collections.abc import Callable
from decimal import Decimal
from typing import Any

import pytest
from conftest import Taskd, until
from test_tasks import YEARLY, Line, send

import taskd


def test_a_key_of_another_task_is_refused(client: taskd.Client, worker: taskd.Worker) -> None:
    charge, ship = (worker.task(send, name=name).options(idempotency_key="order-7") for name in ("charge", "ship"))
    with worker:
        assert charge.run("ann") == charge.run("bob") == "ann of own"
        for call in (ship.submit, ship.run, lambda name: asyncio.run(ship.arun(name))):
            with pytest.raises(taskd.Conflict, match='a run of "charge" has its idempotency key'):
                call("ann")
        with pytest.raises(taskd.SubmitManyFailed) as failed:
            ship.submit_many(["ann"])
        assert isinstance(failed.value.outcomes[0], taskd.Conflict)
        with pytest.raises(taskd.Conflict, match="belongs to 'charge', so it has no result of 'ship'"):
            ship.result(charge.submit("ann"))


def test_a_run_by_name_gets_the_idempotency_key(
    server: Taskd, client: taskd.Client, worker: taskd.Worker, app: str
) -> None:
    @worker.task(idempotency_key=lambda order: order or None)
    def charge(ctx: taskd.Context, order: str) -> str:
        return ctx.run_id

    async def awaited(run_id: str) -> Any:
        async with taskd.AsyncClient(server.url) as own:
            return await own.result(run_id, timeout=60)

    first, second, *keyless = (client.submit(app, "charge", order) for order in ("a", "a", "", ""))
    with worker:
        assert client.result(second, timeout=60) == asyncio.run(awaited(second)) == charge.run("a") == first
        assert client.result(second, timeout=0) == client.get(second).duplicate_of == first
        assert [*client.watch(second)][-1].run.id == first
        assert [client.result(each, timeout=60) for each in keyless] == keyless


def test_a_run_that_a_task_awaits_with_a_timeout_uses_its_place(
    client: taskd.Client, worker: taskd.Worker, app: str
) -> None:
    @worker.task(concurrency=1, attempts_max=1)
    def descend(ctx: taskd.Context, depth: int) -> Any:
        return client.result(client.submit(app, "descend", 0), timeout=30) if depth else "ground"

    with worker:
        assert descend.run(1) == "ground"


def test_a_task_with_parts_returns_the_result_of_its_summary(worker: taskd.Worker) -> None:
    worker.task(lambda ctx: "sum", name="sum")
    count = worker.task(lambda ctx: "part", name="count", parts=2, summary="sum")
    with worker:
        assert count.run() == "sum"


@pytest.mark.parametrize("batch", [None, taskd.Batch(3, 0)])
def test_an_old_worker_passes_new_runs_on(server: Taskd, client: taskd.Client, app: str, batch: Any) -> None:
    old, new = (taskd.Worker(app, url=server.url, slots=2) for _ in range(2))

    def before(ctx: Any, to: str) -> None: ...

    def many_before(contexts: Any, items: list[int]) -> None: ...

    functions: list[Any] = [many_before, lambda contexts, items: items] if batch else [before, send]
    old.task(name="send", attempts_max=1, batch=batch)(functions[0])
    task: Any = new.task(name="send", attempts_max=1, batch=batch)(functions[1])
    with old, new:
        for each in task.submit_many([{"to": "ann", "tenant": "acme"}] * 20):
            task.result(each, timeout=60)
            assert client.get(each).attempt == 1
    with old._copy_for(server.url), pytest.raises(taskd.RunFailed, match="task 'send'"):
        client.result(client.submit(app, "send", {"to": "ann", "tenant": "acme"}, attempts_max=5), timeout=60)


def test_a_run_follows_the_declaration(server: Taskd, client: taskd.Client, worker: taskd.Worker, app: str) -> None:
    def look(ctx: taskd.Context) -> Any:
        return [ctx.attempts_max, ctx.deadline is not None]

    outdated = taskd.Worker(app, url=server.url).task(look, attempts_max=2)
    with_limit = worker.task(look, attempts_max=3, timeout=600)
    ids = [outdated.submit(), outdated.options(attempts_max=2).submit(), client.submit(app, "look", attempts_max=14)]
    ids.append(with_limit.options(timeout=None).submit())
    with worker:
        assert [client.result(each, timeout=60) for each in ids] == [[3, True], [2, True], [14, True], [3, False]]


def price_of(ctx: taskd.Context, tenant: str, price: Decimal = Decimal(1)) -> Any:
    return [ctx.raw.get("key"), ctx.labels]


def prices_of(contexts: list[taskd.Context], items: list[Line]) -> list[Any]:
    return [[each.raw.get("key"), each.labels] for each in contexts]


@pytest.mark.parametrize("pool", ["thread", taskd.ProcessPool(start_method="fork")])
def test_a_run_by_name_gets_computed_settings(
    server: Taskd, client: taskd.Client, app: str, pool: Any, caplog: pytest.LogCaptureFixture
) -> None:
    worker = taskd.Worker(app, url=server.url, slots=1, pool=pool)
    worker.task(price_of, key=lambda tenant: tenant or None, labels=lambda price: {"twice": str(2 * price)})
    worker.task(batch=taskd.Batch(2, 0), key=lambda line: str(line.count))(prices_of)
    worker.task(price_of, name="raises", key=lambda tenant: {"a": "b"}[tenant], labels=lambda tenant: {"a": tenant})
    wrong: dict[str, Any] = {"number": 1, "huge": "x" * 2**21}
    worker.task(price_of, name="invalid", key=lambda tenant: tenant, labels=lambda tenant: {"a": wrong[tenant]})

    def result(name: str, arguments: Any, **options: Any) -> Any:
        return client.result(client.submit(app, name, arguments, **options), timeout=60)

    with worker:
        assert result("price_of", {"tenant": "acme", "price": "1.5"}) == ["acme", {"twice": "3.0"}]
        assert result("price_of", "", labels={"a": "b"}) == [None, {"a": "b", "twice": "2"}]
        assert result("price_of", "acme", key="own")[0] == "own"
        assert result("price_of", {"tenant": "large", "price": "0" * 2**21 + "1"}) == ["large", {"twice": "2"}]
        assert result("prices_of", {"price": "1", "count": 7}) == ["7", {}]
        with pytest.raises(taskd.RunFailed, match="the argument tenant is 7") as failed:
            result("price_of", 7)
        assert failed.value.run.attempt == 0
        assert result("raises", "other", key="own") == ["own", {"a": "other"}]
        assert "KeyError" not in caplog.text
        with pytest.raises(taskd.RunFailed, match=r"could compute the key of task .*KeyError"):
            result("raises", "other")
        assert "the key of task 'raises'" in caplog.text
        for tenant in ("number", "huge"):
            with pytest.raises(taskd.RunFailed, match="could compute the labels"):
                result("invalid", tenant)
        assert len(re.findall("the labels of task .invalid. has failed", caplog.text)) == 2
        assert client.count(app=app, labels={"a": "b"}).unprepared_tasks == ("invalid", "price_of")


def test_a_busy_worker_prepares_runs(server: Taskd, client: taskd.Client, app: str) -> None:
    worker, may_end = taskd.Worker(app, url=server.url, slots=1), asyncio.Event()

    @worker.task(labels=lambda tenant: {"tenant": tenant})
    async def hold(ctx: taskd.AsyncContext, tenant: str) -> None:
        await may_end.wait()

    with worker:
        first = hold.submit("first")
        until(lambda: client.get(first).state == "RUNNING")
        worker.set_slots(2)
        ids = client.submit_many(app, [{"processor": "hold", "arguments": "acme"}] * 100)
        until(lambda: client.get(ids[-1]).labels == {"tenant": "acme"})
        assert worker._loop
        worker._loop.call_soon_threadsafe(may_end.set)


def test_a_schedule_follows_its_task(server: Taskd, client: taskd.Client, app: str) -> None:
    def deploy(job_set: str | None = None, **schedule: Any) -> taskd.Worker:
        worker = taskd.Worker(app, url=server.url, job_set=job_set)
        worker.task(send, key=lambda to: to, **schedule)
        return worker

    with deploy(cron=YEARLY, arguments={"to": "ops"}):
        assert client.get_job(app, "send").raw["key"] == "ops"
        with deploy():
            assert list(client.jobs(app)) == []
        until(lambda: list(client.jobs(app)))
        with deploy("web", cron=YEARLY, arguments={"to": "ops"}):
            assert server.get(f"/apps/{app}/tasks/send")["outdatedCount"] == 0, "a set is no part of the declaration"
        client.update_job(app, "send", set=None)
    with deploy():
        assert list(client.jobs(app)) == []


def test_a_worker_brings_its_jobs(server: Taskd, client: taskd.Client, app: str) -> None:
    def deploy(*names: str) -> taskd.Worker:
        worker = taskd.Worker(app, url=server.url, job_set="web")
        worker.task(send)
        for name in names:
            worker.task(send, name=name, cron=YEARLY, arguments={"to": "ops"}, key=lambda to: to)
        return worker

    def jobs() -> list[str]:
        return [each.name for each in client.jobs(app)]

    with deploy("first"):
        assert (jobs(), client.get_job(app, "first").raw["set"]) == (["first"], "web")
        with deploy("second"), deploy("first"):
            assert jobs() == ["first", "second"], "a job stays while a worker declares it"
    with deploy():
        assert jobs() == []


def test_a_sync_names_a_lost_schedule(client: taskd.Client, app: str, caplog: pytest.LogCaptureFixture) -> None:
    client.sync_jobs(app, [taskd.declare_task(app, cron=YEARLY, arguments="ops")(send)], set="web")
    later = [taskd.declare_task(app)(send)]
    assert client.sync_jobs(app, later, set="web").unscheduled == ["send"]
    assert "the tasks send have no schedule, but their jobs keep firing" in caplog.text
    assert client.sync_jobs(app, later, set="web", prune=True) == taskd.Synced([], [], [], ["send"])


def test_an_ambiguous_schedule_needs_a_dialect(server: Taskd, client: taskd.Client, app: str) -> None:
    cron = "0 0 9 1-7 1 MON"
    job = client.put_job(app, "named", "p", cron=cron, dialect="spring", only_workdays=True, paused=True)
    assert (job.dialect, job.only_workdays, job.warning) == ("spring", True, None)
    client.put_job(app, "plain", "p", cron=YEARLY)
    worker = taskd.Worker(app, url=server.url)
    worker.task(send, cron=cron, arguments="ops")
    stores: list[Callable[[], object]] = [
        lambda: client.put_job(app, "plain", "p", cron=cron),
        lambda: client.update_job(app, "plain", cron=cron),
        lambda: client.sync_jobs(app, worker.tasks, set="web"),
        worker.__enter__,
    ]
    for store in stores:
        with pytest.raises(taskd.TaskdError, match="name the dialect"):
            store()


def test_a_doubtful_schedule_is_logged(
    server: Taskd, client: taskd.Client, app: str, caplog: pytest.LogCaptureFixture
) -> None:
    server.put(f"/apps/{app}/calendars/cn", {"days": ["2040-01-02"]})
    cron = "0 9 * 1 MON-FRI"
    assert client.put_job(app, "plain", "p", cron=cron, only_workdays=True, calendars=["cn"], paused=True).warning
    client.update_job(app, "plain", cron=cron)
    worker = taskd.Worker(app, url=server.url, job_set="web")
    worker.task(send, cron=cron, only_workdays=True, calendars=["cn"], arguments="ops")
    assert len(client.sync_jobs(app, worker.tasks, set="web").warnings) == 1
    with worker:
        assert caplog.text.count("working weekend") == 4


def test_the_list_shows_outdated_workers(server: Taskd, client: taskd.Client, app: str) -> None:
    old, new = (taskd.Worker(app, url=server.url) for _ in range(2))
    old.task(send, concurrency=10)
    new.task(send, concurrency=2, labels=lambda to: {"to": to})
    with old, new, old._copy_for(server.url):
        [info] = client.tasks(app)
        assert (info.name, info.settings["concurrency"], info.computed) == ("send", 2, ["labels"])
        assert (info.worker_count, info.outdated_count) == (3, 2)
        assert (client.get_task(app, "send").schema or {})["required"] == ["to"]
    with pytest.raises(taskd.NotFound):
        client.get_task(app, "other")


def test_a_replay_computes_labels_again_and_keeps_those_of_the_caller(
    client: taskd.Client, worker: taskd.Worker
) -> None:
    @worker.task(attempts_max=1, labels=lambda tenant: {"tenant": tenant, tenant: "yes", "team": "task"})
    def check(ctx: taskd.Context, tenant: str) -> Any:
        assert tenant == "right"
        return ctx.labels

    with worker:
        with pytest.raises(taskd.RunFailed) as failed:
            check.options(labels={"team": "caller"}).run("wrong")
        replayed = client.replay(failed.value.run.id, arguments="right")
        assert client.result(replayed, timeout=60) == {"tenant": "right", "right": "yes", "team": "caller"}


def test_no_task_returns_the_reply_of_another(worker: taskd.Worker) -> None:
    def flow(ctx: taskd.Context) -> None: ...

    cart, wishes = (worker.task(flow, name=name).options(idempotency_key="ann") for name in ("cart", "wishes"))
    cart.submit()
    for send_signal in (wishes.signal, wishes.ask):
        with pytest.raises(taskd.Conflict, match='a run of "cart" has its idempotency key'):
            send_signal(None, "add")
