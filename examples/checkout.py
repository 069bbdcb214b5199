"""A checkout as one task: reserve, charge, wait for the warehouse's webhook, then ship. Otherwise, undo the steps.

pip install ./clients/python
python examples/checkout.py           # starts a worker, and buys twice
python examples/checkout.py worker    # only the worker, until Ctrl+C
"""

import sys
import time
from datetime import timedelta

import taskd

worker = taskd.Worker("checkout", lost_after=timedelta(seconds=5))


def request(what: str, idempotency_key: str) -> dict[str, str]:
    """Stands for a call to another system, which would use the key to ignore a repeated request."""
    sys.stdout.write(f"{what} ({idempotency_key})\n")
    sys.stdout.flush()
    time.sleep(0.1)
    return {"receipt": idempotency_key}


@worker.task
def checkout(ctx: taskd.Context, order: str, pack_within_seconds: float) -> str:
    ctx.step(
        "reserve",
        lambda key: request(f"{order}: reserved", key),
        undo=lambda _, key: request(f"{order}: released", key),
    )
    ctx.step(
        "charge",
        lambda key: request(f"{order}: charged", key),
        undo=lambda charge, key: request(f"{order}: refunded {charge['receipt']}", key),
        timeout=30,
    )
    # The run holds no slot while it waits, and survives restarts of workers and servers.
    packed = ctx.wait_for("packed", timeout=pack_within_seconds)
    return str(ctx.call("ship", ship, packed))


@worker.task
async def ship(ctx: taskd.AsyncContext, box: int) -> str:
    return f"shipped in box {box}"


def buy(order: str, pack_within: timedelta) -> str:
    """Submits a checkout. The number of the order is its idempotency key, so the webhook needs no run id."""
    return checkout.options(idempotency_key=order).submit(order, pack_within.total_seconds())


def main() -> None:
    with worker, taskd.Client() as client:
        order = f"order-{time.time_ns()}"
        packed = buy(order, timedelta(days=3))
        # What the handler of the webhook does. The signal may come before the run waits for it.
        client.signal(taskd.RunKey("checkout", order), "packed", {"box": 7})
        print(f"run {packed}: {client.result(packed)}")

        forgotten = buy(f"{order}-b", timedelta(milliseconds=300))
        try:
            client.result(forgotten)
        except taskd.RunFailed as failure:
            print(f"run {forgotten}: {'work is left' if failure.run.is_undo_incomplete else 'undone'}")


if __name__ == "__main__":
    if sys.argv[1:] == ["worker"]:
        worker.run()
    else:
        main()
