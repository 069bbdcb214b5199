"""What a worker declares, and what a client says about a run's settings."""

import asyncio
import json
import logging
import os
import subprocess
import sys
from collections.abc import AsyncIterator
from typing import Any
from unittest.mock import patch

import pytest
from conftest import Taskd
from simulated import URL, FakeServer, run
from test_tasks import Line, offline, send, sent_by

import taskd
from taskd.testing import run_processor


def serve(worker: taskd.Worker, **answers: list[Any]) -> FakeServer:
    async def main() -> None:
        asyncio.get_running_loop().call_later(100, worker.drain)
        await worker.serve()

    return FakeServer(**answers).answer(main())


def test_the_declaration_of_a_task() -> None:
    def bill(ctx: taskd.Context, tenant: str, lines: list[Line], note=None, *, mixed: Taskd) -> None: ...  # type: ignore[no-untyped-def]

    worker = taskd.Worker("mail", url=URL)
    worker.processor(send)
    worker.task(bill, attempts_max=14, concurrency=2, labels=lambda tenant: {}, idempotency_for=5, timeout=None)
    [(name, declaration)] = worker._login_profile()["tasks"].items()
    schema = declaration.pop("schema")
    assert (name, declaration) == ("bill", {"attemptsMax": 14, "concurrency": 2, "key": "bill", "computed": ["labels"]})
    lines = {"type": "array", "items": {"$ref": "#/$defs/Line"}}
    assert schema["properties"] == {"tenant": {"type": "string"}, "lines": lines, "note": {}, "mixed": {}}
    assert (schema["required"], schema["$defs"]["Line"]["required"]) == (
        ["tenant", "lines", "mixed"],
        ["count", "price"],
    )


VARYING = """
import datetime, enum, json, typing, uuid, pydantic, taskd
Color = enum.Enum("Color", {name: name for name in {"red", "green", "blue", "grey"}})
kinds = tuple(pydantic.create_model(name, kind=(typing.Literal[name], ...)) for name in {"a", "b", "c", "d"})
class Order(pydantic.BaseModel):
    default: Color
    id: uuid.UUID = pydantic.Field(uuid.uuid4(), examples=[uuid.uuid4()])
worker = taskd.Worker("a", url="http://127.0.0.1:1")
@worker.task(tags={"a", "b", "c", "d"}, key=lambda order: "k", uses=lambda order: {})
def ship(ctx, order: Order, at: datetime.datetime = datetime.datetime.now()): ...
@worker.task
def pay(ctx, means: typing.Annotated[typing.Union[kinds], pydantic.Field(discriminator="kind")]): ...
print(taskd._model.encode(worker._login_profile()["tasks"]).decode())
"""


def test_each_process_declares_the_same() -> None:
    first, second = (
        subprocess.check_output([sys.executable, "-c", VARYING], env={**os.environ, "PYTHONHASHSEED": seed})
        for seed in "12"
    )
    assert first == second
    assert list(json.loads(first)["ship"]["schema"]["properties"]["order"]["properties"]) == ["default", "id"]


def test_large_schemas_stop_no_worker(worker: taskd.Worker) -> None:
    names = ", ".join(f"{'parameter' * 10}{number}: int = 0" for number in range(200))
    for number in range(60):
        worker.task(eval(f"lambda ctx, {names.replace(': int ', '')}: 0"), name=f"task{number}")
    assert 0 < sum("schema" in each for each in worker._login_profile()["tasks"].values()) < 60
    with worker:
        pass


@pytest.mark.parametrize(
    ("settings", "options", "result"),
    [({"summary": "total"}, {"parts": 2}, "total"), ({"strategy": "consistent-hash"}, {"key": "k"}, "part")],
)
def test_a_submit_may_complete_the_settings(worker: taskd.Worker, settings: Any, options: Any, result: str) -> None:
    worker.task(lambda ctx: "total", name="total")
    part = worker.task(lambda ctx: "part", name="part", **settings)
    with worker:
        assert part.options(**options).run() == result


@pytest.mark.parametrize(
    "settings",
    [{"priority": 10}, {"priority": "high"}, {"attempts_max": 0}, {"labels": {"a": 1}}, {"tags": [object()]}],
)
def test_a_bad_declaration_stops_the_start(worker: taskd.Worker, settings: dict[str, Any]) -> None:
    worker.task(send, name="good")
    worker.task(send, name="bad", **settings)
    with pytest.raises(taskd.InvalidRequest, match=r"task .bad."), worker:
        pass


def test_a_late_declaration_that_is_refused_stops_no_worker(caplog: pytest.LogCaptureFixture) -> None:
    async def find_one(*_: object) -> AsyncIterator[Any]:
        yield await asyncio.sleep(1, {"send": send})
        await asyncio.Event().wait()

    worker = taskd.Worker("mail", url=URL)
    worker.processor(send, name="early")
    worker._finder, worker._declarer = lambda name: send, {"send": {"priority": 10}}.get
    with patch("taskd._worker.find_processors", find_one):
        server = serve(worker, workers=[{}, taskd.InvalidRequest('task "send": priority'), {}])
    assert [bool(each.get("tasks")) for each in server.bodies("workers")] == [False, True, False]
    assert any('task "send": priority' in each for each in caplog.messages)


def test_only_the_settings_of_the_task_are_listed() -> None:
    task = offline(attempts_max=3, timeout=5, concurrency=1, delay=1, labels=lambda to: None, uses={"smtp": 1})

    def listed(changed: Any, **options: Any) -> set[str]:
        return set(sent_by(lambda client: client.submit(changed, {"to": "ann"}, **options))["fromTask"])

    everything = {"attemptsMax", "timeoutMs", "concurrency", "key", "labels", "uses"}
    assert listed(task) == listed(task, labels={"a": "b"}, uses={"gpu": 1}, priority=1) == everything
    assert listed(task.options(attempts_max=3), timeout=None, uses=None) == {"concurrency", "key", "labels"}
    body = sent_by(lambda client: client.submit(task, "ann", labels={"a": "b"}, uses={"smtp": 1}, timeout=None))
    assert (body["ownLabels"], body["ownUses"], body["switchedOff"]) == (["a"], ["smtp"], ["timeoutMs"])
    assert "fromTask" not in sent_by(lambda client: client.submit("mail", "send", attempts_max=3))


def test_summary_and_after_take_tasks() -> None:
    other = taskd.declare_task("shop", name="export")(send)
    assert sent_by(lambda client: client.submit("mail", "p", parts=2, summary=offline()))["summary"] == "send"
    after = sent_by(lambda client: client.put_job("mail", "j", "p", after=[offline(), other, "third"]))["after"]
    assert after == ["send", {"app": "shop", "job": "export"}, "third"]
    late = offline(lambda ctx: None, name="late", after=[offline()], parts=2, summary=offline())
    job = sent_by(lambda client: client.sync_jobs("mail", [late]))["jobs"]["late"]
    assert (job["after"], job["summary"]) == (["send"], "send")
    with pytest.raises(taskd.InvalidRequest, match="task 'send': task 'export' belongs to the app 'shop'"):
        offline(parts=2, summary=other)
    with pytest.raises(taskd.InvalidRequest, match="give a list"):
        offline(after=other)


def test_a_call_switches_settings_off(client: taskd.Client, worker: taskd.Worker) -> None:
    child = worker.task(send, idempotency_key=lambda to: to, idempotency_for=60, overlap="skip")

    @worker.task
    def parent(ctx: taskd.Context, off: list[str]) -> Any:
        options: Any = dict.fromkeys(off)
        return ctx.call("child", child, {"to": "ann"}, **options)

    with pytest.raises(taskd.InvalidRequest, match="give the call idempotency_key=None, overlap=None, or"):
        run_processor(parent, {"off": []})
    with worker:
        assert parent.run(["idempotency_key", "overlap"]) == "ann of own"


def test_a_batch_above_its_concurrency_gets_a_warning(caplog: pytest.LogCaptureFixture) -> None:
    worker = taskd.Worker("mail", url=URL)
    for name, limit in (("small", 9), ("enough", 10)):
        worker.task(name=name, batch=taskd.Batch(10, 0), concurrency=limit)(lambda contexts, items: items)
    with caplog.at_level(logging.WARNING, "taskd"):
        serve(worker)
    [warning] = caplog.messages
    assert "'small' has concurrency 9" in warning


@pytest.mark.parametrize("arguments", [{"to": "ann", "cc": "bob"}, {"tenant": "acme"}, {"to": 7}])
def test_a_refusal_is_told(arguments: Any) -> None:
    worker = taskd.Worker("mail", url=URL)

    @worker.task
    async def work(ctx: taskd.AsyncContext, to: str, tenant: str = "own") -> None: ...

    report = serve(worker, exchange=[{"runs": [run(arguments=arguments)]}]).report
    assert (report["final"], report["refusesArguments"]) == (True, True)


def test_the_refusal_of_a_submit_is_no_refusal_of_the_run() -> None:
    worker = taskd.Worker("mail", url=URL)

    @worker.task
    async def work(ctx: taskd.AsyncContext) -> None:
        await offline().asubmit(7)

    assert "refusesArguments" not in serve(worker, exchange=[{"runs": [run()]}]).report
