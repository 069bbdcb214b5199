"""Batches, and workers whose server goes away."""

import asyncio
import os
import signal
import subprocess
import sys
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from conftest import Taskd, until

import taskd
from taskd._http import AsyncHttp, Request


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Taskd]:
    """Each restart of the shared server would replay the logs of all earlier tests."""
    started = Taskd(tmp_path_factory.mktemp("restarted") / "data")
    yield started
    started.stop(9)


@pytest.mark.parametrize("how", [signal.SIGTERM, signal.SIGKILL])
def test_a_restart_keeps_runs(server: Taskd, client: taskd.Client, worker: taskd.Worker, app: str, how: int) -> None:
    started, may_end = threading.Semaphore(0), threading.Event()

    @worker.processor
    def work(ctx: taskd.Context, has_steps: bool) -> int:
        first = ctx.step("first", lambda key: 1) if has_steps else 0
        started.release()
        may_end.wait(60)
        if not has_steps:
            return 0
        ctx.log.info("meanwhile")
        return int(first + ctx.step("second", lambda key: 2))

    with worker:
        ids = [client.submit(app, "work", each, attempts_max=1) for each in (False, True)]
        assert started.acquire(timeout=60) and started.acquire(timeout=60)
        server.stop(how)
        may_end.set()
        with pytest.raises(taskd.ResultTimeout, match="unknown"):
            client.result(ids[0], timeout=0.1)
        server.start()
        assert [client.result(each, timeout=60) for each in ids] == [0, 3]
    assert not started.acquire(blocking=False)
    until(lambda: [each["text"] for each in server.get(f"/runs/{ids[1]}/logs")["lines"]] == ["meanwhile"])


@pytest.mark.lingers
@pytest.mark.parametrize("lost", ["runs", "steps", "sleeps", "changes", "suspensions", "report"])
def test_a_lost_answer(
    client: taskd.Client, worker: taskd.Worker, app: str, monkeypatch: pytest.MonkeyPatch, lost: str
) -> None:
    send, was_lost, done = AsyncHttp.send, threading.Event(), []

    async def lose(http: AsyncHttp, request: Request, retry_for: float) -> Any:
        answer = await send(http, request, retry_for)
        sent = "finished" if lost == "report" else f'"operation":"{lost}"'
        if (answer and answer.get("runs") if lost == "runs" else sent in str(request.body)) and not was_lost.is_set():
            was_lost.set()
            raise taskd.OutcomeUnknown("the answer is lost")
        return answer

    @worker.processor
    def work(ctx: taskd.Context) -> str:
        ctx.step("pay", lambda key: done.append("pay"))
        ctx.sleep("rest", 1.1 if lost == "suspensions" else 0.2)
        done.append("end")
        return "finished"

    monkeypatch.setattr(AsyncHttp, "send", lose)
    with worker:
        assert client.result(client.submit(app, "work", attempts_max=1), timeout=60) == "finished"
    assert was_lost.is_set() and done == ["pay", "end"]


def test_runs_behind_long_ones_go_back(
    server: Taskd, client: taskd.Client, app: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("taskd._slots._AHEAD_SECONDS", 0.2)
    busy, other = (taskd.Worker(app, url=server.url, slots=2) for _ in range(2))
    may_end, begun = threading.Event(), []

    @busy.processor
    async def work(ctx: taskd.AsyncContext) -> None:
        begun.append(ctx.run_id)
        if len(begun) > 60:
            await asyncio.to_thread(may_end.wait, 60)

    other.processor(name="work")(lambda ctx: begun.append(ctx.run_id))
    ids = client.submit_many(app, [{"processor": "work"}] * 100)
    with busy:
        until(lambda: len(begun) == 62)
        with other:
            until(lambda: len(begun) == 100)
        may_end.set()
    assert sorted(begun) == sorted(ids)
    assert {(run.state, run.raw["attempt"], run.raw["lost"]) for run in map(client.get, ids)} == {("SUCCEEDED", 1, 0)}


def test_a_refused_report_fails_only_its_run(client: taskd.Client, worker: taskd.Worker, app: str) -> None:
    begun, together = [], asyncio.Event()

    @worker.processor
    async def work(ctx: taskd.AsyncContext, number: int) -> int:
        begun.append(number)
        if len(begun) == 3:
            together.set()
        await together.wait()
        if number == 0:
            raise taskd.RetryAfter(10**12)
        return number

    with worker:
        bad, *good = (client.submit(app, "work", each) for each in range(3))
        assert [client.result(each, timeout=60) for each in good] == [1, 2]
        with pytest.raises(taskd.RunFailed, match="retryAfterMs"):
            client.result(bad, timeout=60)


PROGRAM = """
import ctypes, os, resource, time, taskd
worker = taskd.Worker(os.environ["APP"], slots=4, pool=taskd.ProcessPool(start_method="fork"))
@worker.processor
def pay(ctx, number):
    with open("begun", "a") as file:
        file.write(f"{number}\\n")
    if number % 100 == 50:
        resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
        ctypes.string_at(0)
    while number >= 170 * (os.path.getsize("restarts") + 1):
        time.sleep(0.01)
    return number
if __name__ == "__main__":
    worker.run()
"""


@pytest.mark.heavy
def test_single_attempts_through_restarts_and_crashes(
    server: Taskd, client: taskd.Client, app: str, tmp_path: Path
) -> None:
    begun, restarts = tmp_path / "begun", tmp_path / "restarts"
    begun.touch()
    restarts.touch()
    (tmp_path / "program.py").write_text(PROGRAM)
    ids = client.submit_many(app, ({"processor": "pay", "arguments": each, "attempts_max": 1} for each in range(1_000)))
    env = {**os.environ, "TASKD_HTTP": server.url, "APP": app, "PYTHONPATH": str(Path(taskd.__file__).parents[1])}
    with subprocess.Popen([sys.executable, "program.py"], cwd=tmp_path, env=env) as process:
        try:
            for count in range(5):
                until(lambda: len(begun.read_text().split()) >= 170 * restarts.stat().st_size + 80)
                server.stop(signal.SIGTERM if count % 2 else signal.SIGKILL)
                server.start()
                restarts.write_text("x" * (count + 1))
            for number, run_id in enumerate(ids):
                if number % 100 == 50:
                    with pytest.raises(taskd.RunFailed, match="SIGSEGV"):
                        client.result(run_id, timeout=60)
                else:
                    assert client.result(run_id, timeout=60) == number
        finally:
            process.terminate()
    assert sorted(map(int, begun.read_text().split())) == list(range(1_000))
