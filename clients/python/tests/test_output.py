import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
from conftest import Taskd, until

import taskd
from taskd._http import AsyncHttp, Request
from taskd.testing import Signal, run_processor


def output_of(client: taskd.Client, run_id: str, after: str | None = None) -> list[taskd.RunEvent]:
    return [each for each in client.watch(run_id, after=after) if each.cursor]


@pytest.mark.usefixtures("unshared")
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


@pytest.mark.usefixtures("unshared")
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


def kept_of(client: taskd.Client, run_id: str) -> list[tuple[Any, str | None]]:
    events = list(client.watch(run_id))
    discarded = {each.passage for each in events if each.type == "discard"}
    return [(each.value, each.step) for each in events if each.type == "output" and each.passage not in discarded]


@pytest.mark.parametrize("way", ["thread", "queue", "named", "queue and new attempt"])
def test_a_helper_of_a_step_loses_no_value(client: taskd.Client, worker: taskd.Worker, way: str) -> None:
    errors = [taskd.Throttled(0.01)] if way == "named" else [ConnectionError()]

    @worker.processor(step_retry=None if "attempt" in way else taskd.Retry(2, [0.05]), delays=[0.01])
    async def flow(ctx: taskd.AsyncContext) -> None:
        loop, queue = asyncio.get_running_loop(), asyncio.Queue[str]()

        async def consume() -> None:
            while token := await queue.get():
                try:
                    await (ctx.emit(token, step=token[0]) if way == "named" else ctx.emit(token))
                finally:
                    queue.task_done()

        def from_thread(token: str) -> None:
            asyncio.run_coroutine_threadsafe(ctx.emit(token), loop).result()

        async def send(token: str) -> None:
            if way == "thread":
                await loop.run_in_executor(None, from_thread, token)
            else:
                queue.put_nowait(token)
                await asyncio.wait_for(queue.join(), 60)

        async def stream(name: str) -> None:
            await send(f"{name}0")
            if name == "b" and errors:
                raise errors.pop()
            await send(f"{name}1")

        consumer = asyncio.create_task(consume())
        try:
            await ctx.step("a", lambda _: stream("a"))
            await ctx.step("b", lambda _: stream("b"))
        finally:
            consumer.cancel()

    with worker:
        kept = kept_of(client, flow.submit())
    in_steps = [(each, each[0]) for each in ("a0", "a1", "b0", "b1")]
    outside = {"queue": ("a0", "a1", "b0", "b0", "b1"), "queue and new attempt": ("b0", "b1")}
    assert kept == ([(each, None) for each in outside[way]] if way in outside else in_steps)


def test_a_value_names_only_a_step_that_has_begun(worker: taskd.Worker) -> None:
    @worker.processor
    def flow(ctx: taskd.Context) -> None:
        ctx.emit("early", step="answer")

    with pytest.raises(taskd.InvalidRequest, match="'answer'"):
        run_processor(flow)


def test_threads_with_steps_of_their_own_emit_outside_steps(
    client: taskd.Client, worker: taskd.Worker, monkeypatch: pytest.MonkeyPatch
) -> None:
    # As if the step of "b" had begun just when the run left.
    monkeypatch.setattr("taskd._lease.Lease.count_steps", lambda *_: None)
    b_executes, b_has_emitted = threading.Event(), threading.Event()

    @worker.processor
    def flow(ctx: taskd.Context) -> None:
        def a() -> None:
            ctx.step("a", lambda _: b_executes.wait(60))
            if ctx.raw["steps"]:  # The threads of a resumed run may come in any order.
                b_has_emitted.wait(60)
            ctx.emit("a done")
            try:
                ctx.sleep("rest", 1.1)
            finally:
                ctx.emit("end")

        def until_suspended(key: str) -> None:
            b_executes.set()
            ctx._lease.stopping.wait(60)

        def b() -> None:
            ctx.step("b", until_suspended)
            ctx.emit("b done")
            if ctx.raw["steps"]:
                b_has_emitted.set()

        with ThreadPoolExecutor() as threads:
            for each in [threads.submit(a), threads.submit(b)]:
                each.result()

    with worker:
        assert kept_of(client, flow.submit()) == [("a done", None), ("b done", None), ("end", None)]


@pytest.mark.parametrize("kind", ["sleep", "signal", "child"])
def test_a_wait_that_ends_during_another_step_repeats_nothing(
    client: taskd.Client, worker: taskd.Worker, server: Taskd, kind: str
) -> None:
    @worker.processor
    def child(ctx: taskd.Context) -> None:
        pass

    @worker.processor
    async def flow(ctx: taskd.AsyncContext) -> None:
        def state_of_short() -> Any:
            steps = server.get(f"/runs/{ctx.run_id}/steps")["steps"]
            return next((each["state"] for each in steps if each["name"] == "short"), None)

        def work() -> None:
            until(state_of_short)
            client.signal(ctx.run_id, "short")
            client.signal(ctx.run_id, "early")
            until(lambda: state_of_short() == "succeeded")

        async def a() -> None:
            await ctx.step("work", lambda _: asyncio.to_thread(work))
            await ctx.emit("work done")
            await ctx.wait_for("early")
            await ctx.emit("got early")

        async def b() -> None:
            if kind == "sleep":
                await ctx.sleep("short", 0.1)
            else:
                await (ctx.wait_for("short") if kind == "signal" else ctx.call("short", child))
            await ctx.emit("b end")

        await asyncio.gather(b(), a())

    with worker:
        assert sorted(each.value for each in output_of(client, flow.submit())) == ["b end", "got early", "work done"]


def test_a_refused_value_is_final_only_for_its_run_of_a_batch(
    client: taskd.Client, worker: taskd.Worker, app: str
) -> None:
    @worker.processor(batch=taskd.Batch(3, 0.05))
    def talk(contexts: list[taskd.Context], sizes: list[int]) -> list[int]:
        for ctx, size in zip(contexts, sizes, strict=True):
            ctx.emit("x" * size)
        return [ctx.attempt for ctx in contexts]

    ids = [talk.options(delays=[0.01]).submit(size) for size in (1, 70_000, 1)]
    with worker:
        with pytest.raises(taskd.RunFailed, match="65536"):
            talk.result(ids[1], timeout=60)
        assert [talk.result(each, timeout=60) for each in ids[::2]] == [2, 2]
    assert client.get(ids[1]).attempt == 1


@pytest.mark.parametrize(("later", "warnings"), [("ba", 0), ("abc", 0), ("ax", 1), ("a", 1)])
@pytest.mark.parametrize("last", ["", "z"])
def test_other_repeats_warn_on_a_server_and_in_a_unit_test(
    client: taskd.Client, worker: taskd.Worker, caplog: pytest.LogCaptureFixture, later: str, last: str, warnings: int
) -> None:
    answers = ["ab", later] * 2

    @worker.processor
    def flow(ctx: taskd.Context) -> None:
        for letter in answers.pop(0):
            ctx.emit(letter)
        try:
            ctx.wait_for("go")
        except taskd.Interrupted:
            waits.set()
            raise
        for letter in last:
            ctx.emit(letter)

    waits = threading.Event()
    with worker:
        run = flow.submit()
        assert waits.wait(60)
        client.signal(run, "go")
        assert sum("has not repeated" in str(event) for event in client.watch(run)) == warnings
    run_processor(flow, signals=[Signal("go", after=5)])
    assert caplog.text.count("has not repeated") == warnings


def test_a_watch_begins_at_the_restart_and_has_the_children(client: taskd.Client, worker: taskd.Worker) -> None:
    @worker.task
    def agent(ctx: taskd.Context, turn: int) -> None:
        ctx.emit(f"token {turn}")

    @worker.task
    def chat(ctx: taskd.Context, turn: int) -> Any:
        ctx.emit(f"ask {turn}")
        ctx.call("agent", agent, {"turn": turn})
        ctx.emit(f"answer {turn}")
        if turn == 1:
            return ctx.restart({"turn": 2})
        return None

    def watched(**options: Any) -> list[taskd.RunEvent]:
        return [each for each in client.watch(run_id, **options) if each.type == "output"]

    with worker:
        run_id = chat.submit(1)
        events = watched(children=True)
    values = [f"{word} {turn}" for turn in (1, 2) for word in ("ask", "token", "answer")]
    assert [each.value for each in events] == values
    assert [each.run_id == run_id for each in events] == [True, False, True] * 2
    assert [each.value for each in watched(children=True, from_="restart")] == values[3:]
    assert [each.value for each in watched(children=True, from_="latest", after=events[1].cursor)] == values[2:]
    assert watched(from_="latest") == []
    with pytest.raises(taskd.InvalidRequest, match="latest"):
        watched(from_="now")
