"""What stories can't tell of conversations: types of signals, busy code, threads, and asyncio's own cancel."""

import asyncio
import time
from datetime import datetime, timedelta
from typing import Any

import pytest

import taskd
from taskd.testing import Signal, run_processor


def test_a_bad_signal_fails_its_sender(client: taskd.Client, worker: taskd.Worker) -> None:
    @worker.task(signals={"count": int}, attempts_max=1)
    def flow(ctx: taskd.Context) -> Any:
        return ctx.wait_for("count")

    with worker:
        run_id = flow.submit()
        with pytest.raises(taskd.InvalidRequest, match="the value of signal 'count' is 'seven'"):
            client.ask(run_id, "count", "seven")
        client.signal(run_id, "count", 7)
        assert flow.result(run_id) == 7
    assert client.get(run_id).refused_signals == 1


def test_the_kit_sets_a_bad_signal_aside() -> None:
    @taskd.Worker("kit").task(signals={"count": int})
    def flow(ctx: taskd.Context) -> Any:
        return ctx.wait_for("count")

    refused: list[Any] = []
    assert run_processor(flow, signals=[Signal("count", "seven"), Signal("count", 7)], refused_signals=refused) == 7
    assert [each["signal"] for each in refused] == [0]


def test_a_loop_gets_the_bids_that_came_while_its_code_was_busy(client: taskd.Client, worker: taskd.Worker) -> None:
    @worker.task
    async def flow(ctx: taskd.AsyncContext) -> Any:
        closing, bids = asyncio.create_task(ctx.sleep("closing", 0.05)), list[int]()
        while True:
            bid = asyncio.create_task(ctx.wait_for("bid"))
            await asyncio.wait([bid, closing], return_when=asyncio.FIRST_COMPLETED)
            if await ctx.cancel(bid):
                break
            bids.append(await bid)
            time.sleep(0.05)
        await ctx.sleep("again", 1.2)
        return bids

    run_id = flow.submit()
    for amount in (1, 2, 3):
        client.signal(run_id, "bid", amount)
    with worker:
        assert flow.result(run_id) == [1, 2, 3]


def test_a_cancel_waits_for_the_thread_of_a_step(worker: taskd.Worker) -> None:
    events: list[str] = []

    def work() -> None:
        events.append("begun")
        time.sleep(0.3)  # Real time: the thread outlasts its cancel.
        events.append("ended")

    @worker.task
    async def flow(ctx: taskd.AsyncContext) -> Any:
        answer = asyncio.create_task(ctx.step("answer", lambda key: asyncio.to_thread(work)))
        while not events:
            await asyncio.sleep(0.01)
        return [await ctx.cancel(answer), *events]

    with worker:
        assert flow.run() == [True, "begun", "ended"]


def test_a_restart_does_not_wait_for_a_task_that_asyncio_has_cancelled(worker: taskd.Worker) -> None:
    @worker.task
    async def flow(ctx: taskd.AsyncContext, is_first: bool = True) -> Any:
        if not is_first:
            return "restarted"
        child = asyncio.create_task(ctx.call("child", "absent"))
        await ctx.sleep("short", 0.01)
        child.cancel()
        return ctx.restart({"is_first": False})

    with worker:
        assert flow.run() == "restarted"


def test_now_follows_the_kit() -> None:
    def flow(ctx: taskd.Context) -> Any:
        start: datetime = ctx.now()
        ctx.sleep("week", timedelta(days=7))
        return (ctx.now() - start).days

    assert run_processor(flow) == 7


def test_cancel_needs_another_task() -> None:
    async def flow(ctx: taskd.AsyncContext) -> None:
        await ctx.cancel("wait")  # type: ignore[arg-type]

    with pytest.raises(taskd.InvalidRequest, match="cancel needs another task"):
        run_processor(flow)
