"""The options `retries`, `budgets` and `drive` of `run_processor`. The stories of flows use them too."""

import asyncio
import threading
from datetime import datetime, timedelta
from decimal import Decimal
from typing import Any

import pytest

import taskd
from taskd.testing import AsyncTestRun, TestRun, arun_processor, run_processor

HOUR = timedelta(hours=1)


def hours(ctx: taskd.Context) -> float:
    return (ctx.now() - datetime.fromisoformat(ctx.raw["created"])) / HOUR


def cart(ctx: taskd.Context) -> Decimal:
    total = Decimal(0)
    while (message := ctx.wait_for(["add", "look", "pay"])).name != "pay":
        if message.name == "add" and message.value < 0:
            message.reject(ValueError("no discounts"))
        elif message.name == "add":
            message.reply(total := total + message.value)
            ctx.set_status(total)
    return total


def test_retries_follow_the_delays_of_the_task_and_end_with_its_last_error() -> None:
    errors: list[Exception] = []

    @taskd.Worker("shop").task(attempts_max=3, delays=[HOUR, 2 * HOUR])
    def bill(ctx: taskd.Context, failures: int) -> Any:
        if ctx.attempt <= failures:
            errors.append(OSError(ctx.attempt))
            raise errors[-1]
        return ctx.attempt, hours(ctx)

    assert run_processor(bill, {"failures": 2}, retries=True) == (3, 3)
    for retries, attempt in ((True, 3), (False, 1)):
        with pytest.raises(OSError) as raised:
            run_processor(bill, {"failures": 3}, retries=retries)
        assert raised.value is errors[-1] and raised.value.args == (attempt,)


def test_an_attempt_times_out_in_real_time() -> None:
    @taskd.Worker("shop").task(timeout=0.1)
    async def hang(ctx: taskd.AsyncContext) -> None:
        await asyncio.Event().wait()

    with pytest.raises(taskd.AttemptStopped, match="the attempt has timed out"):
        run_processor(hang)


def test_pytests_own_errors_are_not_retried() -> None:
    attempts = []

    def flow(ctx: taskd.Context) -> None:
        attempts.append(ctx.attempt)
        pytest.fail("in the processor")

    with pytest.raises(pytest.fail.Exception, match="in the processor"):
        run_processor(flow, retries=True)
    assert attempts == [1]


def test_a_call_by_name_gets_the_settings_of_its_task() -> None:
    @taskd.Worker("shop").task(attempts_max=2, key=lambda user: f"user {user}")
    def child(ctx: taskd.Context, user: int) -> Any:
        if ctx.attempt == 1:
            raise OSError
        return ctx.raw["key"], ctx.raw["attemptsMax"], threading.get_ident()

    result = run_processor(lambda ctx: ctx.call("a", "child", {"user": 7}), children={"child": child}, retries=True)
    assert result == ("user 7", 2, threading.get_ident())


def test_a_plain_flow_leaves_its_thread_to_plain_children_however_many_it_calls() -> None:
    @taskd.Worker("shop").task
    def child(ctx: taskd.Context) -> int:
        return 1

    def flow(ctx: taskd.Context) -> int:
        return sum(ctx.call(f"c{i}", "child") for i in range(105))

    assert run_processor(flow, children={"child": child}) == 105


def test_steps_wait_for_a_budget() -> None:
    def flow(ctx: taskd.Context) -> float:
        for name in "abc":
            ctx.step(name, str, uses={"model": 1})
        return round(hours(ctx))

    assert run_processor(flow) == 0
    assert run_processor(flow, budgets={"model": {"rate": (1, HOUR)}}) == 2
    with pytest.raises(taskd.TaskdError, match="model"):
        run_processor(flow, budgets={})


def test_a_conversation() -> None:
    statuses = ["earlier"]

    def drive(run: TestRun) -> None:
        assert run.ask("add", Decimal("1.5")) == Decimal("1.5")
        assert statuses == ["earlier", Decimal("1.5")]
        with pytest.raises(taskd.AskRejected, match="no discounts") as rejected:
            run.ask("add", -1)
        assert (type(rejected.value.cause), rejected.value.run_id) == (ValueError, run.id)
        with pytest.raises(taskd.Conflict, match="has not replied to the signal 'look'"):
            run.ask("look")
        run.signal("pay")
        run.advance(0)
        assert run.state == "SUCCEEDED"
        with pytest.raises(taskd.Conflict):
            run.cancel()

    assert run_processor(cart, drive=drive, statuses=statuses) == Decimal("1.5")


def test_an_async_drive() -> None:
    is_up, is_in_step = False, asyncio.Event()

    async def charge(_: str) -> None:
        if not is_in_step.is_set():
            is_in_step.set()
            await asyncio.Event().wait()
        if not is_up:
            raise taskd.NonRetryable("the bank is down")

    async def flow(ctx: taskd.AsyncContext) -> None:
        await ctx.step("charge", charge)
        await (await ctx.wait_for(["ping"])).reply("pong")
        await ctx.wait_for("late")
        await ctx.sleep("week", timedelta(days=7))

    async def drive(run: AsyncTestRun) -> None:
        nonlocal is_up
        await is_in_step.wait()
        await run.kill_worker()
        await run.advance(HOUR)
        assert run.state == "DEAD"
        is_up = True
        await run.replay(from_step="charge")
        assert await run.ask("ping") == "pong"
        await run.signal("late")
        await run.advance(HOUR)
        await run.cancel()

    with pytest.raises(taskd.Cancelled):
        asyncio.run(arun_processor(flow, drive=drive))


def test_the_run_is_only_for_drive() -> None:
    runs: list[TestRun] = []

    def drive(run: TestRun) -> None:
        runs.append(run)
        run.advance(0)

    with pytest.raises(taskd.NonRetryable, match="call them in drive"):
        run_processor(lambda ctx: refused(runs[0].advance, 0), drive=drive)
    with pytest.raises(taskd.InvalidRequest, match="only inside drive"):
        runs[0].signal("late")


def refused(function: Any, *arguments: Any) -> None:
    with pytest.raises(taskd.InvalidRequest) as raised:
        function(*arguments)
    raise taskd.NonRetryable(str(raised.value))


def test_a_mistake_during_an_advance_fails_the_test() -> None:
    with pytest.raises(AssertionError, match="to `children`"):
        run_processor(lambda ctx: ctx.call("a", "absent"), drive=lambda run: run.advance(0))
    with pytest.raises(AssertionError, match="throttled 1000 times"):
        run_processor(throttled, drive=lambda run: run.advance(timedelta(days=1)))


def throttled(ctx: taskd.Context) -> None:
    raise taskd.Throttled(1)


async def async_drive(run: AsyncTestRun) -> None:
    pass


@pytest.mark.parametrize(
    ("options", "text"),
    [
        ({"drive": 5}, "give a function"),
        ({"drive": async_drive}, "use arun_processor"),
        ({"drive": print, "retries": False}, "leave out retries"),
        ({"retries": 3}, "retries is 3"),
        ({"budgets": {"model": {"rate": 5}}}, "give a count and a duration"),
        ({"budgets": {"model": {"slots": 5}}}, "slots"),
        ({"attempts_max": -1, "drive": lambda run: run.advance(0)}, "attemptsMax"),
        ({"drive": lambda run: run.advance(-1)}, "the time of advance"),
    ],
)
def test_wrong_options(options: Any, text: str) -> None:
    with pytest.raises((TypeError, taskd.InvalidRequest), match=text):
        run_processor(lambda ctx: None, **options)


def test_a_plain_drive_is_not_for_the_event_loop() -> None:
    with pytest.raises(TypeError, match="use run_processor"):
        asyncio.run(arun_processor(lambda ctx: None, drive=lambda run: None))
