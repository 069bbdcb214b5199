"""Flows whose results are too large to hold together."""

import asyncio
import gc
import tracemalloc
from typing import Any

import pytest
from conftest import until

import taskd
from taskd._value_cache import ValueCache

PAGES = 120


def page(number: int, size: int) -> dict[str, Any]:
    return {"number": number, "rows": ["x" * size]}


def held() -> int:
    gc.collect()
    return tracemalloc.get_traced_memory()[0]


@pytest.mark.parametrize("style", ["plain", "async", "tasks"])
def test_a_worker_holds_no_dropped_result(style: str, worker: taskd.Worker, client: taskd.Client, app: str) -> None:
    sizes: list[int] = []
    numbers: list[int] = []

    def plain(ctx: taskd.Context) -> None:
        for i in range(PAGES):
            numbers.append(ctx.step(f"page {i}", lambda _, i=i: page(i, 60_000))["number"])  # type: ignore[misc]
        sizes.append(held())
        ctx.wait_for("go")

    async def flow(ctx: taskd.AsyncContext) -> None:
        for i in range(PAGES):
            step = ctx.step(f"page {i}", lambda _, i=i: page(i, 60_000))  # type: ignore[misc]
            numbers.append((await (asyncio.create_task(step) if style == "tasks" else step))["number"])
        sizes.append(held())
        await ctx.wait_for("go")

    worker.processor(name="export")(plain if style == "plain" else flow)
    tracemalloc.start()
    try:
        with worker:
            run = client.submit(app, "export")
            until(lambda: sizes and client.get(run).state != "RUNNING")
            client.signal(run, "go")
            client.result(run, timeout=30)
    finally:
        tracemalloc.stop()
    assert numbers == 2 * list(range(PAGES))
    assert max(sizes) < PAGES * 60_000 / 2


def test_each_execution_and_undo_gets_unchanged_results(worker: taskd.Worker, client: taskd.Client, app: str) -> None:
    got: list[bool] = []
    undone: list[bool] = []

    @worker.processor
    async def export(ctx: taskd.AsyncContext) -> None:
        async def one(i: int) -> None:
            made = page(i, 100_000)
            result = await ctx.step(f"page {i}", lambda _: made, undo=lambda result: undone.append(result == made))
            got.append(result == made)
            result["rows"].clear()

        await asyncio.gather(*map(one, range(8)))
        while True:
            await ctx.wait_for("go")

    with worker:
        run = client.submit(app, "export")
        for execution in 1, 2, 3:
            until(lambda: len(got) == 8 * execution and client.get(run).state != "RUNNING")  # noqa: B023
            if execution < 3:
                client.signal(run, "go")
        client.cancel(run)
        with pytest.raises(taskd.RunFailed):
            client.result(run, timeout=30)
    assert got == 4 * 8 * [True]
    assert undone == 8 * [True]


def test_a_run_that_exceeds_the_cache_keeps_its_first_values() -> None:
    cache = ValueCache(350_000)
    for key in "01234":
        cache.put("a", key, page(0, 100_000))
    assert [key for key in "01234" if cache.has("a", key)] == ["0", "1", "2"]
    cache.put("b", "0", page(1, 100_000))
    assert cache.get("b", "0") == page(1, 100_000)
    assert [key for key in "01234" if cache.has("a", key)] == ["0", "1"]
    cache.drop("a")
    assert cache.get("a", "0") is None
