"""Checked by mypy, never executed. With `--strict`, mypy fails if a line with `type: ignore` has no such error."""

from decimal import Decimal
from typing import Any, assert_type

import taskd

worker = taskd.Worker("shop")


@worker.processor
def price(ctx: taskd.Context, item: str) -> Decimal:
    return Decimal(1)


@worker.processor(name="mail", attempts_max=3)
async def send_mail(ctx: taskd.AsyncContext, *, to: str) -> bytes:
    return b""


async def use(ctx: taskd.Context) -> None:
    assert_type(price(ctx, "tea"), Decimal)
    assert_type(price.result(price.submit("tea")), Decimal)
    assert_type(await send_mail.aresult(await send_mail.asubmit(to="ann")), bytes)
    price.submit()  # type: ignore[call-arg]
    send_mail.submit(to=1)  # type: ignore[arg-type]
    send_mail.options(priority=1).submit(to="ann", cc="bob")  # type: ignore[call-arg]
    send_mail.options(priority="high")  # type: ignore[arg-type]
    await price.asubmit(item=None)  # type: ignore[arg-type]


@worker.task(attempts_max=3, labels=lambda item: {"item": item})
def weigh(ctx: taskd.Context, item: str) -> Decimal:
    return Decimal(1)


@taskd.declare_task("shop", cron="0 3 * * *")
async def report(ctx: taskd.AsyncContext, days: int = 1) -> bytes:
    raise NotImplementedError


@worker.attach(report)
async def write_report(ctx: taskd.AsyncContext, days: int) -> bytes:
    return b""


async def use_tasks(client: taskd.Client, async_client: taskd.AsyncClient) -> None:
    assert_type(weigh.options(priority=1).run("tea"), Decimal)
    assert_type(await write_report.arun(days=2), bytes)
    assert_type(client.run(report), bytes)
    assert_type(await async_client.run(weigh, {"item": "tea"}), Decimal)
    client.submit(weigh, {"item": "tea"}, delay=5)
    client.put_job("shop", "nightly", price)
    client.sync_jobs("shop", [weigh, report], set="web", prune=True)
    weigh.run(1)  # type: ignore[arg-type]
    report.submit(days="2")  # type: ignore[arg-type]
    worker.task(atempts_max=3)  # type: ignore[call-overload]


@worker.task(idempotency_key=lambda user: user, signals={"add": Decimal, "checkout": None})
def cart(ctx: taskd.Context, user: str) -> list[Decimal]:
    message = assert_type(ctx.wait_for(["add", "checkout"]), taskd.Message)
    assert_type(ctx.wait_for("add"), Any)
    message.reply(1)
    return ctx.restart({"user": user})


@worker.task
async def chat(ctx: taskd.AsyncContext) -> object:
    message = assert_type(await ctx.wait_for(("say",), timeout=1), taskd.AsyncMessage)
    await message.reply()
    await ctx.set_status(message.sent)
    return ctx.restart()


async def use_signals(client: taskd.Client, async_client: taskd.AsyncClient) -> None:
    assert_type(cart.signal({"user": "ann"}, "checkout"), taskd.SentSignal)
    assert_type(await async_client.signal(cart, {"user": "ann"}, "add", 1), taskd.SentSignal)
    assert_type(client.signal(run="0:1", name="add", value=1), None)
    client.ask(taskd.RunKey("shop", "ann"), "add", 1, timeout=5)
    await cart.aask({"user": "ann"}, "add", 1, returns=int)
    client.signal(cart, {"user": "ann"}, "add", submit={"processor": "cart"})  # type: ignore[call-overload]


def widened(task: taskd.Task[[int], bool]) -> tuple[taskd.Task[[int], int], taskd.Processor[[int], int]]:
    """The type of the result is covariant."""
    return task, task
