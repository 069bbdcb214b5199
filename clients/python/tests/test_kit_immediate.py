"""How Django's `ImmediateBackend` executes a task: without a scheduler until the task needs one."""

import asyncio
from typing import Any

import pytest

import taskd
from taskd._server_programs import ServerMissing
from taskd.testing._immediate import arun_now, run_now
from taskd.testing._kit_server import _Server


@pytest.fixture
def no_server(monkeypatch: pytest.MonkeyPatch, tmp_path: Any) -> None:
    monkeypatch.setattr(_Server, "_shared", None)
    monkeypatch.setenv("TASKD_PACKAGE", str(tmp_path))


@pytest.mark.usefixtures("no_server")
def test_a_task_without_steps_needs_no_server() -> None:
    seen, error = [], OSError()

    def work(ctx: taskd.Context) -> None:
        ctx.log.info("line")
        ctx.progress(0.5)
        ctx.emit("value")
        ctx.used({"model": 1})
        seen.append((ctx.attempt, ctx.labels))

    async def fail(ctx: taskd.AsyncContext) -> None:
        raise error

    run_now(work, labels={"team": "shop"})
    assert seen == [(1, {"team": "shop"})]
    with pytest.raises(OSError) as raised:
        asyncio.run(arun_now(fail))
    assert raised.value is error


@pytest.mark.usefixtures("no_server")
def test_a_flow_cannot_catch_that_the_server_is_missing() -> None:
    def flow(ctx: taskd.Context) -> None:
        try:
            ctx.step("step", str)
        except Exception:
            return

    with pytest.raises(ServerMissing, match="needs taskd's scheduler"):
        run_now(flow)


def test_the_execution_goes_on_at_its_first_step() -> None:
    ids, keys = [], []

    def charge(key: str) -> None:
        keys.append(key)
        if len(keys) == 1:
            raise OSError

    def flow(ctx: taskd.Context) -> None:
        ids.append((ctx.run_id, ctx.stable_id, ctx.raw["created"][:19]))
        ctx.emit("before")
        ctx.step("charge", charge, retry=taskd.Retry(2, [3_600]))
        ctx.emit("after")

    run_now(flow)
    assert (ids, keys) == ([ids[0]] * 2, [keys[0]] * 2)


def test_a_restart_needs_the_scheduler() -> None:
    ids = []

    def flow(ctx: taskd.Context) -> None:
        ids.append(ctx.stable_id)
        return ctx.restart() if len(ids) == 1 else None

    run_now(flow)
    assert len(set(ids)) == 2


def test_parallel_first_steps_and_a_flow_that_cannot_end() -> None:
    async def flow(ctx: taskd.AsyncContext) -> None:
        await asyncio.gather(ctx.step("a", str), ctx.step("b", str), ctx.wait_for("never"))

    with pytest.raises(AssertionError, match="would wait forever"):
        asyncio.run(arun_now(flow))
