"""The process behind `run_processor`: one for all tests, which stay apart, and nothing is left behind."""

import asyncio
import os
import signal
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
from conftest import ROOT, until

import taskd
from taskd.testing import Signal, TestRun, arun_processor, run_processor
from taskd.testing._kit_server import _Server

PROLOGUE = """
import os, signal, sys, threading
from taskd.testing import run_processor
from taskd.testing._kit_server import _Server

def flow(ctx):
    ctx.sleep("day", 86_400)
    return ctx.step("step", lambda _: 7)

def server():
    assert run_processor(flow) == 7
    return _Server.shared()._process.pid
"""


def python(code: str, **variables: str) -> subprocess.CompletedProcess[str]:
    """Returns only when each process that has the program's output has closed it."""
    command = [sys.executable, "-X", "dev", "-W", "ignore:This process", "-c", PROLOGUE + code]
    env = os.environ | {"TASKD_PACKAGE": str(ROOT)} | variables
    return subprocess.run(command, env=env, capture_output=True, text=True, timeout=120, start_new_session=True)


def has_ended(pid: int) -> bool:
    state = subprocess.run(["ps", "-o", "stat=", "-p", str(pid)], capture_output=True, text=True).stdout
    return state.strip()[:1] in ("", "Z")


def days_slept(ctx: taskd.Context, days: int) -> int:
    began = ctx.now()
    ctx.sleep("sleep", timedelta(days=days))
    return (ctx.now() - began).days


@pytest.mark.parametrize("end", ["", "os.kill(os.getpid(), signal.SIGKILL)"])
def test_one_server_serves_all_tests_and_ends_with_their_process(end: str) -> None:
    ran = python(f"print(server(), server(), flush=True)\n{end}")
    [pid] = set(ran.stdout.split())
    assert ran.stderr == ""
    until(lambda: has_ended(int(pid)))


def test_a_fork_gets_its_own_server_and_leaves_that_of_its_parent() -> None:
    ran = python("""
before = server()
if os.fork() == 0:
    sys.exit(server() == before)
assert os.wait()[1] == 0 and server() == before
""")
    assert (ran.returncode, ran.stderr) == (0, "")


def test_a_fork_that_lives_on_does_not_keep_the_server() -> None:
    ran = python("""
print(server(), flush=True)
if (fork := os.fork()) == 0:
    os.closerange(1, 3)
    signal.pause()
print(fork, flush=True)
os._exit(0)
""")
    server, fork = map(int, ran.stdout.split())
    try:
        until(lambda: has_ended(server))
    finally:
        os.kill(fork, signal.SIGKILL)


@pytest.mark.parametrize("waits", ["in_plain_step", "in_async_step"])
def test_ctrl_c_ends_only_its_test(waits: str) -> None:
    ran = python(f"""
import asyncio

def in_plain_step(ctx):
    ctx.step("hang", lambda _: (os.killpg(0, signal.SIGINT), threading.Event().wait()))

async def in_async_step(ctx):
    await ctx.step("hang", lambda _: (os.killpg(0, signal.SIGINT), asyncio.Event().wait())[1])

signal.signal(signal.SIGINT, signal.default_int_handler)
before = server()
try:
    run_processor({waits}, retries=True)
except KeyboardInterrupt:
    print(server() == before)
""")
    assert ran.stdout == "True\n", ran.stderr


def test_a_server_that_dies_fails_only_the_tests_that_are_under_way() -> None:
    def flow(ctx: taskd.Context) -> None:
        ctx.step("kill", lambda _: _Server.shared()._process.kill())

    with pytest.raises(taskd.TaskdError, match="the server of the tests has ended"):
        run_processor(flow)
    assert run_processor(days_slept, 1) == 1


def test_a_server_that_cannot_start_says_why() -> None:
    assert "--no-such-option" in python("server()", NODE_OPTIONS="--no-such-option").stderr


def test_a_server_that_prints_other_text_fails_the_test_instead_of_hanging(tmp_path: Path) -> None:
    (tmp_path / "agent.cjs").write_text("console.log('agent loaded')")
    assert "Its output can't be read" in python("server()", NODE_OPTIONS=f"--require {tmp_path}/agent.cjs").stderr


def test_without_a_server_the_error_has_the_remedy(tmp_path: Path) -> None:
    ran = python(
        f"os.chdir({str(tmp_path)!r}); sys.modules['taskd_server'] = None; server()", TASKD_PACKAGE="", PATH=""
    )
    assert "needs taskd's scheduler, but no taskd server is installed: install the server's wheel" in ran.stderr


def test_the_server_of_another_release_is_refused(tmp_path: Path) -> None:
    for name in ("bin", "build"):
        (tmp_path / name).symlink_to(ROOT / name)
    (tmp_path / "package.json").write_text('{"version": "0.5.0"}')
    assert (
        "(0.5.0): install the client and the server of the same"
        in python("server()", TASKD_PACKAGE=str(tmp_path)).stderr
    )


def test_parallel_tests_have_their_own_clocks_even_beside_one_that_hangs() -> None:
    is_hanging, is_released = threading.Event(), threading.Event()

    def hang(ctx: taskd.Context) -> None:
        is_hanging.set()
        ctx.step("hang", lambda _: is_released.wait(60))

    async def sleep(ctx: taskd.AsyncContext, days: int) -> int:
        began = await ctx.now()
        await ctx.sleep("sleep", timedelta(days=days))
        return (await ctx.now() - began).days

    async def together() -> Any:
        return await asyncio.gather(*(arun_processor(sleep, days) for days in range(20)))

    with ThreadPoolExecutor(8) as pool:
        hanging = pool.submit(run_processor, hang)
        assert is_hanging.wait(60)
        assert list(pool.map(lambda days: run_processor(days_slept, days), range(20))) == list(range(20))
        assert asyncio.run(together()) == list(range(20))
        is_released.set()
        hanging.result()


def test_a_test_that_fails_stops_its_children_and_does_not_hold_up_the_next() -> None:
    is_hanging, is_stopped = threading.Event(), threading.Event()

    async def flow(ctx: taskd.AsyncContext) -> None:
        await ctx.call("child", "hang")

    async def hang(_: object) -> None:
        try:
            is_hanging.set()
            await asyncio.Event().wait()
        finally:
            is_stopped.set()

    def drive(run: TestRun) -> None:
        assert is_hanging.wait(60)
        raise KeyError("of the test")

    with pytest.raises(KeyError, match="of the test"):
        run_processor(flow, children={"hang": hang}, drive=drive)
    assert is_stopped.is_set() and run_processor(days_slept, 3) == 3


def test_two_tests_share_no_keys_and_no_budgets() -> None:
    def flow(ctx: taskd.Context) -> Any:
        began = ctx.now()
        return ctx.step("pay", str, uses={"bank": 1}), ctx.stable_id, (ctx.now() - began).days

    first, second = (run_processor(flow, budgets={"bank": {"rate": (1, timedelta(days=1))}}) for _ in range(2))
    assert set(first) & set(second) == {0}


@pytest.mark.parametrize("year", [2020, 2096])
def test_the_clock_begins_at_the_time_that_the_test_has_frozen(monkeypatch: pytest.MonkeyPatch, year: int) -> None:
    frozen = datetime(year, 2, 28, tzinfo=UTC)
    monkeypatch.setattr(time, "time_ns", lambda: int(frozen.timestamp()) * 10**9)

    def flow(ctx: taskd.Context) -> datetime:
        ctx.sleep("leap day", frozen + timedelta(days=1))
        return ctx.now()

    assert run_processor(flow) == datetime(year, 2, 29, tzinfo=UTC)


def test_a_test_inside_a_step_or_a_mock() -> None:
    def flow(ctx: taskd.Context) -> Any:
        return ctx.step("step", lambda _: run_processor(days_slept, 1)), ctx.call("call", "mock", 2)

    assert run_processor(flow, children={"mock": lambda days: run_processor(days_slept, days)}) == (1, 2)


@pytest.mark.parametrize("text", ["\u2028\r\n\ud800", "x" * 3_000_000], ids=["line ends", "large"])
def test_any_value_passes_the_pipes(text: str) -> None:
    def flow(ctx: taskd.Context, given: str) -> Any:
        stored = ctx.step("step", lambda _: given)
        return [stored, ctx.wait_for("signal"), ctx.call("call", "mock", given)]

    options: Any = {"signals": [Signal("signal", text, after=1)], "children": {"mock": lambda given: given}}
    assert run_processor(flow, {"given": text}, **options) == [text] * 3
