"""The tasks of test_tasks.py that a child process must import. No module holds their worker."""

import os
from decimal import Decimal
from typing import Any

import taskd


@taskd.declare_task("declared", attempts_max=2, labels=lambda price: {"price": str(price)})
def triple(ctx: taskd.Context, price: Decimal, count: int = 3) -> tuple[Decimal, int, bool]:
    raise NotImplementedError


def compute_triple(ctx: Any, price: Any, count: Any) -> Any:
    return price * count, ctx.attempts_max, ctx.is_last_attempt


def pid(ctx: taskd.Context, number: int) -> int:
    return os.getpid()
