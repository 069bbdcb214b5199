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


def skips_and_waits(ctx: taskd.Context, _: int) -> None:
    ctx.step("charge", never)
    ctx.wait_for("paid")


def test_new_code_is_tried_on_copies(server: Taskd, client: taskd.Client, worker: taskd.Worker, app: str) -> None:
    def check(function: Any, *removed: str, **options: Any) -> OpenRunsReport:
        task = taskd.Worker(app, url=server.url).task(function, name="order", removed=removed)
        return check_open_runs(client, [task], **options)

    assert check(same) == OpenRunsReport(0, 0, [])
    order = worker.task(old, name="order")
    with worker:
        ids = [order.submit(number) for number in range(22)]
        until(lambda: all(len(server.get(f"/runs/{each}/steps")["steps"]) == 3 for each in ids))
    order.submit(22)
    before = [server.get(f"/runs/{each}/timeline") for each in ids]
    assert check(same) == OpenRunsReport(23, 20, [])
    for function in (guarded, goes_on):
        assert check(function, "paid") == OpenRunsReport(23, 20, []), function
    assert {each.missing for each in check(skips_and_waits).unfit} == {"pack"}
    assert check(skips_and_waits, "pack") == OpenRunsReport(23, 20, [])
    for function in (renamed, renamed_in_a_branch):
        assert set(check(function, all=True).unfit) == {UnfitRun(each, "pack v2", "pack") for each in ids}, function
    assert [server.get(f"/runs/{each}/timeline") for each in ids] == before


def test_tries_that_wait_make_room(server: Taskd, client: taskd.Client, worker: taskd.Worker, app: str) -> None:
    events = []

    def order(verb: str) -> Any:
        async def run(ctx: taskd.AsyncContext, number: int) -> None:
            events.append("begin")
            try:
                await asyncio.gather(ctx.step(f"{verb} {number}", str), ctx.wait_for("paid"))
            finally:
                events.append("end")

        return run

    task = worker.task(order("load"), name="order")
    with worker:
        ids = [task.submit(number) for number in range(20)]
        until(lambda: all(len(server.get(f"/runs/{each}/steps")["steps"]) == 2 for each in ids))
    events.clear()
    report = check_open_runs(client, [taskd.Worker(app, url=server.url).task(order("fetch"), name="order")])
    assert len(report.unfit) == 20
    assert events.index("end") > 16


def test_new_errors_are_listed(server: Taskd, client: taskd.Client, worker: taskd.Worker, app: str) -> None:
    def order(*, has_bug: bool = False, rethrows: bool = False, late: str = "down") -> Any:
        def run(ctx: taskd.Context, number: int) -> None:
            if has_bug:
                raise TypeError("bug")
            try:
                ctx.step("charge", lambda key: 1 // 0)
            except ZeroDivisionError:
                if not rethrows:
                    ctx.step("note", str)
                    if number == 0:
                        raise TypeError(late) from None
                    ctx.wait_for("seen")
                raise

        return run

    def errors(**changes: Any) -> list[str | None]:
        report = check_open_runs(client, [taskd.Worker(app, url=server.url).task(order(**changes), name="order")])
        return [{each.id: each.error for each in report.unfit}.get(each) for each in ids]

    task = worker.task(order(), name="order", attempts_max=2, delays=[3_600])
    with worker:
        ids = [task.submit(number) for number in range(3)]
        until(lambda: [server.get(f"/runs/{each}")["state"] for each in ids] == ["RETRY_WAIT", *["SCHEDULED"] * 2])
    client.signal(ids[2], "seen")
    assert errors() == [None] * 3
    assert errors(late="other") == ["TypeError: other", None, None]
    assert errors(has_bug=True) == ["TypeError: bug"] * 3
    assert errors(rethrows=True) == ["ZeroDivisionError: division by zero"] * 3


def test_other_things_than_tasks_are_refused(client: taskd.Client) -> None:
    with pytest.raises(TypeError, match="give a list of what"):
        check_open_runs(client, [old])  # type: ignore[list-item]
