"""After a stop, no ordinary step begins, and a return is no success if the code has noticed that stop."""

import asyncio
import contextlib
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
from conftest import Taskd, until
from simulated import FakeServer, execute, run

import taskd
from taskd.testing import UndoIncomplete, run_processor


def look(ctx: taskd.Context, how: str, begun: str) -> str:
    """Returns after a stop. Only "late" doesn't learn of it through the public interface."""
    stopping = ctx.stopping
    assert isinstance(stopping, threading.Event)
    if how == "late":
        stopping.is_set()
    Path(begun).touch()
    with contextlib.suppress(taskd.Interrupted), ThreadPoolExecutor(1) as helper:
        match how:
            case "is_set":
                until(stopping.is_set)
            case "wait":
                stopping.wait(60)
            case "helper":
                helper.submit(stopping.wait, 60).result()
            case "check":
                until(ctx.check)
            case "emit":
                until(lambda: ctx.emit(1))
            case "step":
                ctx._lease.stopping.wait(60)
                ctx.step("next", str)
            case "late":
                ctx._lease.stopping.wait(60)
    return "some rows"


def look_in_step(ctx: taskd.Context, how: str, begun: str) -> None:
    ctx.step("import", lambda _: look(ctx, how, begun), undo=str)


def cancelled(server: Taskd, client: taskd.Client, app: str, pool: Any, work: Any, how: str, begun: Path) -> Any:
    worker = taskd.Worker(app, url=server.url, slots=1, pool=pool)
    task = worker.processor(work)
    with worker:
        run_id = task.submit(how=how, begun=str(begun))
        until(begun.exists)
        client.cancel(run_id)
        until(lambda: client.get(run_id).has_ended)
    return client.get(run_id)


@pytest.mark.parametrize(
    ("pool", "how"),
    [("thread", each) for each in ("is_set", "wait", "helper", "check", "emit", "step", "late")]
    + [pytest.param("process", each, marks=pytest.mark.heavy) for each in ("wait", "late")],
)
def test_a_plain_function_that_returns_after_a_cancel(
    server: Taskd, client: taskd.Client, app: str, tmp_path: Path, pool: str, how: str
) -> None:
    ended = cancelled(server, client, app, pool, look, how, tmp_path / "begun")
    assert ended.state == ("SUCCEEDED" if how == "late" else "CANCELLED")


@pytest.mark.parametrize("how", ["wait", "helper", "check", "late"])
def test_a_step_that_returns_after_a_cancel(
    server: Taskd, client: taskd.Client, app: str, tmp_path: Path, how: str
) -> None:
    ended = cancelled(server, client, app, "thread", look_in_step, how, tmp_path / "begun")
    assert (ended.state, ended.is_undo_incomplete) == ("CANCELLED", how != "late")


def test_a_step_keeps_its_result_if_only_another_one_has_noticed(client: taskd.Client, worker: taskd.Worker) -> None:
    undone: list[str] = []
    begun, has_noticed = threading.Barrier(3), threading.Event()

    @worker.processor
    def flow(ctx: taskd.Context) -> None:
        def poll(_: str) -> None:
            begun.wait(60)
            ctx.stopping.wait(60)
            has_noticed.set()

        def charge(_: str) -> str:
            begun.wait(60)
            has_noticed.wait(60)
            return "receipt"

        with ThreadPoolExecutor() as threads:
            threads.submit(ctx.step, "poll", poll)
            threads.submit(ctx.step, "charge", charge, undo=undone.append)

    with worker:
        run_id = flow.submit()
        begun.wait(60)
        client.cancel(run_id)
        until(lambda: client.get(run_id).has_ended)
    assert (undone, client.get(run_id).is_undo_incomplete) == (["receipt"], False)


def test_an_import_that_returns_at_its_timeout_is_tried_again(client: taskd.Client, worker: taskd.Worker) -> None:
    @worker.task(timeout=1, attempts_max=20, delays=[0.001])
    def load(ctx: taskd.Context) -> str:
        return "some rows" if ctx.attempt == 1 and ctx.stopping.wait(60) else "all rows"

    with worker:
        assert load.run() == "all rows"


def test_a_batch_that_looks_at_one_run_has_noticed_the_timeout(client: taskd.Client, worker: taskd.Worker) -> None:
    @worker.task(batch=taskd.Batch(2, 600), timeout=1, attempts_max=1)
    def load(contexts: list[taskd.Context], items: list[int]) -> list[int]:
        contexts[0].stopping.wait(60)
        contexts[-1]._lease.stopping.wait(60)
        return items

    with worker:
        ids = [load.submit(each) for each in range(2)]
        until(lambda: all(client.get(each).has_ended for each in ids))
    assert [client.get(each).state for each in ids] == ["TIMED_OUT"] * 2


async def swallow(*_: object) -> str:
    with contextlib.suppress(asyncio.CancelledError):
        await asyncio.sleep(5)
    return "some rows"


async def swallow_in_task(*_: object) -> str:
    return await asyncio.create_task(swallow())


def timed_out(work: Any) -> FakeServer:
    return FakeServer(exchange=[{"runs": [run()]}, {"stop": [1], "timedOut": [1]}]).serve(work)


@pytest.mark.parametrize("work", [swallow, swallow_in_task])
def test_an_async_function_that_swallows_its_cancel(work: Any) -> None:
    assert timed_out(work).report == {"error": "the attempt has timed out"}
    server = timed_out(lambda ctx: ctx.step("import", work))
    assert (server.bodies("steps"), server.report["error"]) == ([], "the attempt has timed out")


def test_an_async_step_that_the_stop_has_not_reached_is_stored() -> None:
    server = timed_out(lambda ctx: asyncio.shield(ctx.step("import", swallow)))
    assert [each["result"] for each in server.bodies("steps")] == ["some rows"]


def test_a_blocking_wrapper_of_an_async_function_merely_finishes_late(
    client: taskd.Client, worker: taskd.Worker
) -> None:
    begun = threading.Event()

    def wrapper(ctx: Any) -> str:
        begun.set()
        ctx._lease.stopping.wait(60)
        time.sleep(0.1)
        return "all rows"

    vars(wrapper)["__wrapped__"] = swallow
    task = worker.processor(wrapper)
    with worker:
        run_id = task.submit()
        assert begun.wait(60)
        client.cancel(run_id)
        assert task.result(run_id) == "all rows"


@pytest.mark.parametrize("how", ["is_set", "wait", "helper", "check"])
def test_the_kit_shows_a_cancel_to_code_that_looks_for_it(how: str, tmp_path: Path) -> None:
    def work(ctx: taskd.Context, is_in_step: bool) -> object:
        def cancel_and_look(_: object = None) -> str:
            cancel.set()
            return look(ctx, how, str(tmp_path / "begun"))

        return ctx.step("import", cancel_and_look, undo=str) if is_in_step else cancel_and_look()

    for is_in_step, error in ((False, taskd.Cancelled), (True, UndoIncomplete)):
        cancel = threading.Event()
        with pytest.raises(error):
            run_processor(work, {"is_in_step": is_in_step}, cancel=cancel)


async def campaign(ctx: taskd.AsyncContext) -> None:
    for number in range(3):
        with contextlib.suppress(Exception):
            await ctx.step(f"mail {number}", str)


def test_only_a_run_that_was_halfway_at_the_upgrade_begins_steps_after_its_cancel() -> None:
    strict = execute(campaign, {"isCancelled": True})
    assert (strict.bodies("starts"), strict.report) == ([], {"result": None, "refusedStep": "mail 1"})
    lenient = execute(campaign, {"isCancelled": True, "beginsStepsAfterCancel": True})
    assert ([each["name"] for each in lenient.bodies("steps")], lenient.report) == (
        ["mail 1", "mail 2"],
        {"result": None},
    )


@pytest.mark.parametrize("host", ["kit", "worker"])
@pytest.mark.parametrize("end", ["wait", "restart"])
@pytest.mark.parametrize("cancellable", [True, False])
def test_a_refund_in_an_except_runs_or_is_named(
    client: taskd.Client, worker: taskd.Worker, host: str, end: str, cancellable: bool
) -> None:
    cancel, done = threading.Event(), list[str]()

    @worker.task
    def pay(ctx: taskd.Context) -> object:
        ctx.step("charge", lambda _: done.append("charge"))
        try:
            if not ctx.raw["isCancelled"]:
                cancel.set() if host == "kit" else client.cancel(ctx.run_id)
            return ctx.restart() if end == "restart" else ctx.wait_for("paid")
        except taskd.Cancelled:
            ctx.set_status("refunding")
            ctx.step("refund", lambda _: done.append("refund"), cancellable=cancellable)
            raise

    if host == "kit":
        with pytest.raises(UndoIncomplete if cancellable else taskd.Cancelled) as raised:
            run_processor(pay, cancel=cancel)
        error = str(raised.value)
    else:
        with worker, pytest.raises(taskd.RunFailed, match="is CANCELLED") as failed:
            pay.run()
        assert failed.value.run.is_undo_incomplete == cancellable
        error = str(failed.value.run.error)
    assert (done, '"refund"' in error) == (["charge"] + ["refund"] * (not cancellable), cancellable)
