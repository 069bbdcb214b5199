"""Budgets for each value of a label, and the steps and batches that pay."""

import asyncio
import contextlib
import threading
from collections.abc import Callable
from datetime import timedelta
from typing import Any

import pytest
from conftest import Taskd, until
from simulated import URL, FakeServer, execute, run

import taskd
from taskd.testing import run_batch, run_processor

HOUR = timedelta(hours=1)
WAITING = {"mayBegin": False, "isWaiting": True}
kinds = pytest.mark.parametrize("kind", ["plain", "async"])


def add_step(worker: taskd.Worker, kind: str, work: Callable[[str], object], **options: Any) -> None:
    """Registers the processor `ask`, which returns the value of one step, and its attempt."""

    def plain(ctx: taskd.Context) -> Any:
        return [ctx.step("ask", work, **options), ctx.attempt]

    async def coroutine(ctx: taskd.AsyncContext) -> Any:
        return [await ctx.step("ask", work, **options), ctx.attempt]

    worker.processor(name="ask", attempts_max=1)(plain if kind == "plain" else coroutine)


def awaits_budget(client: taskd.Client, run_id: str, name: str) -> bool:
    found = client.get(run_id)
    return found.state == "READY" and name in str(found.waits_for)


def test_the_values_of_a_budget(client: taskd.Client, app: str) -> None:
    budgets = client.budgets
    budgets.put(app, "plan", per="tenant", concurrency=2, rate=(5, HOUR))
    for tenant in ("b & c", "acme"):
        budgets.put(app, "plan", for_=tenant, concurrency=10)
    whole, acme = budgets.get(app, "plan"), budgets.get(app, "plan", for_="acme")
    assert (whole.per, whole.for_, whole.concurrency, whole.own_values) == ("tenant", None, 2, 2)
    assert (acme.for_, acme.concurrency, acme.rate, acme.own) == ("acme", 10, (5, HOUR), taskd.BudgetLimits(None, 10))
    budgets.remove(app, "plan", for_="acme")
    assert [each.for_ for each in budgets.values(app, "plan")] == ["b & c"]
    missing: Any
    for missing in (None, ""):
        with pytest.raises(taskd.InvalidRequest, match="for_ is"):
            budgets.remove(app, "plan", for_=missing)


@kinds
def test_each_try_pays_and_a_long_wait_takes_no_slot(client: taskd.Client, server: Taskd, app: str, kind: str) -> None:
    worker, tries = taskd.Worker(app, url=server.url, slots=1), []

    def ask(key: str) -> int:
        tries.append(key)
        assert len(tries) == 3
        return 7

    add_step(worker, kind, ask, uses={"model": 1}, retry=taskd.Retry(3, [0]))
    worker.processor(name="free")(lambda ctx: None)
    client.budgets.put(app, "model", rate=(2, HOUR))
    with worker:
        run_id = client.submit(app, "ask", attempts_max=1)
        until(lambda: len(tries) == 2 and awaits_budget(client, run_id, "model"))
        client.result(client.submit(app, "free"), timeout=60)
        assert len(tries) == 2
        client.budgets.put(app, "model", rate=(3, HOUR))
        assert client.result(run_id, timeout=60) == [7, 1]
    assert client.budgets.get(app, "model").spent == 3


def test_parallel_steps_keep_to_a_concurrency(client: taskd.Client, worker: taskd.Worker, app: str) -> None:
    counts = [0]

    @worker.processor
    async def flow(ctx: taskd.AsyncContext) -> Any:
        async def ask(key: str) -> None:
            counts.append(counts[-1] + 1)
            await asyncio.sleep(0.02)
            counts.append(counts[-1] - 1)

        async def refuse(key: str) -> None:
            raise ValueError("not stored yet")

        with contextlib.suppress(ValueError):
            await ctx.step("caught", refuse, uses={"line": 2})
        await asyncio.gather(*(ctx.step(f"ask {each}", ask, uses={"line": 1}) for each in range(8)))

    client.budgets.put(app, "line", concurrency=2, rate=(100, HOUR))
    with worker:
        for run_id in [flow.submit(), flow.submit()]:
            client.result(run_id, timeout=60)
    budget = client.budgets.get(app, "line")
    assert max(counts) <= 2 and (len(counts), budget.in_use) == (33, 0)
    assert budget.spent >= 20  # A try that is granted just as its run is suspended pays again.


def test_a_try_stays_paid_when_its_server_restarts(
    server: Taskd, client: taskd.Client, worker: taskd.Worker, app: str
) -> None:
    begun: list[str] = []
    may_end = threading.Event()

    @worker.processor(attempts_max=1)
    async def flow(ctx: taskd.AsyncContext) -> None:
        async def ask(key: str) -> None:
            begun.append(key)
            await asyncio.to_thread(may_end.wait, 60)
            await ctx.used({"line": 5})

        await asyncio.gather(*(ctx.step(name, ask, uses={"line": 1}) for name in "ab"))

    client.budgets.put(app, "line", concurrency=1, rate=(100, HOUR))
    with worker:
        run_id = flow.submit()
        until(lambda: begun)
        server.stop(9)
        server.start()
        until(lambda: client.budgets.get(app, "line").waiting == 1)
        assert (len(begun), client.budgets.get(app, "line").in_use) == (1, 1)
        may_end.set()
        client.result(run_id, timeout=60)
    assert len(begun) == 2 and client.budgets.get(app, "line").spent >= 10


def test_the_loser_of_a_race_stops_waiting(client: taskd.Client, worker: taskd.Worker, app: str) -> None:
    @worker.processor
    async def flow(ctx: taskd.AsyncContext) -> None:
        await ctx.step("first", lambda key: None, uses={"model": 1})
        loser = asyncio.create_task(ctx.step("second", lambda key: None, uses={"model": 1}))
        await ctx.step("winner", lambda key: asyncio.sleep(0.05))
        loser.cancel()
        await ctx.wait_for("never")

    client.budgets.put(app, "model", rate=(1, HOUR))
    with worker:
        run_id = flow.submit()
        until(lambda: "never" in str(client.get(run_id).waits_for) and client.get(run_id).state == "SCHEDULED")
    assert client.budgets.get(app, "model").waiting == 0


def test_used_corrects_the_nearest_payment(client: taskd.Client, worker: taskd.Worker, app: str) -> None:
    @worker.processor(uses={"run": 10, "both": 10})
    def flow(ctx: taskd.Context) -> None:
        def inner(key: str) -> None:
            for _ in range(2):
                ctx.used({"inner": 0, "outer": 25, "both": 1, "run": 4})

        ctx.step("outer", lambda key: ctx.step("inner", inner, uses={"inner": 10}), uses={"outer": 10, "both": 10})
        ctx.used({"both": 2})

    for name in ("inner", "outer", "both", "run"):
        client.budgets.put(app, name, rate=(20, HOUR))
    with worker:
        client.result(flow.submit(), timeout=60)
    assert {each.name: each.spent for each in client.budgets.list(app)} == dict(inner=0, outer=25, both=3, run=4)


def test_a_batch_pays_once(client: taskd.Client, worker: taskd.Worker, app: str) -> None:
    @worker.processor(batch=taskd.Batch(size=3, wait=600, uses={"calls": 1, "tokens": 50}), uses={"own": 5})
    async def embed(contexts: list[taskd.AsyncContext], texts: list[str]) -> list[str]:
        await contexts[-1].used({"tokens": 7, "own": 1})
        return texts

    for name in ("calls", "tokens", "own"):
        client.budgets.put(app, name, rate=(100, HOUR))
    with worker:
        for run_id in [embed.submit(each) for each in "abc"]:
            client.result(run_id, timeout=60)
    assert {each.name: each.spent for each in client.budgets.list(app)} == dict(calls=1, tokens=7, own=11)


@kinds
def test_a_refusal_leaves_the_run_replayable(
    server: Taskd, client: taskd.Client, worker: taskd.Worker, app: str, kind: str
) -> None:
    add_step(worker, kind, lambda key: 7, uses={"model": 1}, retry=taskd.Retry())
    with worker:
        with pytest.raises(taskd.RunFailed, match=r"InvalidRequest.*model"):
            client.result(run_id := client.submit(app, "ask"), timeout=60)
        client.budgets.put(app, "model", concurrency=1)
        assert client.result(server.post(f"/runs/{run_id}/replay")["id"], timeout=60)[0] == 7
        with pytest.raises(taskd.RunFailed, match='"model", which its own run holds'):
            client.result(client.submit(app, "ask", uses={"model": 1}), timeout=60)


def test_a_step_waits_for_its_own_tenant(client: taskd.Client, worker: taskd.Worker, app: str) -> None:
    has_begun, may_end = threading.Event(), threading.Event()

    @worker.processor
    def ask(ctx: taskd.Context, is_long: bool) -> None:
        def work(key: str) -> None:
            has_begun.set()
            may_end.wait(60 if is_long else 0)

        ctx.step("ask", work, uses={"plan": 1})

    client.budgets.put(app, "plan", per="tenant", concurrency=1)
    acme, other = (ask.options(labels={"tenant": each}) for each in ("acme", "other"))
    with worker:
        acme.submit(True)
        assert has_begun.wait(60)
        second = acme.submit(False)
        client.result(other.submit(False), timeout=60)
        until(lambda: awaits_budget(client, second, "plan"))
        client.budgets.put(app, "plan", for_="acme", concurrency=2)
        client.result(second, timeout=60)
        may_end.set()


@pytest.mark.parametrize(
    ("work", "error"),
    [
        (lambda ctx: ctx.step("ask", str, uses={"model": 0}), "budget 'model' is 0"),
        (lambda ctx: ctx.step("ask", str, uses=["model"]), "give a dict"),
        (lambda ctx: ctx.used({"model": -1}), "budget 'model' is -1"),
        (lambda ctx: ctx.used({"model": 1.5}), "budget 'model' is 1.5"),
        (lambda ctx: [ctx.step("ask", str, uses={"model": 1}), ctx.used({"model": 0}, step="ask")], "has ended"),
        (lambda ctx: taskd.Batch(1, 0, {"model": True}), "budget 'model' is True"),
    ],
)
def test_wrong_costs(work: Any, error: str) -> None:
    with pytest.raises(taskd.InvalidRequest, match=error):
        run_processor(work)


def test_paying_without_a_server() -> None:
    def flow(ctx: taskd.Context) -> None:
        ctx.step("ask", lambda key: ctx.used({"model": 2, "own": 3}), uses={"model": 5, "line": 1})
        ctx.sleep("replay", 60)

    @taskd.Worker("shop", url=URL).processor(batch=taskd.Batch(2, 0, {"model": 5}))
    def embed(contexts: list[taskd.Context], items: list[int]) -> list[int]:
        contexts[1].used({"model": 4})
        return items

    payments: list[Any] = []
    run_processor(flow, payments=payments)
    run_batch(embed, [1, 2], payments=payments)
    assert payments == [
        {"by": "step", "step": "ask", "costs": {"model": 2, "line": 1}},
        {"by": "run", "costs": {"own": 3}},
        {"by": "batch", "costs": {"model": 4}},
    ]


def test_a_step_asks_again_while_another_executes() -> None:
    async def flow(ctx: taskd.AsyncContext) -> None:
        await asyncio.gather(ctx.step("long", lambda key: asyncio.sleep(9)), ctx.step("ask", str, uses={"model": 1}))

    server = execute(flow, starts=[{}, WAITING, WAITING])
    assert [each["name"] for each in server.bodies("starts")] == ["long", "ask", "ask", "ask"]
    assert (server.report, server.bodies("payments")) == ({"result": None}, [])


def test_a_throttle_keeps_a_paid_step_from_beginning() -> None:
    async def throttle(key: str) -> None:
        await asyncio.sleep(0.01)
        raise taskd.Throttled(60)

    async def flow(ctx: taskd.AsyncContext) -> None:
        paying = [ctx.step(name, throttle, uses={"model": 1}) for name in "ab"]
        await asyncio.gather(ctx.step("long", lambda key: asyncio.sleep(9)), *paying)

    server = execute(flow, starts=[{}, {}, WAITING])
    assert server.bodies("payments") == [
        {"leaseToken": 1, "name": "a", "ends": True},
        {"leaseToken": 1, "name": "b", "ends": True, "used": {"model": 0}},
    ]
    assert (len(server.bodies("throttles")), len(server.bodies("suspensions"))) == (1, 1)


def test_a_throttle_holds_only_its_own_value() -> None:
    async def ask(ctx: taskd.AsyncContext) -> None:
        await asyncio.sleep(0.5)
        if ctx.run_id == "0:1":
            raise taskd.Throttled(60, "plan")

    first, *later = (run(token, budgets=["plan"], budgetValues={"plan": each}) for token, each in enumerate("aab", 1))
    server = FakeServer(exchange=[{"runs": [first]}, {}, {"runs": later}]).serve(ask)
    assert server.exchanged("returned") == [2]
