import asyncio
import functools
import os
import subprocess
import sys
import threading
from dataclasses import dataclass
from datetime import date, datetime
from decimal import Decimal
from typing import Any
from uuid import UUID

import pytest
from conftest import Taskd, until

import taskd


@dataclass
class Point:
    x: int


def test_arguments_and_results(client: taskd.Client, worker: taskd.Worker, app: str) -> None:
    @worker.processor
    def plain(ctx: taskd.Context, x: int = 0) -> Point:
        return Point(x)

    @worker.processor(name="other")
    async def coroutine(ctx: taskd.AsyncContext, items: list[int]) -> int:
        return sum(items)

    with worker:
        for arguments, x in ((Point(1), 1), (2, 2), (None, 0)):
            assert client.result(client.submit(app, "plain", arguments)) == {"x": x}
        assert client.result(client.submit(app, "other", [1, 2])) == 3


def test_failures(client: taskd.Client, worker: taskd.Worker, app: str) -> None:
    @worker.processor
    def fail(ctx: taskd.Context, how: str) -> Any:
        if how == "final":
            raise taskd.NonRetryable("no such customer")
        if how == "later" and ctx.attempt == 1:
            raise taskd.RetryAfter(0)
        if how == "exit":
            sys.exit(3)
        if how == "long":
            raise ValueError("start" + "x" * 10_000)
        return "x" * 2**20 * 65 if how == "large" else {"later": ctx.attempt, "object": iter(())}[how]

    with worker:
        assert client.result(client.submit(app, "fail", "later", delays=[3_600])) == 2
        for how, attempt, error in (
            ("other", 2, "KeyError: 'other'"),
            ("exit", 2, "SystemExit: 3"),
            ("long", 2, "ValueError: start"),
            ("final", 1, "no such customer"),
            ("object", 1, "make a list of the"),
            ("large", 1, "above 64 MiB"),
        ):
            with pytest.raises(taskd.RunFailed, match=error) as raised:
                client.result(client.submit(app, "fail", how, attempts_max=2, delays=[0.001]))
            assert (raised.value.run.state, raised.value.run.attempt) == ("DEAD", attempt)


def test_a_wrapped_coroutine_with_values_that_are_not_json(
    client: taskd.Client, worker: taskd.Worker, app: str
) -> None:
    values, seen = [Decimal("1.10"), date(2030, 1, 2), datetime(2030, 1, 2), UUID(int=0)], []

    async def work(ctx: taskd.AsyncContext) -> object:
        seen.append(await ctx.step("values", lambda key: values))
        await ctx.sleep("replay", 0.2)
        return values

    worker.processor(functools.wraps(work)(lambda ctx: work(ctx)))
    with worker:
        result = client.result(client.submit(app, "work", attempts_max=1))
    assert seen[0] == seen[-1] == result == values


def test_exception_groups(client: taskd.Client, worker: taskd.Worker, app: str) -> None:
    def group(*errors: Exception) -> None:
        raise ExceptionGroup("outer", [ExceptionGroup("inner", errors)])

    @worker.processor
    def fail(ctx: taskd.Context) -> None:
        with pytest.raises(taskd.StepFailed):
            ctx.step("step", lambda key: group(taskd.NonRetryable("in a step")))
        try:
            ctx.wait_for("go")
        except taskd.Cancelled as error:
            group(error)
        group(KeyError(), taskd.NonRetryable("for good"))

    with worker:
        final, cancelled = (client.submit(app, "fail", attempts_max=2, delays=[0.001]) for _ in range(2))
        client.signal(final, "go")
        with pytest.raises(taskd.RunFailed, match="for good"):
            client.result(final)
        assert client.get(final).attempt == 1
        until(lambda: "go" in (client.get(cancelled).waits_for or ""))
        client.cancel(cancelled)
        with pytest.raises(taskd.RunFailed, match="is CANCELLED") as raised:
            client.result(cancelled)
        assert "ExceptionGroup" not in str(raised.value)


def test_slots(client: taskd.Client, worker: taskd.Worker, app: str) -> None:
    together, free = threading.Barrier(3, timeout=60), threading.Semaphore(3)

    @worker.processor
    def meet(ctx: taskd.Context) -> bool:
        has_slot = free.acquire(blocking=False)
        together.wait()
        free.release()
        return has_slot

    run_ids = [client.submit(app, "meet", attempts_max=1) for _ in range(9)]
    with worker:
        assert all(client.result(each) for each in run_ids)


def test_logs_are_live_and_complete(server: Taskd, client: taskd.Client, worker: taskd.Worker, app: str) -> None:
    def lines(run_id: str) -> list[tuple[str, float | None]]:
        return [(each["text"], each["progress"]) for each in server.get(f"/runs/{run_id}/logs")["lines"]]

    @worker.processor
    def talk(ctx: taskd.Context) -> None:
        ctx.log.debug("hidden")
        ctx.log.info("one %d", 1)
        ctx.progress(0.5, "half")
        until(lambda: len(lines(ctx.run_id)) == 2)
        ctx.log.warning("last")

    with worker:
        client.result(run_id := client.submit(app, "talk", attempts_max=1))
    until(lambda: len(lines(run_id)) == 3)
    assert lines(run_id) == [("one 1", None), ("half", 0.5), ("WARNING: last", None)]


def test_cancel_and_timeout(client: taskd.Client, worker: taskd.Worker, app: str) -> None:
    started, stopped = threading.Semaphore(0), []

    @worker.processor
    def plain(ctx: taskd.Context) -> None:
        started.release()
        stopped.append(ctx.stopping.wait(60))
        ctx.check()

    @worker.processor
    async def coroutine(ctx: taskd.AsyncContext) -> None:
        started.release()
        try:
            await asyncio.sleep(60)
        except asyncio.CancelledError:
            stopped.append(True)
            raise

    with worker:
        cancelled = [client.submit(app, name) for name in ("plain", "coroutine")]
        assert started.acquire(timeout=60) and started.acquire(timeout=60)
        late = client.submit(app, "plain", timeout=0.5, attempts_max=1)
        for run_id in cancelled:
            client.cancel(run_id)
        for run_id, state in zip([*cancelled, late], ["CANCELLED", "CANCELLED", "TIMED_OUT"], strict=True):
            with pytest.raises(taskd.RunFailed, match=f"is {state}"):
                client.result(run_id)
    has_begun = started.acquire(blocking=False)  # The timeout may come before the function.
    assert stopped == [True] * (2 + has_begun)


def test_heartbeats_go_on_while_a_function_blocks(server: Taskd, client: taskd.Client, app: str) -> None:
    worker = taskd.Worker(app, url=server.url, slots=1, lost_after=3)

    @worker.processor
    def block(ctx: taskd.Context) -> bool:
        return ctx.stopping.wait(3.5)

    with worker:
        assert client.result(client.submit(app, "block", attempts_max=1)) is False


PROGRAM = """
import asyncio, multiprocessing, os, signal, sys, time, taskd
worker = taskd.Worker(sys.argv[1], drain_timeout=float(sys.argv[2]))
@worker.processor
def work(ctx, ends):
    print("started", flush=True)
    return sys.stdin.readline() if ends else time.sleep(600)
@worker.processor
def fork(ctx):
    child = multiprocessing.get_context("fork").Process(target=signal.raise_signal, args=(signal.SIGTERM,))
    child.start()
    child.join()
    print("child", child.exitcode, flush=True)
    os.kill(os.getpid(), signal.SIGTERM)
@worker.processor
async def thread(ctx):
    await asyncio.to_thread(lambda: (os.kill(os.getpid(), signal.SIGTERM), time.sleep(600)))
@worker.processor
async def leave(ctx):
    await asyncio.gather(asyncio.to_thread(sys.exit, 3))
worker.run()
"""


@pytest.mark.parametrize("second_signal", [False, True])
def test_sigterm_drains(server: Taskd, client: taskd.Client, app: str, second_signal: bool) -> None:
    short, endless = client.submit(app, "work", True), client.submit(app, "work", False)
    command = [sys.executable, "-c", PROGRAM, app, "600" if second_signal else "1"]
    pipe, env = subprocess.PIPE, {**os.environ, "TASKD_HTTP": server.url}
    with subprocess.Popen(command, env=env, stdin=pipe, stdout=pipe, stderr=pipe, text=True) as process:
        try:
            assert process.stdin and process.stdout and process.stderr
            assert process.stdout.read(16).count("started") == 2
            if second_signal:  # Otherwise the short run would race the drain's timeout.
                process.terminate()
                assert any("draining" in line for line in process.stderr)
            print("done", file=process.stdin, flush=True)
            assert client.result(short, timeout=60) == "done\n"
            process.terminate()
            assert process.wait(60) == 0
        finally:
            process.kill()
    until(lambda: client.get(endless).state == "READY")
    assert (client.get(endless).raw["stops"], client.get(endless).raw["lost"]) == (1, 0)
    assert server.get(f"/apps/{app}")["workers"] == []


@pytest.mark.parametrize(
    ("processor", "code", "text"),
    [("fork", 0, "child -15"), ("thread", 0, "handing back 1"), ("leave", 3, "sys.exit:")],
)
def test_the_process_ends(server: Taskd, client: taskd.Client, app: str, processor: str, code: int, text: str) -> None:
    client.submit(app, processor)
    command, env = [sys.executable, "-c", PROGRAM, app, "0.1"], {**os.environ, "TASKD_HTTP": server.url}
    ended = subprocess.run(command, env=env, capture_output=True, text=True, timeout=30)
    assert ended.returncode == code and text in ended.stdout + ended.stderr


def test_on_the_loop_of_another_program(server: Taskd, worker: taskd.Worker, app: str) -> None:
    async def main() -> None:
        loop = asyncio.get_running_loop()

        @worker.processor
        async def same_loop(ctx: taskd.AsyncContext) -> bool:
            return asyncio.get_running_loop() is loop

        async with worker, taskd.AsyncClient(server.url) as client:
            assert await client.result(await client.submit(app, "same_loop"))

    asyncio.run(main())


def test_a_refused_login_is_raised(server: Taskd, app: str) -> None:
    for worker, error in (
        (taskd.Worker(app, url=f"http://wrong@{server.url.partition('@')[2]}"), taskd.NotAllowed),
        (taskd.Worker(app, url=server.url, slots=0), taskd.InvalidRequest),
    ):
        worker.processor(print)
        with pytest.raises(error), worker:
            pass
