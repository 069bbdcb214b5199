"""In a deploy, an old worker gets no value from which its types would drop a new field."""

import asyncio
import threading
from dataclasses import dataclass
from typing import Any

import pydantic
import pytest
from conftest import Taskd, until

import taskd


class OldModel(pydantic.BaseModel):
    id: str


class NewModel(OldModel):
    opt_out: bool = False


class AliasedModel(OldModel):
    opt_out: bool = pydantic.Field(False, alias="optOut")


@dataclass
class OldData:
    id: str


@dataclass
class NewData(OldData):
    opt_out: bool = False


def release(server: Taskd, app: str, customer_type: Any) -> taskd.Worker:
    worker = taskd.Worker(app, url=server.url)

    @worker.task(attempts_max=1)
    def single(ctx: taskd.Context, customer: customer_type) -> Any:
        return getattr(customer, "opt_out", None)

    @worker.task(attempts_max=1)
    def several(ctx: taskd.Context, customers: list[customer_type] | None) -> Any:
        return customers and getattr(customers[0], "opt_out", None)

    @worker.task(attempts_max=1, signals={"update": customer_type})
    def flow(ctx: taskd.Context) -> Any:
        return getattr(ctx.wait_for("update"), "opt_out", None)

    return worker


@pytest.mark.parametrize(
    ("old", "new", "field"),
    [(OldModel, NewModel, "opt_out"), (OldModel, AliasedModel, "optOut"), (OldData, NewData, "opt_out")],
)
def test_runs_with_a_new_field_wait_for_a_new_worker(
    server: Taskd, client: taskd.Client, app: str, old: Any, new: Any, field: str
) -> None:
    ann = {"id": "ann", field: True}
    with release(server, app, old):
        with release(server, app, new):
            pass
        given = [("single", {"customer": ann}), ("single", ann), ("several", {"customers": [ann]}), ("flow", None)]
        runs = [client.submit(app, name, arguments) for name, arguments in given]
        client.signal(runs[-1], "update", ann)
        assert client.result(client.submit(app, "single", {"customer": {"id": "bob"}}), timeout=20) is None
        until(lambda: all(f'{field}"' in (client.get(each).waits_for or "") for each in runs))
        with release(server, app, new):
            assert [client.result(each, timeout=20) for each in runs] == [True] * 4


def test_a_step_finishes_when_such_a_signal_comes(server: Taskd, client: taskd.Client, app: str) -> None:
    effects: list[str] = []
    gate = threading.Event()

    def racing(name: str, customer_type: Any) -> taskd.Worker:
        worker = taskd.Worker(app, url=server.url)

        async def slow(_: Any) -> None:
            effects.append(f"slow on {name}")
            await asyncio.to_thread(gate.wait, 60)

        @worker.task(attempts_max=1, signals={"update": customer_type})
        async def flow(ctx: taskd.AsyncContext) -> Any:
            _, customer = await asyncio.gather(ctx.step("slow", slow), ctx.wait_for("update"))
            return getattr(customer, "opt_out", None)

        return worker

    with racing("old", OldData):
        run = client.submit(app, "flow")
        until(lambda: effects)
        with racing("new", NewData):
            pass
        client.signal(run, "update", {"id": "ann", "opt_out": True})
        gate.set()
        until(lambda: "opt_out" in (client.get(run).waits_for or ""))
        with racing("new", NewData):
            assert client.result(run, timeout=20) is True
    assert effects == ["slow on old"]
