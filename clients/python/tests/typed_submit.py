"""Checked by mypy, never executed. With `--strict`, mypy fails if a line with `type: ignore` has no such error."""

from decimal import Decimal

from typing_extensions import assert_type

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
