"""A processor that awaits a run which needs the processor's own budget."""

import asyncio
import threading
from typing import Any

import pytest
from conftest import Taskd, until

import taskd


def test_only_a_wait_that_cannot_end_is_reported(client: taskd.Client, server: Taskd, app: str) -> None:
    worker, uses = taskd.Worker(app, url=server.url, slots=32), {"plan": 1}
    client.budgets.put(app, "plan", per="kind", concurrency=1)
    worker.processor(name="leaf")(lambda ctx: None)

    def submit(kind: str) -> str:
        return client.submit(app, "leaf", uses=uses, labels={"kind": kind})

    async def result(kind: str) -> Any:
        async with taskd.AsyncClient(server.url) as own:
            return await own.result(submit(kind))

    @worker.processor
    def plain(ctx: taskd.Context) -> Any:
        return client.result(submit("plain"))

    @worker.processor
    def step(ctx: taskd.Context) -> Any:
        return ctx.step("wait", lambda _: client.result(submit("step")), uses=uses)

    @worker.processor
    async def async_step(ctx: taskd.AsyncContext) -> Any:
        return await ctx.step("wait", lambda _: result("async_step"), uses=uses)

    @worker.processor
    async def gathered(ctx: taskd.AsyncContext) -> Any:
        return await asyncio.gather(result("gathered"), result("gathered"))

    @worker.processor
    async def block(ctx: taskd.AsyncContext) -> Any:
        async with asyncio.timeout(600):
            await asyncio.gather(result("block"))

    @worker.processor
    async def direct(ctx: taskd.AsyncContext) -> Any:
        return await result("direct")

    @worker.processor
    async def shielded(ctx: taskd.AsyncContext) -> Any:
        return await asyncio.shield(result("shielded"))

    @worker.processor
    async def thread(ctx: taskd.AsyncContext) -> Any:
        return await asyncio.to_thread(client.result, submit("thread"))

    @worker.processor(batch=taskd.Batch(size=2, wait=0))
    def batch(contexts: list[taskd.Context], items: list[None]) -> list[Any]:
        return [client.result(submit("batch"))]

    @worker.processor
    def timeout(ctx: taskd.Context) -> Any:
        return client.result(submit("timeout"), timeout=600)

    @worker.processor
    async def wait_for(ctx: taskd.AsyncContext) -> Any:
        return await asyncio.wait_for(result("wait_for"), 600)

    @worker.processor
    async def working(ctx: taskd.AsyncContext) -> Any:
        pending, done = asyncio.create_task(result("working")), asyncio.Event()
        pending.add_done_callback(lambda _: done.set())
        await done.wait()

    def start(*kinds: str) -> dict[str, str]:
        return {
            kind: client.submit(app, kind, uses={} if "step" in kind else uses, labels={"kind": kind}, attempts_max=1)
            for kind in kinds
        }

    def reported(ids: dict[str, str]) -> set[str]:
        return {kind for kind, run_id in ids.items() if "deadlock" in str(client.get(run_id).waits_for)}

    with worker:
        try:
            free = start("timeout", "wait_for", "block", "working")
            until(lambda: client.budgets.get(app, "plan").waiting >= len(free))
            stuck = start("plain", "step", "async_step", "direct", "gathered", "shielded", "thread", "batch")
            until(lambda: reported(stuck) == stuck.keys())
            assert reported(free) == set()
        finally:
            client.budgets.put(app, "plan", per="kind", concurrency=2)
        for run_id in (free | stuck).values():
            client.result(run_id, timeout=60)


def test_steps_inside_steps_take_budgets_in_opposite_orders(client: taskd.Client, server: Taskd, app: str) -> None:
    worker, both = taskd.Worker(app, url=server.url, slots=2), threading.Barrier(2)
    for name in "ab":
        client.budgets.put(app, name, concurrency=1)

    @worker.processor
    def nests(ctx: taskd.Context, order: str) -> None:
        def outer(_: str) -> None:
            both.wait(60)
            ctx.step("inner", lambda _: None, uses={order[1]: 1})

        ctx.step("outer", outer, uses={order[0]: 1})

    with worker:
        ids = [client.submit(app, "nests", {"order": order}, attempts_max=1) for order in ("ab", "ba")]
        try:
            until(lambda: all("deadlock" in str(client.get(each).waits_for) for each in ids))
        finally:
            client.budgets.put(app, "a", concurrency=2)
        for each in ids:
            client.result(each, timeout=60)


def test_a_run_by_name_keeps_the_order_that_its_caller_holds(client: taskd.Client, server: Taskd, app: str) -> None:
    worker = taskd.Worker(app, url=server.url, slots=3)

    @worker.task(attempts_max=1, key="k", ordered=True)
    def nests(ctx: taskd.Context, depth: int) -> Any:
        return depth and 1 + client.result(client.submit(app, "nests", depth - 1))

    with worker, pytest.raises(taskd.RunFailed, match="wait for ever"):
        client.result(client.submit(app, "nests", 1), timeout=60)
