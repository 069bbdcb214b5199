"""Flows that a release leaves halfway. As a program, it prints the requests with which that release's package does so:

PYTHONPATH=CLONE/clients/python/src python released_flows.py URL > released/VERSION.json
"""

import asyncio
import json
import sys
import time
from typing import Any

import taskd
from taskd._lease import Lease

ROUNDS: list[dict[str, list[str]]] = [
    {each: ["submit"] for each in ("patches", "race", "tie", "caught", "nested", "undo")},
    {"patches": ["go"], "race": ["no"], "tie": ["no", "yes"], "undo": ["cancel"]},
]
"""What happens to each run before its next execution. Other words are signals."""


def worker_for(app: str, url: str, age: str, executed: list[str]) -> taskd.Worker:
    worker = taskd.Worker(app, url=url)

    def step(ctx: Any, name: str, **options: Any) -> Any:
        def work(key: str) -> str:
            executed.append(name)
            if name == "charge":
                raise KeyError(age)
            return age

        return ctx.step(name, work, **options)

    def patches(ctx: Any) -> Any:
        patched = getattr(ctx, "patched", bool)  # 0.2.0 has none.
        answers = [patched("from the start"), ctx.raw["steps"] and patched("deployed later")]
        ctx.wait_for("go")
        answers.append(age == "new" and patched("passed"))
        ctx.wait_for("end")
        return [*answers, patched("ahead")]

    async def race(ctx: Any) -> Any:
        yes, no = (asyncio.create_task(ctx.wait_for(each)) for each in ("yes", "no"))
        await asyncio.wait([yes, no], return_when=asyncio.FIRST_COMPLETED)
        winner = "accept" if yes.done() else "reject"
        return [winner, await step(ctx, winner), await ctx.wait_for("end")]

    def caught(ctx: Any) -> Any:
        try:
            step(ctx, "charge")
        except KeyError as error:
            return [error.args[0], step(ctx, "invoice"), ctx.wait_for("end")]

    def nested(ctx: Any) -> Any:
        return [ctx.step("outer", lambda _: step(ctx, "inner")), ctx.wait_for("end"), ctx.patched("ahead")]

    async def undo(ctx: Any) -> None:
        await step(ctx, "book")
        try:
            await asyncio.gather(ctx.wait_for("paid"), ctx.wait_for("packed"))
        except taskd.Cancelled:
            await step(ctx, "refund", cancellable=False)
            await ctx.call("mail", "mail", **({"cancellable": False} if age == "new" else {}))
            await step(ctx, "release", cancellable=False)

    for each in (patches, race, caught, nested, undo):
        worker.processor(each)
    worker.processor(name="tie")(race)
    if age == "new":
        worker.processor(name="mail")(lambda ctx: None)
    return worker


def id_of(client: taskd.Client, app: str, name: str) -> str:
    return client.submit(app, name, idempotency_key=name)


def cause(client: taskd.Client, app: str, events: dict[str, list[str]]) -> None:
    for name, words in events.items():
        run_id = id_of(client, app, name)
        for word in words:
            if word == "cancel":
                client.cancel(run_id)
            elif word != "submit":
                client.signal(run_id, word)


def record(url: str) -> list[list[Any]]:
    rounds: list[list[Any]] = []
    post = Lease.post

    async def noting(lease: Lease, operation: str, body: Any, **options: Any) -> Any:
        answer = await post(lease, operation, body, **options)
        rounds[-1].append([lease.run["processor"], operation, body])
        return answer

    Lease.post = noting  # type: ignore[method-assign, assignment]
    with taskd.Client(url) as client:
        for events in ROUNDS:
            rounds.append([])
            cause(client, "released", events)
            with worker_for("released", url, "old", []):
                while sum(each[1] == "suspensions" for each in rounds[-1]) < len(events):
                    time.sleep(0.05)
    return rounds


if __name__ == "__main__":
    print(json.dumps(record(sys.argv[1])))
