"""Tasks, the sync of their jobs, and a worker whose slots change."""

import asyncio
import logging
import os
import pickle
import threading
from collections.abc import Callable
from dataclasses import dataclass
from datetime import UTC, datetime
from decimal import Decimal
from typing import Any, Literal
from unittest.mock import patch

import declared
import pytest
from conftest import Taskd, until
from simulated import URL, FakeServer

import taskd
from taskd._http import Http
from taskd.testing import run_batch, run_processor

YEARLY = "0 3 1 1 *"


@dataclass
class Line:
    price: Decimal
    count: int


def send(ctx: taskd.Context, to: str, tenant: str = "own") -> str:
    return f"{to} of {tenant}"


def offline(function: Any = send, **settings: Any) -> Any:
    return taskd.Worker("mail", url=URL).task(function, **settings)


def sent_by(call: Callable[[taskd.Client], object]) -> Any:
    with patch.object(Http, "send", side_effect=StopIteration) as sending, pytest.raises(StopIteration):
        call(taskd.Client(URL))
    return sending.call_args.args[0].body


def test_each_way_to_submit(server: Taskd, client: taskd.Client, worker: taskd.Worker) -> None:
    @worker.task(attempts_max=1, labels=lambda line: {"count": str(line.count)})
    def total(ctx: taskd.Context, line: Line) -> Decimal:
        assert line.count, "an empty line"
        return line.price * line.count

    @worker.task
    async def parent(ctx: taskd.AsyncContext) -> bool:
        return bool(await ctx.call("child", total, {"line": line}) == price)

    async def with_async() -> list[Any]:
        async with taskd.AsyncClient(server.url) as other:
            ids = [await other.submit(total, line), *await other.submit_many(total, [line])]
            ids += await total.asubmit_many([{"line": line}])
            return [await other.run(total, line), await total.arun(line), *[await total.aresult(each) for each in ids]]

    line, price = Line(Decimal("1.20"), 2), Decimal("2.40")
    with worker:
        ids = [total.submit(line), client.submit(total, arguments=line), *total.submit_many([line, {"line": line}])]
        assert [total.result(each) for each in ids] == [price] * 4
        assert [client.get(each).labels for each in ids] == [{"count": "2"}] * 4
        assert [total.run(line), client.run(total, line), *asyncio.run(with_async())] == [price] * 7
        assert parent.run()
        with pytest.raises(taskd.RunFailed, match="an empty line") as failed:
            total.run(Line(price, 0))
        assert (failed.value.run.state, failed.value.run.attempt) == ("DEAD", 1)
        with pytest.raises(taskd.SubmitManyFailed, match=r"outcomes\[0\]: task 'total'") as refused:
            total.submit_many([{"line": {"price": "1", "count": "2"}}, line])
        assert total.result(str(refused.value.outcomes[1])) == price


def test_the_retry_and_timeout_hold_however_a_run_began(client: taskd.Client, worker: taskd.Worker, app: str) -> None:
    seen = []

    @worker.task(attempts_max=2, delays=[0], timeout=600)
    def pay(ctx: taskd.Context, count: int = 1) -> None:
        seen.append((ctx.attempts_max, ctx.is_last_attempt, ctx.deadline is not None))
        raise OSError("no")

    client.put_job(app, "monthly", "pay", cron=YEARLY)
    starts: list[Callable[[], str]] = [
        lambda: client.run_job(app, "monthly"),
        lambda: client.submit(app, "pay", attempts_max=1),
        lambda: client.submit(app, "pay", {"count": "1"}),
        lambda: client.submit(app, "pay", {"cuont": 1}),
    ]
    with worker:
        for start, error in zip(starts, ["no", "no", "the argument count", "cuont"], strict=True):
            with pytest.raises(taskd.RunFailed, match=error):
                client.result(start(), timeout=60)
    assert seen == [(2, False, True), (2, True, True), (1, True, True)]


def test_a_processor_gives_all_its_runs_its_options(
    client: taskd.Client, worker: taskd.Worker, app: str, caplog: pytest.LogCaptureFixture
) -> None:
    @worker.processor(attempts_max=1, delay=0, labels={"team": "a"})
    def pay(ctx: taskd.Context) -> int:
        return ctx.attempts_max

    assert client.put_job(app, "monthly", pay, cron=YEARLY, labels={"b": "c"}).labels == {"team": "a", "b": "c"}
    with worker, caplog.at_level(logging.WARNING, "taskd"):
        assert [client.result(each) for each in (client.run_job(app, "monthly"), pay.submit())] == [1, 1]
        assert not caplog.messages
        assert [client.result(client.submit(app, "pay")) for _ in range(2)] == [1, 1]
        taskd.Worker(app).processor(name="many", batch=taskd.Batch(2, 0), step_retry=taskd.Retry(2))(send)  # type: ignore[call-overload]
    [ignores] = caplog.messages
    assert "'many' ignores step_retry" in ignores


@pytest.mark.parametrize("key", ["all", lambda tenant: tenant])
def test_a_debounce_holds_with_the_task_and_by_name(
    client: taskd.Client, worker: taskd.Worker, app: str, key: Any
) -> None:
    task = worker.task(send, debounce=taskd.Debounce(key=key, delay=3_600, max_delay=7_200))
    with worker:
        first = task.submit("ann")
        assert task.submit("bob") == first
        by_name = client.submit(app, "send", {"to": "cy"})
        until(lambda: client.get(by_name).duplicate_of == first)
        at_once = task.options(debounce=None).submit("di"), client.submit(app, "send", {"to": "di"}, debounce=None)
        assert [client.result(each) for each in at_once] == ["di of own"] * 2
        assert client.get(first).arguments == {"to": "cy"}
    assert run_processor(task, {"to": "ed"}) == "ed of own"
    with pytest.raises(TypeError, match="debounce is a function"):
        offline(debounce=lambda to: to)
    with pytest.raises(taskd.InvalidRequest, match=r"write taskd\.Debounce"):
        offline(debounce={"key": "k"})


def test_none_switches_off_an_option_of_a_processor(client: taskd.Client, worker: taskd.Worker, app: str) -> None:
    later = worker.processor(lambda ctx: dict(ctx.labels), name="later", delay=3_600, labels={"team": "a"})
    with worker:
        assert client.result(later.options(delay=0, labels=None).submit()) == {}
        assert client.result(client.submit(app, "later", delay=0)) == {"team": "a"}
        assert client.get(client.submit(app, "later")).state == "SCHEDULED"


def test_settings_of_a_submit_and_of_a_job() -> None:
    task = offline(
        key=lambda tenant: tenant,
        labels=lambda to, **others: {"to": to, **others},
        uses={"smtp": 1},
        idempotency_key=lambda to: to if to != "anyone" else None,
        delay=5,
        cron=YEARLY,
        overlap="queue",
        arguments={"to": "ops"},
    )
    run = {"processor": "send", "key": "own", "uses": {"smtp": 1}, "fromTask": ["key", "labels", "uses"]}
    ann = {**run, "arguments": {"to": "ann"}, "labels": {"to": "ann", "tenant": "own"}, "idempotencyKey": "send:ann"}
    assert sent_by(lambda client: task.submit("ann")) == {**ann, "delayMs": 5_000}
    assert "idempotencyKey" not in sent_by(lambda client: task.submit("anyone"))
    time, more = datetime(2030, 1, 1, tzinfo=UTC), task.options(labels={"a": "b"}, uses={"gpu": 2})
    assert sent_by(lambda client: client.submit(more, {"to": "ann"}, run_at=time, key="k", uses={"smtp": 3})) == {
        **ann,
        **{"key": "k", "runAt": "2030-01-01T00:00:00.000+00:00", "uses": {"smtp": 3, "gpu": 2}},
        **{"fromTask": ["labels", "uses"], "ownLabels": ["a"], "ownUses": ["smtp", "gpu"]},
        "labels": {"to": "ann", "tenant": "own", "a": "b"},
    }
    job = {**run, "arguments": {"to": "ops"}, "argumentsTypes": None, "labels": {"to": "ops", "tenant": "own"}}
    job |= {"cron": YEARLY, "overlap": "queue", "fromTask": ["key", "labels", "uses", "overlap"]}
    assert sent_by(lambda client: client.sync_jobs("mail", [task])) == {"jobs": {"send": job}, "prune": False}
    assert sent_by(lambda client: client.put_job("mail", "j", task, priority=1)) == {**job, "priority": 1}
    assert sent_by(lambda client: client.put_job("mail", "j", task, arguments={"to": "a", "tenant": "b"}))["key"] == "b"


@pytest.mark.parametrize(
    ("settings", "keys"),
    [({}, [None, None]), ({"concurrency": 1}, ["send", "send"]), ({"overlap": "skip"}, ["send", None])],
)
def test_a_limit_without_a_key_holds_for_the_task(settings: dict[str, Any], keys: list[str | None]) -> None:
    task = offline(**settings)
    job = sent_by(lambda client: client.put_job("mail", "j", task, arguments="ann"))
    assert [sent_by(lambda client: task.submit("ann")).get("key"), job.get("key")] == keys


@pytest.mark.parametrize(
    ("annotation", "good", "bad"),
    [
        (int, 7, "7"),
        (float, 7, None),
        (str | None, None, 7),
        (str | None, "a", []),
        (list[str], ["a"], [1]),
        (dict[str, Any], {"a": [1]}, []),
        (Literal["a", "b"], "a", "c"),
        (Decimal | None, "1.5", "x"),
        (Line, {"price": "1", "count": 1, "new": 0}, {"price": "1", "count": 1.5}),
    ],
)
def test_arguments_are_checked(annotation: Any, good: Any, bad: Any) -> None:
    def take(ctx: Any, value: Any) -> None: ...

    take.__annotations__["value"] = annotation
    task = offline(take)
    assert sent_by(lambda client: task.submit(good))["arguments"] == {"value": good}
    with pytest.raises(taskd.InvalidRequest, match="task 'take': the argument value"):
        task.submit(bad)


@pytest.mark.parametrize(
    ("call", "message"),
    [
        (lambda w, c: [w.task(send), w.task(send)], "two tasks named 'send'"),
        (lambda w, c: w.task(send, atempts_max=1), "task 'send': there is no option 'atempts_max': did you mean attem"),
        (lambda w, c: w.task(send, paused=True), "pause its job"),
        (lambda w, c: w.task(send, timeout="1m"), "task 'send': timeout is invalid"),
        (lambda w, c: w.task(send, zone="UTC"), "zone is only for a task with a schedule"),
        (lambda w, c: w.task(send, overlap="queue"), "overlap 'queue' is only for a task with a schedule"),
        (lambda w, c: w.task(send, priority=lambda: 1), "priority is a function"),
        (lambda w, c: w.task(send, key=lambda tenat: tenat), "the function for key is missing .*'tenat'"),
        (lambda w, c: w.task(send, batch=taskd.Batch(2, 0), step_retry=taskd.Retry(2)), "batch can't be combined"),
        (lambda w, c: w.task(declared.triple), "task 'triple' belongs to the app 'declared'"),
        (lambda w, c: w.attach(declared.triple), "task 'triple' belongs to the app 'declared'"),
        (lambda w, c: w.attach(send), "is no task"),
        (lambda w, c: w.attach(offline())(lambda ctx, too: 0), r"give it the parameters \(tenant, to\)"),
        (lambda w, c: w.task(offline()), "'send' is a task already"),
        (lambda w, c: w.processor(offline()), "'send' is a task"),
        (lambda w, c: taskd.declare_task(send), "the app of declare_task"),  # type: ignore[call-overload]
        (lambda w, c: c.sync_jobs("mail", [offline(), offline()]), "two tasks named 'send'"),
        (lambda w, c: c.sync_jobs("shop", [offline()]), "task 'send' belongs to the app 'mail'"),
        (lambda w, c: c.sync_jobs("mail", [w.processor(send)]), "'send' is no task"),
        (lambda w, c: c.sync_jobs("mail", offline()), "give a list"),
        (lambda w, c: c.sync_jobs("mail", [offline(cron=YEARLY)]), "task 'send': missing .*'to'.* of its schedule"),
        (lambda w, c: c.sync_jobs("mail", [offline(every=9, arguments={"to": 1})]), "argument to .* of its schedule"),
        (lambda w, c: c.put_job("shop", "j", w.processor(send)), "processor 'send' belongs to the app 'mail'"),
        (lambda w, c: c.submit(offline(), {"to": "a", "cc": "b"}), "task 'send': .*'cc'"),
        (lambda w, c: c.submit(offline(), "a", "b"), "as one dict"),
        (lambda w, c: c.submit("mail", offline()), "either a task, or an app"),
        (lambda w, c: c.submit_many(offline(), {"to": "a"}), "give a list"),
        (lambda w, c: c.run("mail", "send"), "to submit by name"),
        (lambda w, c: run_processor(declared.triple), "has no function"),
        (lambda w, c: w.set_slots(0), "from 1 to 100"),
        (lambda w, c: [w.task(send, batch=taskd.Batch(1_000, 0)), w.set_slots(21)], "from 1 to 20"),
    ],
)
def test_bad_input_is_refused_before_any_request(call: Callable[[Any, Any], object], message: str) -> None:
    with patch.object(Http, "send", side_effect=AssertionError), pytest.raises((TypeError, ValueError), match=message):
        call(taskd.Worker("mail", url=URL), taskd.Client(URL))


def test_sync_jobs(server: Taskd, client: taskd.Client, worker: taskd.Worker, app: str) -> None:
    worker.task(send)
    first = worker.task(send, name="first", cron=YEARLY, zone="Europe/Berlin", arguments={"to": "ops"}, attempts_max=3)
    worker.task(name="second", after=["first"])(lambda ctx: None)
    assert client.sync_jobs(app, worker.tasks, set="web") == taskd.Synced(["first", "second"], [], [], [])
    assert client.get_job(app, "first").raw["attemptsMax"] == 3
    with pytest.raises(taskd.Conflict, match="web"):
        client.sync_jobs(app, [first], set="other")
    synced = asyncio.run(taskd.AsyncClient(server.url).sync_jobs(app, [first], set="web", prune=True))
    assert synced == taskd.Synced([], [], ["first"], ["second"])


def test_a_replay_takes_arguments_and_labels(client: taskd.Client, worker: taskd.Worker, app: str) -> None:
    charges = []

    @worker.task(attempts_max=1)
    def order(ctx: taskd.Context, address: str) -> Any:
        ctx.step("charge", lambda key: charges.append(key))
        assert address
        return [address, ctx.labels]

    client.put_job(app, "j", order, arguments="", labels={"a": "job"})
    with worker:
        with pytest.raises(taskd.RunFailed) as failed:
            client.result(client.run_job(app, "j", labels={"b": "run"}))
        again = client.replay(failed.value.run.id, arguments={"address": "here"}, labels={"c": "replay"})
        assert client.result(again) == ["here", {"a": "job", "b": "run", "c": "replay"}]
    assert len(charges) == 1


def test_the_latest_progress_outlasts_a_full_log(client: taskd.Client, worker: taskd.Worker) -> None:
    may_end = threading.Event()

    @worker.task
    async def chatty(ctx: taskd.AsyncContext) -> None:
        for done in range(12_001):
            ctx.log.info("line")
            ctx.progress(done / 16_000)
        await asyncio.to_thread(may_end.wait, 70)

    run_id = chatty.submit()
    assert client.get(run_id).progress is None
    with worker:
        until(lambda: client.get(run_id).progress == 0.75)
        may_end.set()


def test_the_test_kit() -> None:
    def look(ctx: taskd.Context, tenant: str) -> Any:
        return [ctx.labels, ctx.raw["key"], ctx.attempts_max, ctx.is_last_attempt, ctx.call("c", child, {"to": tenant})]

    def prices(contexts: list[taskd.Context], items: list[Decimal]) -> list[str]:
        return [each.labels["twice"] for each in contexts]

    child = offline()
    task = offline(look, attempts_max=2, key=lambda tenant: tenant, labels=lambda tenant: {"of": tenant})
    assert run_processor(task, "a", children={"send": child}) == [{"of": "a"}, "a", 2, False, "a of own"]
    assert run_processor(task, "a", children={"send": child}, attempt=2)[2:4] == [2, True]
    assert run_processor(lambda ctx: [ctx.attempts_max, ctx.is_last_attempt]) == [14, False]
    assert run_processor(lambda ctx: ctx.is_last_attempt, attempts_max=1)
    batch = offline(prices, batch=taskd.Batch(2, 0), labels=lambda price: {"twice": str(2 * price)})
    good, bad = run_batch(batch, ["1.5", "x"])
    assert good == "3.0" and isinstance(bad, taskd.InvalidRequest)


def test_only_a_new_call_is_checked() -> None:
    def parent(ctx: taskd.Context) -> Any:
        return ctx.call("c", next(children), {"to": "ann"})

    changed = offline(lambda ctx, address: None, name="send")
    children = iter([offline(), changed, changed, offline(idempotency_key="k")])
    assert run_processor(parent, children={"send": lambda arguments: "sent"}) == "sent"
    for message in ("address", "a child of its own"):
        with pytest.raises(taskd.InvalidRequest, match=message):
            run_processor(parent)


def test_a_copy_stays_a_task() -> None:
    copy = pickle.loads(pickle.dumps(offline(attempts_max=2).options(priority=1)))
    assert sent_by(lambda client: copy.submit("a")).items() >= {"attemptsMax": 2, "priority": 1}.items()
    with pytest.raises(taskd.InvalidRequest):
        copy.submit(1)


def slots_of(server: Taskd, app: str) -> list[int]:
    return [each["slots"] for each in server.get(f"/apps/{app}")["workers"]]


def test_set_slots_keeps_the_runs(server: Taskd, client: taskd.Client, app: str) -> None:
    worker, may_end = taskd.Worker(app, url=server.url, slots=1), threading.Semaphore(0)
    executing: set[int] = set()
    counts = []

    @worker.task(attempts_max=1)
    def hold(ctx: taskd.Context, number: int) -> None:
        executing.add(number)
        counts.append(len(executing))
        assert may_end.acquire(timeout=60)
        ctx.step("store", lambda key: None)
        executing.remove(number)

    ids = hold.submit_many(range(6))
    with worker:
        until(lambda: len(executing) == 1)
        worker.set_slots(4)
        until(lambda: len(executing) == 4)
        worker.set_slots(1)
        until(lambda: slots_of(server, app) == [1])
        may_end.release(6)
        for each in ids:
            hold.result(each, timeout=60)
    assert len(counts) == 6 and counts[4:] == [1, 1]
    assert server.get(f"/apps/{app}")["lostTotal"] == 0


def test_set_slots_under_load_loses_and_repeats_nothing(server: Taskd, worker: taskd.Worker, app: str) -> None:
    done = []

    @worker.task
    async def note(ctx: taskd.AsyncContext, number: int) -> None:
        done.append(number)
        if len(done) % 20 == 0:
            worker.set_slots(1 + len(done) // 20 % 5)

    ids = note.submit_many(range(100)) + note.options(attempts_max=1).submit_many(range(100, 200))
    with worker:
        for each in ids:
            note.result(each, timeout=60)
    assert sorted(done) == list(range(200)) and server.get(f"/apps/{app}")["lostTotal"] == 0


def test_set_slots_outlasts_a_full_server_and_precedes_a_drain() -> None:
    async def main() -> None:
        worker, loop = taskd.Worker("mail", url=URL, slots=2), asyncio.get_running_loop()
        worker.task(send)
        for time, slots in enumerate([2, 50, 1], 1):
            loop.call_later(time, worker.set_slots, slots)
        loop.call_later(3.01, worker.drain)
        await worker.serve()

    full = taskd.Unavailable()
    full.code = "QUOTA"
    server = FakeServer(workers=[{}, full])
    server.answer(main())
    assert [each["slots"] for each in server.bodies("workers")] == [2, 50, 2, 1]


def exists(pid: int) -> bool:
    try:
        os.kill(pid, 0)
    except ProcessLookupError:
        return False
    return True


def test_tasks_in_a_process_pool(server: Taskd, client: taskd.Client) -> None:
    worker = taskd.Worker("declared", url=server.url, pool="process", slots=1)
    triple = worker.attach(declared.triple)(declared.compute_triple)
    pid = worker.task(declared.pid, key=lambda number: str(number))

    def children() -> set[int]:
        return {each.process.pid for each in list(worker._pool._children) if each.ready.done()}  # type: ignore[union-attr]

    with worker:
        assert client.run(declared.triple, {"price": "1.5"}) == triple.run(Decimal("1.5")) == (Decimal("4.5"), 2, False)
        assert client.result(client.submit("declared", "triple", "1", attempts_max=1)) == (Decimal(3), 1, True)
        with pytest.raises(taskd.RunFailed, match="the argument number"):
            client.result(client.submit("declared", "pid", "7"))
        worker.set_slots(3)
        until(lambda: len(children()) == 3)
        before = children()
        worker.set_slots(1)
        until(lambda: sum(map(exists, before)) == 1)
        assert {pid.run(1)} == children() < before
