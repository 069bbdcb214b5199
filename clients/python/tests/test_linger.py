"""A flow stays on its worker through short waits, for as long as the server says."""

import asyncio
import os
import threading
import uuid
from typing import Any

import pytest
from conftest import Taskd, until

import taskd
from taskd.testing import arun_processor

pytestmark = pytest.mark.lingers
POOLS = pytest.mark.parametrize("pool", ["thread", pytest.param("process", marks=pytest.mark.heavy)])


def child(ctx: taskd.Context) -> None:
    pass


def plain(ctx: taskd.Context, seconds: float) -> bool:
    """Returns whether it has ended in the execution in which it began."""
    execution = uuid.uuid4().hex
    first = ctx.step("first", lambda _: execution)
    for each in range(3):
        ctx.sleep(f"nap {each}", seconds if each == 1 else 0.01)
    return bool(first == execution)


async def in_branches(ctx: taskd.AsyncContext, seconds: float) -> bool:
    execution = uuid.uuid4().hex
    first = await ctx.step("first", lambda _: execution)
    await asyncio.gather(ctx.sleep("short", 0.01), ctx.sleep("other", seconds))
    return bool(first == execution)


@POOLS
@pytest.mark.parametrize("function", [plain, in_branches])
@pytest.mark.parametrize(("slots", "seconds", "stays"), [(2, 0.05, True), (1, 0.3, False), (2, 1.2, False)])
def test_a_flow_lingers_through_short_sleeps_unless_its_worker_is_full(
    server: Taskd, app: str, pool: Any, function: Any, slots: int, seconds: float, stays: bool
) -> None:
    worker = taskd.Worker(app, url=server.url, slots=slots, pool=pool)
    flow = worker.processor(function)
    with worker:
        assert flow.result(flow.submit(seconds), timeout=60) is stays


def waits(ctx: taskd.Context) -> int:
    ctx.step("before", lambda _: os.getpid())
    try:
        ctx.wait_for("go")
    except taskd.Cancelled:
        ctx.step("tidy", str, cancellable=False)
        raise
    return int(ctx.step("after", lambda _: 1))


def step_names(server: Taskd, run_id: str) -> list[str]:
    return [each["name"] for each in server.get(f"/runs/{run_id}/steps")["steps"]]


@POOLS
@pytest.mark.parametrize("action", ["pause", "cancel", "drain"])
def test_a_lingering_flow_obeys(server: Taskd, client: taskd.Client, app: str, pool: Any, action: str) -> None:
    worker, other = (taskd.Worker(app, url=server.url, slots=2, pool=each) for each in (pool, "thread"))
    flow = worker.processor(waits, attempts_max=1)
    other.processor(waits, attempts_max=1)
    with worker:
        run_id = flow.submit()
        until(lambda: "go" in step_names(server, run_id))
        if action == "cancel":
            client.cancel(run_id)
            until(lambda: client.get(run_id).state == "CANCELLED")
            assert "tidy" in step_names(server, run_id)
            return
        if action == "pause":
            server.post(f"/apps/{app}/pause")
            client.signal(run_id, "go")
            until(lambda: client.get(run_id).state != "RUNNING")
            assert "after" not in step_names(server, run_id)
            server.post(f"/apps/{app}/resume")
    if action == "drain":
        client.signal(run_id, "go")
    with other:
        assert (flow.result(run_id, timeout=60), client.get(run_id).raw["lost"]) == (1, 0)


def test_a_lingering_flow_gives_its_place_in_the_app_to_its_child(
    server: Taskd, worker: taskd.Worker, app: str
) -> None:
    has_left = threading.Event()
    worker.processor(child)

    @worker.processor
    def flow(ctx: taskd.Context) -> None:
        try:
            ctx.call("child", "child")
        except taskd.Interrupted:
            has_left.set()
            raise

    server.put(f"/apps/{app}/limits", {"concurrency": 1})
    with worker:
        flow.result(flow.submit(), timeout=60)
    assert has_left.is_set()


def test_a_thread_executes_steps_beside_one_that_lingers(client: taskd.Client, worker: taskd.Worker) -> None:
    @worker.processor(attempts_max=1)
    def flow(ctx: taskd.Context) -> Any:
        thread = threading.Thread(
            target=ctx.step, args=("signal", lambda _: client.signal(ctx.run_id, "go", 7) and None)
        )
        thread.start()
        try:
            return ctx.wait_for("go")
        finally:
            thread.join()

    with worker:
        assert flow.result(flow.submit(), timeout=60) == 7


@pytest.mark.parametrize("has_factory", [False, True])
def test_the_loop_keeps_its_own_task_factory(server: Taskd, app: str, has_factory: bool) -> None:
    made, unwound = [], []

    def factory(loop: asyncio.AbstractEventLoop, coroutine: Any, **options: Any) -> Any:
        made.append(coroutine.__qualname__)
        return asyncio.Task(coroutine, loop=loop, **options)

    async def race(ctx: taskd.AsyncContext) -> None:
        lock = asyncio.Lock()
        try:
            await lock.acquire()
            await asyncio.gather(ctx.sleep("long", 999), lock.acquire() if ctx.raw["app"] == app else asyncio.sleep(0))
        finally:
            unwound.append(ctx.run_id)

    async def main() -> None:
        loop, own = asyncio.get_running_loop(), factory if has_factory else None
        loop.set_task_factory(own)
        await arun_processor(race)
        assert loop.get_task_factory() is own
        worker = taskd.Worker(app, url=server.url, slots=2)
        left, ended = worker.processor(race), worker.processor(in_branches)
        async with taskd.AsyncClient(server.url) as client:
            async with worker.in_background():
                await client.result(await client.submit(app, ended.name, 0.01), timeout=60)
                assert loop.get_task_factory() is own
                run_id = await client.submit(app, left.name)
                while run_id not in unwound:
                    await asyncio.sleep(0.02)
            assert loop.get_task_factory() is own

    asyncio.run(main())
    assert ("Lock.acquire" in made) == has_factory
