import asyncio
import re
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
from conftest import ROOT, Taskd

import taskd
from taskd._http import AsyncHttp, Request
from taskd.testing import run_processor


def output_of(client: taskd.Client, run_id: str, after: str | None = None) -> list[taskd.RunEvent]:
    return [each for each in client.watch(run_id, after=after) if each.cursor]


def test_values_share_requests_and_a_repeat_adds_none(
    client: taskd.Client, worker: taskd.Worker, app: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    send, requests = AsyncHttp.send, []

    async def lose_the_second(http: AsyncHttp, request: Request, retry_for: float) -> Any:
        answer = await send(http, request, retry_for)
        if request.path.endswith("/output"):
            requests.append(request)
            if len(requests) == 2:
                raise taskd.OutcomeUnknown("the answer is lost")
        return answer

    @worker.processor(attempts_max=1)
    async def count(ctx: taskd.AsyncContext) -> None:
        reused = {"number": 0}
        for reused["number"] in range(1_500):
            await ctx.emit(reused)

    monkeypatch.setattr(AsyncHttp, "send", lose_the_second)
    with worker:
        values = output_of(client, run_id := count.submit())
    assert [each.value["number"] for each in values] == list(range(1_500))
    assert 2 < len(requests) < 50 and {each.passage for each in values} == {1}
    assert [each.value for each in output_of(client, run_id, values[-2].cursor)] == [{"number": 1_499}]
    with pytest.raises(taskd.InvalidRequest, match="cursor"):
        output_of(client, run_id, "garbled")


def test_a_watcher_gets_values_while_the_run_executes(server: Taskd, worker: taskd.Worker, app: str) -> None:
    was_seen = threading.Semaphore(0)

    @worker.processor(attempts_max=1)
    def talk(ctx: taskd.Context) -> None:
        for word in "a", None, "c":
            ctx.emit(word)
            assert was_seen.acquire(timeout=60)

    async def watch() -> list[Any]:
        seen = []
        async for event in taskd.AsyncClient(server.url).watch(await talk.asubmit()):
            seen.append(event.value if event.type == "output" else event.run.state)
            if event.type == "output":
                was_seen.release()
        return seen

    with worker:
        assert asyncio.run(watch())[-5:] == ["RUNNING", "a", None, "c", "SUCCEEDED"]


def test_a_flow_repeats_nothing_and_discards_a_failed_try(client: taskd.Client, worker: taskd.Worker, app: str) -> None:
    tries: list[str] = []

    @worker.processor
    def flow(ctx: taskd.Context) -> None:
        def answer(key: str) -> None:
            tries.append(key)
            with ThreadPoolExecutor() as threads:
                threads.submit(ctx.emit, "token").result()
            ctx.emit(len(tries))
            assert len(tries) > 1

        ctx.emit("before")
        ctx.step("answer", answer, retry=taskd.Retry(2, [0.01]))
        try:
            ctx.sleep("rest", 0.05)
        finally:
            ctx.emit("after")

    with worker:
        values = [(each.value, each.step, each.passage) for each in output_of(client, flow.submit())]
    in_step = [("token", "answer", 2), (1, "answer", 2), (None, None, 2), ("token", "answer", 5), (2, "answer", 5)]
    assert values == [("before", None, 1), *in_step, ("after", None, 7)]
    tries.clear()
    kept: list[Any] = []
    run_processor(flow, output=kept)
    assert kept == ["before", "token", 2, "after"]


def test_parallel_branches_repeat_nothing(client: taskd.Client, worker: taskd.Worker, app: str) -> None:
    @worker.processor
    async def flow(ctx: taskd.AsyncContext) -> None:
        async def woken() -> None:
            await ctx.sleep("rest", 0.3)
            await ctx.emit("new")

        async def repeated() -> None:
            await ctx.emit("first")
            await ctx.emit("second")

        await asyncio.gather(woken(), repeated())

    with worker:
        assert [each.value for each in output_of(client, flow.submit())] == ["first", "second", "new"]
    kept: list[Any] = []
    run_processor(flow, output=kept)
    assert kept == ["first", "second", "new"]


@pytest.mark.heavy
def test_the_call_that_exceeds_a_limit_fails(client: taskd.Client, worker: taskd.Worker, app: str) -> None:
    @worker.processor(attempts_max=1)
    def flood(ctx: taskd.Context) -> int:
        with pytest.raises(taskd.InvalidRequest, match="65536"):
            ctx.emit("x" * 65_536)
        count = 0
        with pytest.raises(taskd.InvalidRequest, match="16777216"):
            while True:
                ctx.emit("x" * 60_000)
                count += 1
        return count

    with worker:
        count = flood.result(run_id := flood.submit(), timeout=60)
    assert client.get(run_id).raw["outputCount"] == count > 270


@pytest.mark.parametrize("has_step", [False, True])
def test_a_refusal_that_the_code_has_not_seen_fails_the_attempt(
    client: taskd.Client, worker: taskd.Worker, app: str, monkeypatch: pytest.MonkeyPatch, has_step: bool
) -> None:
    send, paths = AsyncHttp.send, []

    async def refuse(http: AsyncHttp, request: Request, retry_for: float) -> Any:
        paths.append(request.path.rpartition("/")[2])
        if paths[-1] == "output" and paths.count("output") > 1:
            raise taskd.InvalidRequest("no room")
        return await send(http, request, retry_for)

    @worker.processor
    def talk(ctx: taskd.Context) -> None:
        ctx.emit("stored")
        ctx.step("more", ctx.emit) if has_step else ctx.emit("refused")

    monkeypatch.setattr(AsyncHttp, "send", refuse)
    with worker, pytest.raises(taskd.RunFailed, match="no room"):
        talk.result(talk.submit(), timeout=60)
    assert "steps" not in paths


@pytest.mark.heavy
def test_the_guide(server: Taskd, app: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    page = (ROOT / "docs" / "guide" / "python-services.md").read_text()
    script = tmp_path / "chat.py"
    script.write_text("\n".join(re.findall(r"```python\n(.*?)```", page, re.S)).replace('"chat"', f'"{app}"'))
    monkeypatch.setenv("TASKD_HTTP", server.url)
    assert subprocess.check_output([sys.executable, script], text=True, timeout=120) == "you\nsaid\nhello\n[3, 5]\n"
