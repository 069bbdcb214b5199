import asyncio
import contextlib
import contextvars
import functools
import json
import socket
import subprocess
import sys
import threading
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pydantic
import pytest
from conftest import ROOT

import taskd
from taskd.testing import Signal, TestServer, arun_processor, run_batch, run_processor

SHOP = """
from datetime import timedelta
from decimal import Decimal

import taskd

worker = taskd.Worker("shop", step_retry=taskd.Retry(attempts_max=5, delays=[1, 60]))


def charge(idempotency_key: str) -> Decimal:
    return Decimal("4.50")


def refund(paid: Decimal, idempotency_key: str) -> None:
    print(f"refunded {paid}")


@worker.task(finish_within=timedelta(days=3))
def checkout(ctx: taskd.Context, order: int) -> str:
    paid = ctx.step("charge", charge, undo=refund, timeout=30)
    box = ctx.wait_for("packed")
    return ctx.call("label", "print_label", {"order": order, "box": box, "paid": paid})
"""

TEST_SHOP = """
from datetime import timedelta

import pytest

import taskd
from shop import checkout, worker
from taskd.testing import Signal, run_processor

pytest_plugins = ["taskd.testing.plugin"]


def test_a_packed_order_gets_a_label():
    signals = [Signal("packed", 7, after=timedelta(days=1))]
    children = {"print_label": lambda arguments: f"label {arguments['box']}"}
    assert run_processor(checkout, {"order": 1}, signals=signals, children=children) == "label 7"


def test_a_forgotten_order_is_refunded(taskd_server, capsys):
    taskd_server.start(worker)
    run_id = checkout.submit(order=1)
    taskd_server.advance(timedelta(days=3))
    with pytest.raises(taskd.RunFailed, match="TIMED_OUT"):
        checkout.result(run_id, timeout=10)
    assert "refunded 4.50" in capsys.readouterr().out
"""


def test_a_project_with_the_fixture(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "shop.py").write_text(SHOP)
    (tmp_path / "test_shop.py").write_text(TEST_SHOP)
    (tmp_path / "test_again.py").write_text("from test_shop import *")  # The same worker, with another server.
    monkeypatch.setenv("TASKD_PACKAGE", str(ROOT))
    subprocess.run([sys.executable, "-m", "pytest", "-q"], cwd=tmp_path, check=True, timeout=600)


class StatusError(OSError):
    def __init__(self) -> None:
        self.response = SimpleNamespace(status_code=402, text="[1]", json=lambda: [1], lock=threading.Lock())


def refuse() -> None:
    raise StatusError


@pytest.mark.parametrize(
    ("fail", "kind", "read"),
    [
        (lambda: Path("/no/file").read_text(), FileNotFoundError, lambda e: (e.errno, e.filename)),
        (lambda: json.loads("{"), json.JSONDecodeError, lambda e: e.pos),
        (lambda: b"\xff".decode(), UnicodeDecodeError, lambda e: e.args),
        (lambda: __import__("absent"), ImportError, lambda e: e.name),
        (refuse, StatusError, lambda e: (e.response.status_code, e.response.json())),
        (lambda: pydantic.TypeAdapter(int).validate_python("x"), pydantic.ValidationError, lambda e: e.errors()),
    ],
)
def test_each_execution_catches_the_same(fail: Any, kind: type[Exception], read: Any) -> None:
    seen, keys = [], []

    def work(key: str) -> None:
        keys.append(key)
        fail()

    def flow(ctx: taskd.Context) -> None:
        try:
            ctx.step("work", work)
        except kind as error:
            seen.append((str(error), read(error)))
        ctx.sleep("day", 86_400)

    run_processor(flow)
    assert (seen, len(keys)) == ([seen[0]] * 2, 1)


def test_a_class_of_the_processor_itself() -> None:
    def flow(ctx: taskd.Context) -> int:
        class Local(Exception):
            pass

        def fail(_: str) -> None:
            raise Local

        with contextlib.suppress(Local):
            ctx.step("fail", fail)
        for turn in range(5):
            ctx.sleep(f"nap {turn}", 1)
        return threading.get_ident()

    assert run_processor(flow) == threading.get_ident()


def test_parallel_waits_and_the_last_try() -> None:
    async def flow(ctx: taskd.AsyncContext) -> Any:
        waits = [ctx.wait_for("late", timeout=5), ctx.call("child", "double", 2)]
        steps = [ctx.step("a", int), ctx.step("b", int, retry=taskd.Retry(3))]
        return [type(each).__name__ for each in await asyncio.gather(*waits, *steps, return_exceptions=True)]

    running = arun_processor(flow, signals=[Signal("late", after=6)], children={"double": lambda n: 2 * n})
    assert asyncio.run(running) == ["WaitTimeout", "int", "ValueError", "StepFailed"]


@pytest.mark.parametrize(
    ("flow", "text"),
    [
        (lambda ctx: ctx.wait_for("paid"), "pass the signal in the option signals"),
        (lambda ctx: ctx.call("a", "b"), "to `children`"),
        (lambda ctx: ctx.step("a", str, retry=3), "write taskd.Retry"),
        (lambda ctx: taskd.Retry(delays=[]), "give a list"),
        (lambda ctx: ctx.step("a", lambda _: iter(())), "can't be sent as JSON"),
        (lambda ctx: ctx.step("a", str, returns=set[int]), "the value of 'a'"),
    ],
)
def test_mistakes(flow: Any, text: str) -> None:
    with pytest.raises((AssertionError, taskd.InvalidRequest), match=text):
        run_processor(flow)


def test_a_missing_package(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TASKD_PACKAGE", str(tmp_path))
    with pytest.raises(taskd.TaskdError, match="set TASKD_PACKAGE"):
        TestServer()


def test_the_fixture_takes_over_a_client_that_was_created_on_import(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "test_early.py").write_text(
        """
import asyncio, os, pytest, taskd

pytest_plugins = ["taskd.testing.plugin"]
client, async_client = taskd.Client(retry_for=0), taskd.AsyncClient(retry_for=0)
named = taskd.Client(os.environ["TASKD_HTTP"], retry_for=0)

def test_with_the_fixture(taskd_server):
    for run_id in (client.submit("shop", "bill"), asyncio.run(async_client.submit("shop", "bill"))):
        assert taskd.Client(taskd_server.url).get(run_id).processor == "bill"
    with pytest.raises(taskd.Unavailable, match=os.environ["ABSENT"]):
        named.submit("shop", "bill")

def test_afterwards():
    with pytest.raises(taskd.Unavailable, match=os.environ["ABSENT"]):
        client.submit("shop", "bill")
"""
    )
    monkeypatch.setenv("TASKD_PACKAGE", str(ROOT))
    with socket.socket() as absent:  # It doesn't listen, so connections are refused.
        absent.bind(("127.0.0.1", 0))
        for name in ("TASKD_HTTP", "ABSENT"):
            monkeypatch.setenv(name, f"http://127.0.0.1:{absent.getsockname()[1]}")
        subprocess.run([sys.executable, "-m", "pytest", "-q"], cwd=tmp_path, check=True, timeout=600)


@pytest.mark.parametrize(
    ("spend", "hours"),
    [
        (lambda ctx: ctx.sleep("a", timedelta(hours=2)), 2),
        (lambda ctx: [ctx.sleep(name, 3_600) for name in "abc"], 3),
        (lambda ctx: ctx.sleep("a", datetime.now(UTC) + timedelta(hours=2)), 2),
        (lambda ctx: [ctx.sleep("a", 7_200), ctx.wait_for("early")], 2),
        (lambda ctx: ctx.wait_for("early", timeout=3_600), 1),
        (lambda ctx: ctx.wait_for("never", timeout=7_200), 2),
        (lambda ctx: ctx.call("a", "child", delay=7_200), 2),
        (lambda ctx: ctx.step("a", int, retry=taskd.Retry(3, [3_600])), 2),
    ],
)
def test_time_passes_in_waits_and_signals_arrive_by_it(spend: Any, hours: int) -> None:
    def flow(ctx: taskd.Context) -> list[int]:
        arrived = []
        with contextlib.suppress(taskd.WaitTimeout, taskd.StepFailed):
            spend(ctx)
        with contextlib.suppress(taskd.WaitTimeout):
            for _ in range(5):
                arrived.append(ctx.wait_for("tick", timeout=0))
        return arrived

    ticks = [Signal("tick", hour, timedelta(hours=hour + 0.5)) for hour in (3, 1, 0, 2)]
    signals = [Signal("early", after=3_600), *ticks]
    assert run_processor(flow, signals=signals, children={"child": str}) == list(range(hours))


def test_defaults_and_a_signal_at_the_last_moment() -> None:
    def flow(ctx: taskd.Context) -> Any:
        return [ctx.attempt, ctx.labels, ctx.job, ctx.patched("new"), ctx.wait_for("a", timeout=5)]

    assert run_processor(flow, signals=[Signal("a", 0, after=5)]) == [1, {}, None, True, 0]


def test_a_child_that_fails_and_the_output_before_it() -> None:
    def flow(ctx: taskd.Context) -> None:
        ctx.emit("before")
        ctx.call("a", "child", "card")

    output: list[Any] = []
    with pytest.raises(taskd.StepFailed, match="KeyError: 'card'") as raised:
        run_processor(flow, children={"child": Mock(side_effect=KeyError("card"))}, output=output)
    assert (type(raised.value.cause), output) == (KeyError, ["before"])
    with pytest.raises(AssertionError, match="of the test"):
        run_processor(flow, children={"child": Mock(side_effect=AssertionError("of the test"))})


@pytest.mark.parametrize("is_async", [False, True])
def test_middleware_surrounds_each_run_in_order(is_async: bool) -> None:
    seen = []

    @contextlib.contextmanager
    def note(name: str, ctx: taskd.Context) -> Iterator[None]:
        seen.append(f"{name}{ctx.run_id[-1]}")
        yield
        seen.append(f"/{name}")

    def plain(contexts: Any, items: list[int]) -> list[int]:
        seen.append("call")
        return items

    async def awaiting(contexts: Any, items: list[int]) -> list[int]:
        return plain(contexts, items)

    function: Any = awaiting if is_async else plain
    work = taskd.Worker("shop", url="no server").processor(batch=taskd.Batch(2, 0))(function)
    middleware = [functools.partial(note, name) for name in "ab"]
    run_processor(work, 1, middleware=middleware)
    run_batch(work, [1, 2], middleware=middleware)
    assert " ".join(seen) == "a1 b1 call /b /a a1 b1 a2 b2 call /b /a /b /a"
    for count in (0, 3):
        with pytest.raises(ValueError, match="pass 1 to 2"):
            run_batch(work, [1] * count)


def test_a_test_server_uses_threads_and_advances_by_seconds(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TASKD_PACKAGE", str(ROOT))
    worker, seen = taskd.Worker("shop", url="no server", pool="process"), []
    worker.processor(name="note")(lambda ctx, hours: seen.append(hours))
    with TestServer() as server, taskd.Client(server.url) as client:
        server.start(worker)
        for hours in (1, 3):
            client.submit("shop", "note", hours, delay=timedelta(hours=hours))
        server.advance(7_200)
        assert seen == [1]


def fan_out(count: int, child: Any, **options: Any) -> tuple[Any, int]:
    """Returns the outcomes of `count` calls that begin together, and the number of executions."""
    executions = []

    async def flow(ctx: taskd.AsyncContext) -> list[Any]:
        executions.append(ctx)
        return await asyncio.gather(*(ctx.call(f"c{i}", "child", i) for i in range(count)), return_exceptions=True)

    return run_processor(flow, children={"child": child}, **options), len(executions)


def test_a_large_fan_out_needs_no_execution_for_each_child() -> None:
    results, executions = fan_out(300, lambda i: -i)
    assert results == [-i for i in range(300)] and executions <= 101


def test_a_child_in_a_large_fan_out_belongs_to_the_test() -> None:
    tenant = contextvars.ContextVar[str]("tenant")

    async def flow(ctx: taskd.AsyncContext) -> list[Any]:
        return await asyncio.gather(*(ctx.call(f"c{i}", "child", i) for i in range(20)), return_exceptions=True)

    async def test() -> Any:
        tenant.set("ann")
        return await arun_processor(flow, children={"child": lambda _: tenant.get()})

    assert asyncio.run(test()) == ["ann"] * 20

    def child(number: int) -> None:
        assert number != 5, "the mock objects"

    with pytest.raises(AssertionError, match="the mock objects"):
        fan_out(20, child)


def test_many_open_waits_end_in_order_until_a_cancel_or_the_time_limit() -> None:
    ended: list[int] = []
    cancel = threading.Event()

    async def flow(ctx: taskd.AsyncContext, cancelling: int) -> None:
        async def branch(hours: int) -> None:
            await ctx.sleep(f"sleep {hours}", timedelta(hours=hours))
            await ctx.step(f"note {hours}", lambda key: ended.append(hours))
            if hours == cancelling:
                cancel.set()

        await asyncio.gather(*map(branch, range(30, 0, -1)))

    with pytest.raises(taskd.AttemptStopped):
        run_processor(flow, 0, finish_within=timedelta(hours=5.5))
    assert ended == [1, 2, 3, 4, 5]
    ended.clear()
    with pytest.raises(taskd.Cancelled):
        run_processor(flow, 3, cancel=cancel)
    assert ended == [1, 2, 3]
