"""`check_open_runs` tries new code on the unfinished runs of a real server."""

import asyncio
from decimal import Decimal
from typing import Any

import pytest
from conftest import Taskd, until

import taskd
from taskd.testing import OpenRunsReport, UnfitRun, check_open_runs


def never(key: str) -> None:
    pytest.fail("the function of a step was called")


def old(ctx: taskd.Context, _: int) -> None:
    ctx.step("charge", lambda key: Decimal("4.50"))
    ctx.step("pack", lambda key: "x" * 100_000)
    ctx.wait_for("paid")


def same(ctx: taskd.Context, _: int) -> None:
    if ctx.step("charge", never) != Decimal("4.50"):
        ctx.step("misread", never)
    ctx.step("pack", never)
    ctx.wait_for("paid")


def guarded(ctx: taskd.Context, _: int) -> None:
    ctx.step("charge v2" if ctx.patched("v2") else "charge", never)
    ctx.set_status("charged")
    ctx.step("pack", never)
    ctx.step("appended", never, uses={"missing": 1})


def renamed(ctx: taskd.Context, _: int) -> None:
    ctx.step("charge", never)
    ctx.step("pack v2", never)


async def renamed_in_a_branch(ctx: taskd.AsyncContext, _: int) -> None:
    await ctx.step("charge", never)
    await asyncio.gather(ctx.step("audit", never, catch_up=True), ctx.step("pack v2", never))


async def goes_on(ctx: taskd.AsyncContext, _: int) -> None:
    await ctx.step("charge", never)
    await ctx.step("pack", never)
    await asyncio.gather(ctx.sleep("a", 60), ctx.wait_for(["b", "c"]), ctx.call("d", "child"))


def test_new_code_is_tried_on_copies(server: Taskd, client: taskd.Client, worker: taskd.Worker, app: str) -> None:
    def check(function: Any, **options: Any) -> OpenRunsReport:
        return check_open_runs(client, [taskd.Worker(app, url=server.url).task(function, name="order")], **options)

    assert check(same) == OpenRunsReport(0, 0, [])
    order = worker.task(old, name="order")
    with worker:
        ids = [order.submit(number) for number in range(22)]
        until(lambda: all(len(server.get(f"/runs/{each}/steps")["steps"]) == 3 for each in ids))
    order.submit(22)
    before = [server.get(f"/runs/{each}/timeline") for each in ids]
    for function in (same, guarded, goes_on):
        assert check(function) == OpenRunsReport(23, 20, []), function
    for function in (renamed, renamed_in_a_branch):
        assert set(check(function, all=True).unfit) == {UnfitRun(each, "pack v2", "pack") for each in ids}, function
    assert [server.get(f"/runs/{each}/timeline") for each in ids] == before


def test_other_things_than_tasks_are_refused(client: taskd.Client) -> None:
    with pytest.raises(TypeError, match="give a list of what"):
        check_open_runs(client, [old])  # type: ignore[list-item]
