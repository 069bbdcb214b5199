"""A step's function awaits a branch whose next step may not begin. The stories have the cancel and the mismatch."""

import asyncio
import contextlib
import itertools
from collections.abc import Awaitable, Callable
from typing import Any

import pytest
from simulated import execute

import taskd


async def in_group(task: asyncio.Task[Any]) -> None:
    async with asyncio.TaskGroup() as group:
        group.create_task(asyncio.wait([task]))


JOINS: dict[str, Callable[[asyncio.Task[Any]], Awaitable[Any]]] = {
    "await": lambda task: task,
    "gather": lambda task: asyncio.gather(task, asyncio.sleep(0.1)),
    "group": in_group,
    "shield": asyncio.shield,
    "wait": lambda task: asyncio.wait([task]),
}


async def helper(ctx: taskd.AsyncContext) -> None:
    await ctx.step("log in", lambda _: asyncio.sleep(1))
    await ctx.step("load", str)


@pytest.mark.parametrize("join", JOINS)
@pytest.mark.parametrize("before", [0, 5])
def test_a_paused_run_leaves_without_the_step_that_awaits_a_branch(join: str, before: float) -> None:
    async def work(ctx: taskd.AsyncContext) -> None:
        data = asyncio.create_task(helper(ctx))

        async def render(_: str) -> None:
            await asyncio.sleep(before)
            await JOINS[join](data)

        await ctx.step("render", render)

    server = execute(work, starts=[{}, {}, {"mayBegin": False}])
    assert [each["name"] for each in server.bodies("steps")] == ["log in"]
    assert server.times("suspensions") == [pytest.approx(max(1, before), abs=0.6)]


def test_a_paused_run_waits_for_a_step_that_is_merely_slow() -> None:
    async def work(ctx: taskd.AsyncContext) -> None:
        await asyncio.gather(helper(ctx), ctx.step("slow", lambda _: asyncio.sleep(60)))

    server = execute(work, starts=[{}, {}, {"mayBegin": False}])
    assert [each["name"] for each in server.bodies("steps")] == ["log in", "slow"]
    assert server.times("suspensions") == [60]


def test_a_loop_that_catches_each_cancel_ends_and_lets_other_work_go_on() -> None:
    async def count_turns() -> None:
        for _ in range(1_000):
            await asyncio.sleep(0)

    async def work(ctx: taskd.AsyncContext) -> None:
        other = asyncio.create_task(count_turns())
        for number in itertools.count():
            with contextlib.suppress(Exception):
                await ctx.sleep(f"nap {number}", 1)
            assert number != 2_000 or other.done()

    assert "has caught 25000 cancels" in execute(work, {"isCancelled": True}).report["error"]
