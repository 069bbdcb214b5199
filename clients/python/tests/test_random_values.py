"""Random values keep their content and their types along each way. SEEDS=N tries more of them."""

import os
import random
from typing import Any

import pytest
from conftest import Taskd
from random_values import exactly, random_value

import taskd
from taskd.testing import Signal, run_processor

pytestmark = pytest.mark.usefixtures("replays")

SEEDS = range(int(os.environ.get("SEEDS", "25")))
WAYS = ("arguments", "restart", "step", "signal", "child's arguments", "child's result", "step again")


def echo(ctx: taskd.Context, value: Any) -> Any:
    return exactly(value), value


def flow(ctx: taskd.Context, seed: int, value: Any, first: str | None = None) -> Any:
    if first is None:
        return ctx.restart({"seed": seed, "value": value, "first": exactly(value)})
    stored = ctx.step("load", lambda _: random_value(random.Random(seed)))
    at_first = ctx.step("note", lambda _: exactly(stored))
    message = ctx.wait_for(["go"])
    message.reply(value)
    given, returned = ctx.call("child", "echo", {"value": value})
    ctx.emit(value)
    ctx.set_status(value)
    seen = first, exactly(value), at_first, exactly(message.value), given, exactly(returned), exactly(stored)
    ctx.emit(dict(zip(WAYS, seen, strict=True)))
    return value


def whole(contexts: list[taskd.Context], items: list[Any]) -> list[Any]:
    return items


def check(seed: int, output: list[Any], **arrived: Any) -> None:
    seen = output[1] | {way: exactly(each) for way, each in {"output": output[0], **arrived}.items()}
    assert seen == dict.fromkeys(seen, exactly(random_value(random.Random(seed)))), f"seed {seed}"


@pytest.mark.parametrize("pool", ["thread", "process"])
def test_through_a_server(server: Taskd, client: taskd.Client, app: str, pool: Any) -> None:
    worker = taskd.Worker(app, url=server.url, slots=2, pool=pool)
    task = worker.task(attempts_max=1)(flow)
    worker.processor(echo)
    batched = worker.processor(batch=taskd.Batch(size=10, wait=0))(whole)
    values = {seed: random_value(random.Random(seed)) for seed in SEEDS}
    with worker:
        runs = task.submit_many({"seed": seed, "value": each} for seed, each in values.items())
        for (seed, value), run_id in zip(values.items(), runs, strict=True):
            reply, result = client.ask(run_id, "go", value, timeout=60), task.result(run_id, timeout=60)
            output = [each.value for each in client.watch(run_id) if each.type == "output"]
            run, job = client.get(run_id), client.put_job(app, "job", "whole", arguments=value)
            of_job, item = client.result(client.run_job(app, "job")), batched.result(batched.submit(value))
            read = {"shown_result": run.result, "shown_arguments": run.arguments["value"], "job": job.arguments}
            check(seed, output, reply=reply, result=result, status=run.status, of_job=of_job, item=item, **read)


def test_in_the_kit() -> None:
    for seed in SEEDS:
        value, lists = (
            random_value(random.Random(seed)),
            dict[str, Any](output=[], statuses=[], replies=[], restarts=[]),
        )
        children = {"echo": taskd.Worker("a").task(echo) if seed % 2 else lambda it: echo(None, **it)}  # type: ignore[arg-type]
        arguments, signals = {"seed": seed, "value": value}, [Signal("go", value)]
        result = run_processor(flow, arguments, signals=signals, children=children, **lists)
        read = {"reply": lists["replies"][0]["value"], "restarts": lists["restarts"][0]["value"]}
        check(seed, lists["output"], result=result, status=lists["statuses"][0], **read)
