"""Order, overlap, budgets and throttles."""

import asyncio
import threading
import time
from datetime import timedelta
from typing import Any

import pytest
from conftest import Taskd, until

import taskd
from taskd._http import AsyncHttp, Request
from taskd.testing import run_processor


def test_an_ordered_key_keeps_the_order_of_the_calls(
    server: Taskd, client: taskd.Client, worker: taskd.Worker, app: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    send, seen = AsyncHttp.send, []

    async def delay_the_first(http: AsyncHttp, request: Request, retry_for: float, _lanes: object = None) -> Any:
        if "'number': 0" in str(request.body):
            await asyncio.sleep(0.05)
        return await send(http, request, retry_for)

    @worker.processor(key="chat", ordered=True, delays=[0])
    def post(ctx: taskd.Context, number: int) -> None:
        seen.append(number)
        assert number > 0 or ctx.attempt > 1

    async def submit() -> list[str]:
        return await asyncio.gather(*(post.asubmit(number) for number in range(4)))

    monkeypatch.setattr(AsyncHttp, "send", delay_the_first)
    ids = asyncio.run(submit())
    with worker:
        client.result(ids[-1], timeout=60)
    assert seen == [0, 0, 1, 2, 3]
    with pytest.raises(taskd.InvalidRequest, match="key"):
        client.submit(app, "post", ordered=True)


def test_a_run_cannot_await_a_later_run_of_its_key(client: taskd.Client, worker: taskd.Worker, app: str) -> None:
    @worker.processor(key="chat", ordered=True)
    def work(ctx: taskd.Context, is_first: bool) -> None:
        if is_first:
            client.result(work.submit(False))

    with worker, pytest.raises(taskd.RunFailed, match="can't start until this processor's run"):
        client.result(work.submit(True), timeout=60)


def test_budgets(client: taskd.Client, worker: taskd.Worker, app: str) -> None:
    worker.processor(name="ask")(lambda ctx: ctx.raw["budgets"])
    client.budgets.put(app, "model", rate=(10, timedelta(hours=1)))
    with worker:
        assert client.result(client.submit(app, "ask", uses={"model": 7}), timeout=60) == ["model"]
        waiting = client.submit(app, "ask", uses={"model": 7})
        until(lambda: client.budgets.get(app, "model").waiting == 1)
    [budget] = client.budgets.list(app)
    assert (budget.rate, budget.concurrency, budget.spent, budget.in_use) == ((10, timedelta(hours=1)), None, 7, 0)
    with pytest.raises(taskd.Conflict):
        client.budgets.remove(app, "model")
    with pytest.raises(taskd.InvalidRequest, match="model"):
        client.submit(app, "ask", uses={"model": 11})
    client.cancel(waiting)
    client.budgets.remove(app, "model")
    with pytest.raises(taskd.NotFound):
        client.budgets.get(app, "model")


def test_a_throttle_holds_back_a_budget(server: Taskd, client: taskd.Client, worker: taskd.Worker, app: str) -> None:
    @worker.processor(uses={"model": 1}, attempts_max=1)
    def ask(ctx: taskd.Context, budget: str = "") -> None:
        if budget:
            raise RuntimeError("429") from taskd.Throttled(timedelta(hours=1), budget)

    worker.processor(name="free")(lambda ctx: None)
    client.budgets.put(app, "model", concurrency=5)
    with worker:
        refused = ask.submit("model")
        until(lambda: client.budgets.get(app, "model").throttled_until)
        other = ask.submit()
        client.result(client.submit(app, "free"), timeout=60)
        assert not client.get(refused).has_ended and "throttle" in str(client.get(other).waits_for)
        with pytest.raises(taskd.RunFailed, match="misspelled"):
            client.result(ask.options(uses=None).submit("misspelled"), timeout=60)


@pytest.mark.parametrize("kind", ["plain", "async"])
def test_a_throttled_step_uses_no_attempt_and_no_try(
    client: taskd.Client, worker: taskd.Worker, app: str, kind: str
) -> None:
    calls: list[str] = []

    def ask(key: str) -> int:
        calls.append("ask")
        if calls.count("ask") < 3:
            raise taskd.Throttled(0.01)
        return 7

    @worker.processor
    def plain(ctx: taskd.Context) -> Any:
        ctx.step("other", lambda key: calls.append("other"))
        try:
            return [ctx.step("ask", ask, retry=taskd.Retry(1)), ctx.attempt]
        except Exception:
            return "caught"

    @worker.processor(name="async")
    async def parallel(ctx: taskd.AsyncContext) -> Any:
        _, answer = await asyncio.gather(ctx.step("other", lambda key: calls.append("other")), ctx.step("ask", ask))
        return [answer, ctx.attempt]

    with worker:
        assert client.result(client.submit(app, kind, attempts_max=1), timeout=60) == [7, 1]
    assert sorted(calls) == ["ask"] * 3 + ["other"]


@pytest.mark.parametrize("place", ["step", "processor"])
def test_a_throttle_does_not_wait_for_another_step(
    client: taskd.Client, worker: taskd.Worker, app: str, place: str
) -> None:
    may_end = threading.Event()

    @worker.processor
    async def flow(ctx: taskd.AsyncContext) -> None:
        has_begun = asyncio.Event()

        async def slow(key: str) -> None:
            has_begun.set()
            await asyncio.to_thread(may_end.wait, 60)

        async def ask(key: str) -> None:
            await has_begun.wait()
            raise taskd.Throttled(3_600, "model")

        await asyncio.gather(ctx.step("slow", slow), ctx.step("ask", ask) if place == "step" else ask(""))

    client.budgets.put(app, "model", concurrency=5)
    with worker:
        run = flow.submit()
        until(lambda: client.budgets.get(app, "model").throttled_until)
        state = client.get(run).state
        may_end.set()
        assert state == "RUNNING"
        until(lambda: "throttle" in str(client.get(run).waits_for))


def test_runs_that_are_ahead_do_not_start_after_a_throttle(client: taskd.Client, server: Taskd, app: str) -> None:
    worker, late, is_throttled = taskd.Worker(app, url=server.url, slots=2), [], threading.Event()

    @worker.processor
    async def ask(ctx: taskd.AsyncContext, number: int) -> None:
        if is_throttled.is_set():
            late.append(number)
        elif number == 200:
            await ctx.emit("the first value waits")
            await ctx.emit("this one delays the report")
            is_throttled.set()
            raise taskd.Throttled(3_600)

    worker.processor(name="free")(lambda ctx: None)
    client.submit_many(app, [{"processor": "ask", "arguments": each} for each in range(400)])
    with worker:
        assert is_throttled.wait(60)
        client.result(client.submit(app, "free"), timeout=60)
    assert len(late) <= 1  # The other slot may have got its run already.


def test_a_throttle_without_a_server() -> None:
    def ask(key: str) -> None:
        raise taskd.Throttled(None, "model")

    with pytest.raises(taskd.Throttled):
        run_processor(lambda ctx: ctx.step("ask", ask, retry=taskd.Retry()))
    with pytest.raises(TypeError, match="number of seconds"):
        taskd.Throttled([30])  # type: ignore[arg-type]


def test_a_throttle_takes_the_text_of_a_header() -> None:
    assert [taskd.Throttled(each).delay for each in ("20", " 1.5", "", "soon")] == [20, 1.5, None, None]
    assert taskd.Throttled("Fri, 01 Jan 2100 00:00:00 GMT").delay == pytest.approx(4_102_444_800 - time.time(), abs=60)


def test_no_overlap_and_a_rate_without_a_duration(client: taskd.Client, worker: taskd.Worker, app: str) -> None:
    @worker.processor(key="k", overlap="skip")
    def single(ctx: taskd.Context) -> None:
        pass

    first, second = single.submit(), single.options(overlap=None).submit()
    [third] = client.submit_many(app, [{"processor": "single", "key": "k", "overlap": None}])
    assert len({first, second, third}) == 3
    with pytest.raises(taskd.InvalidRequest, match="a count and a duration"):
        client.budgets.put(app, "model", rate=100)  # type: ignore[arg-type]
