"""The mailbox without a real server: in the test kit, and with a fake one."""

import asyncio
from collections.abc import Callable
from datetime import UTC, datetime
from typing import Any
from unittest.mock import patch

import pytest
from simulated import URL, execute
from test_mailbox import TEA, async_cart, cart_of, plain_cart

import taskd
from taskd._http import Http
from taskd.testing import Signal, arun_processor, run_processor


@pytest.mark.parametrize("function", [plain_cart, async_cart])
def test_a_cart_in_the_kit(function: Callable[..., Any]) -> None:
    signals = [Signal("add", TEA)] * 3 + [Signal("checkout"), Signal("add", TEA), Signal("add", TEA, after=5)]
    got: dict[str, Any] = {name: [] for name in ("statuses", "replies", "restarts", "unread_signals")}
    assert run_processor(cart_of(taskd.Worker("shop"), function), {"user": "ann"}, signals=signals, **got) == (TEA,) * 3
    assert got == {
        "statuses": [{"count": count} for count in (1, 2, 3)],
        "replies": [{"signal": i, "name": "add", "value": TEA.price * (i + 1)} for i in range(3)],
        "restarts": [{"user": "ann", "items": ({"name": "tea", "price": TEA.price},) * 2}],
        "unread_signals": [signals[4]],
    }


@pytest.mark.parametrize(
    "use, unread",
    [(lambda loser: None, ["a"]), (lambda loser: loser.result(), []), (lambda loser: loser.done(), [])],
)
def test_a_loser_is_read_once_the_code_looks_at_it(use: Callable[[Any], object], unread: list[str]) -> None:
    async def flow(ctx: taskd.AsyncContext) -> None:
        tasks = [asyncio.create_task(ctx.wait_for(name)) for name in "ab"]
        _, losers = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        await ctx.sleep("pause", 60)
        use(losers.pop())

    got: list[Signal] = []
    run_processor(flow, signals=[Signal("b"), Signal("a")], unread_signals=got)
    assert [each.name for each in got] == unread


def test_the_loser_of_as_completed_is_unread() -> None:
    async def flow(ctx: taskd.AsyncContext) -> None:
        await next(iter(asyncio.as_completed([asyncio.create_task(ctx.wait_for(name)) for name in "ab"])))
        await ctx.sleep("pause", 60)

    got: list[Signal] = []
    run_processor(flow, signals=[Signal("b"), Signal("a")], unread_signals=got)
    assert [each.name for each in got] == ["a"]


def test_a_race_with_eager_tasks() -> None:
    async def flow(ctx: taskd.AsyncContext) -> Any:
        return await next(asyncio.as_completed([asyncio.create_task(ctx.wait_for(name)) for name in "ab"]))

    async def main() -> Any:
        asyncio.get_running_loop().set_task_factory(asyncio.eager_task_factory)
        return await arun_processor(flow, signals=[Signal("b", 1), Signal("a", 2)], unread_signals=got)

    got: list[Signal] = []
    assert (asyncio.run(main()), got) == (1, [Signal("a", 2)])


def test_statuses_that_are_not_awaited_keep_their_order() -> None:
    async def flow(ctx: taskd.AsyncContext) -> None:
        first, second = ctx.set_status(1), ctx.set_status(2)
        await second
        await first
        await ctx.sleep("pause", 1)
        ctx.set_status(3).close()

    run_processor(flow, statuses=(statuses := list[int]()))
    assert statuses == [1, 2, 3]


@pytest.mark.parametrize(
    "code, text",
    [
        (lambda ctx: ctx.wait_for([]), "a list of 0 names"),
        (lambda ctx: ctx.wait_for({"a"}), "give a name, or a list"),
        (lambda ctx: ctx.wait_for(["a", 1]), "the name of a signal is 1"),
        (lambda ctx: ctx.wait_for("a", timeout=1, until=datetime.now(UTC)), "both timeout and until"),
        (lambda ctx: ctx.wait_for("a", until=5), "use timeout for a duration"),
        (lambda ctx: ctx.wait_for("a", until=datetime.now()), "until has no time zone"),
        (lambda ctx: ctx.step("s", lambda _: ctx.wait_for(["a"])), "in the function of a step"),
        (lambda ctx: ctx.step("s", lambda _: ctx.set_status(1)), "in the function of a step"),
        (lambda ctx: ctx.step("s", lambda _: ctx.restart()), "in the function of a step"),
        (lambda ctx: ctx.restart({"round": "two"}), "the argument round is 'two'"),
        (lambda ctx: [ctx.restart()], "has called restart, but returned another value"),
    ],
)
def test_wrong_code(code: Callable[[Any], object], text: str) -> None:
    @taskd.Worker("shop").task
    def flow(ctx: taskd.Context, round: int = 1) -> object:
        return code(ctx)

    with pytest.raises(taskd.InvalidRequest, match=text):
        run_processor(flow)


def test_the_waits_of_a_refused_group_are_sent_alone() -> None:
    async def flow(ctx: taskd.AsyncContext) -> Any:
        tasks = [asyncio.create_task(ctx.wait_for(name)) for name in "ab"]
        winners, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        return winners.pop().result()

    answers: dict[str, Any] = {
        "wait-groups": [taskd.InvalidRequest("too large")],
        "waits": [{"state": "waiting", "index": 0}, {"value": 2, "index": 1}],
    }
    server = execute(flow, **answers)
    assert server.report == {"result": 2, "unreadWaits": ["a"]}


def test_an_outage_after_the_signal_is_no_refusal() -> None:
    answers = [{"id": "0:1", "ticket": "t", "isReplied": False}, taskd.Unavailable("no server")]
    with (
        patch.object(Http, "send", side_effect=answers),
        pytest.raises(taskd.OutcomeUnknown, match="has got the signal"),
    ):
        taskd.Client(URL).ask("0:1", "add")
