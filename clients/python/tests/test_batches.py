import asyncio
import signal
import threading
from collections import Counter
from dataclasses import dataclass
from decimal import Decimal
from typing import Any, cast

import pytest
from conftest import Taskd, until

import taskd
from taskd._http import AsyncHttp, Request
from taskd.testing import run_batch, run_processor

FULL = taskd.Batch(size=3, wait=600)


@dataclass
class Line:
    price: Decimal


def test_each_run_has_its_own_end(server: Taskd, client: taskd.Client, app: str) -> None:
    worker, calls = taskd.Worker(app, url=server.url, slots=1), []

    # If another test has just restarted the server, the unfit run comes again, and then waits alone for its batch.
    @worker.processor(batch=taskd.Batch(size=4, wait=5), attempts_max=1)
    def double(contexts: list[taskd.Context], lines: list[Line]) -> list[Decimal | Exception]:
        calls.append([each.run_id for each in contexts])
        contexts[0].log.info("only here")
        return [2 * each.price if each.price else ValueError("no price") for each in lines]

    first, second = double.submit(Line(Decimal("1.5"))), double.submit(Line(Decimal(0)))
    unfit, last = client.submit(app, "double", {"price": "much"}), double.submit(Line(Decimal(4)))
    with worker:
        prices: list[Decimal] = [double.result(each, timeout=60) for each in (first, last)]
        for run_id, error in (second, "no price"), (unfit, "the item"):
            with pytest.raises(taskd.RunFailed, match=error):
                client.result(run_id, timeout=60)
    assert prices == [Decimal(3), Decimal(8)] and calls == [[first, second, last]]
    assert [each.text for run_id in (first, last) for each in client.watch(run_id) if each.text] == ["only here"]


def test_batches_stay_full_beside_other_processors(client: taskd.Client, worker: taskd.Worker, app: str) -> None:
    async def sizes(contexts: list[taskd.AsyncContext], texts: list[str]) -> list[list[Any]]:
        return [[len(texts), each] for each in texts]

    worker.processor(batch=taskd.Batch(size=12, wait=600), name="large")(sizes)
    worker.processor(batch=FULL, name="small")(sizes)
    worker.processor(name="single")(lambda ctx, text: [1, text])
    # Results of this length need requests of their own.
    runs = [("large", 12, "x" * 5_000), ("small", 3, "y"), ("single", 1, "z")] * 24
    ids = client.submit_many(app, [{"processor": name, "arguments": text} for name, _, text in runs])
    with worker:
        assert [client.result(each, timeout=60) for each in ids] == [[size, text] for _, size, text in runs]


def test_a_cancel_stops_the_call_only_with_its_last_run(client: taskd.Client, worker: taskd.Worker, app: str) -> None:
    started = threading.Semaphore(0)

    @worker.processor(batch=FULL)
    def some(contexts: list[taskd.Context], items: list[int]) -> list[bool]:
        started.release()
        contexts[0].stopping.wait(60)
        contexts[1].stopping.wait(60)
        contexts[0].check()
        return [each.stopping.is_set() for each in contexts]

    @worker.processor(batch=FULL)
    async def every(contexts: list[taskd.AsyncContext], items: list[int]) -> list[int]:
        started.release()
        try:
            await asyncio.Event().wait()
        finally:
            started.release()
        return items

    kept, ended = [some.submit(each) for each in range(3)], [every.submit(each) for each in range(3)]
    with worker:
        assert started.acquire(timeout=60) and started.acquire(timeout=60)
        for each in *kept[:2], *ended:
            client.cancel(each)
        assert some.result(kept[2], timeout=60) is False
        assert started.acquire(timeout=60)
        until(lambda: all(client.get(each).state == "CANCELLED" for each in ended))


def test_a_drain_loses_no_run_that_waits_for_its_batch(client: taskd.Client, worker: taskd.Worker, app: str) -> None:
    @worker.processor(batch=FULL, attempts_max=1)
    def echo(contexts: list[taskd.Context], items: list[int]) -> list[int]:
        return items

    run_id = echo.submit(1)
    with worker:
        until(lambda: "batch" in str(client.get(run_id).waits_for))
    until(lambda: client.get(run_id).state in ("READY", "SUCCEEDED"))
    assert client.get(run_id).raw["lost"] == 0


@pytest.mark.heavy
def test_a_batch_outlasts_its_server(server: Taskd, client: taskd.Client, worker: taskd.Worker, app: str) -> None:
    started, may_end = threading.Semaphore(0), threading.Event()

    @worker.processor(batch=FULL, attempts_max=1)
    def echo(contexts: list[taskd.Context], items: list[int]) -> list[int]:
        for context, item in zip(contexts, items, strict=True):
            context.emit(item)
        started.release()
        may_end.wait(60)
        for context, item in zip(contexts, items, strict=True):
            context.emit(-item)
        return items

    ids = [echo.submit(each) for each in (1, 2, 3)]
    with worker:
        assert started.acquire(timeout=60)
        server.stop(signal.SIGKILL)
        may_end.set()
        server.start()
        assert [echo.result(each, timeout=60) for each in ids] == [1, 2, 3]
    assert not started.acquire(blocking=False)
    assert [each.value for each in client.watch(ids[1]) if each.type == "output"] == [2, -2]


def test_without_a_server() -> None:
    worker = taskd.Worker("test")

    @worker.processor(batch=FULL)
    def work(contexts: list[taskd.Context], items: list[str]) -> list[str | Exception]:
        contexts[-1].emit("last")
        if "step" in items:
            contexts[0].step("a", str)
        return [taskd.Throttled(1) if each == "busy" else each.upper() for each in items if each != "omitted"]

    output: list[Any] = []
    done, throttled = run_batch(work, ["a", "busy"], output=output)
    assert (done, type(throttled), output) == ("A", taskd.Throttled, [[], ["last"]])
    assert run_processor(work, "b") == "B"
    assert all("1 values for 2 runs" in str(each) for each in run_batch(work, ["a", "omitted"]))
    with pytest.raises(taskd.InvalidRequest, match="a batch has no steps"):
        run_processor(work, "step")
    with pytest.raises(TypeError, match="contexts, items"):
        worker.processor(batch=FULL, name="one")(cast(Any, lambda items: items))
    with pytest.raises(taskd.InvalidRequest, match=r"taskd\.Batch"):
        worker.processor(batch=100, name="number")(work)  # type: ignore[call-overload]


def talk(contexts: list[taskd.Context], items: list[int]) -> list[int]:
    for ctx, item in zip(contexts, items, strict=True):
        ctx.log.info("line %d", item)
        ctx.progress(0.5, "half")
    for ctx, item in zip(contexts, items, strict=True):
        ctx.emit(item)
        ctx.emit("end")
    return items


async def talk_async(contexts: list[taskd.AsyncContext], items: list[int]) -> list[int]:
    for ctx, item in zip(contexts, items, strict=True):
        ctx.log.info("line %d", item)
        ctx.progress(0.5, "half")
    for ctx, item in zip(contexts, items, strict=True):
        await ctx.emit(item)
        await ctx.emit("end")
    return items


@pytest.mark.parametrize("pool", ["thread", "process"])
@pytest.mark.parametrize("function", [talk, talk_async])
def test_the_runs_of_a_batch_share_their_requests(
    server: Taskd, client: taskd.Client, app: str, monkeypatch: pytest.MonkeyPatch, pool: Any, function: Any
) -> None:
    send, has_emitted, requests = AsyncHttp.send, asyncio.Event(), Counter[str]()

    async def count(http: AsyncHttp, request: Request, retry_for: float) -> Any:
        requests[operation := request.path.rpartition("/")[2]] += 1
        if isinstance(request.body, bytes) and b'"values"' in request.body:
            has_emitted.set()
        elif operation == "requests" and requests[operation] == 1:
            await has_emitted.wait()  # All lines are written meanwhile, however busy the machine is.
        return await send(http, request, retry_for)

    monkeypatch.setattr(AsyncHttp, "send", count)
    worker = taskd.Worker(app, url=server.url, slots=1, pool=pool)
    worker.processor(name="talk", batch=taskd.Batch(size=100, wait=600), attempts_max=1)(function)
    ids = client.submit_many(app, [{"processor": "talk", "arguments": each} for each in range(100)])
    with worker:
        assert client.result(ids[-1], timeout=60) == 99
    assert requests["logs"] == requests["output"] == 0 and requests["requests"] < 60
    for item in 0, 50, 99:
        events = list(client.watch(ids[item]))
        assert [each.value for each in events if each.type == "output"] == [item, "end"]
        assert [each.text for each in events if each.text] == [f"line {item}", "half"]


@pytest.mark.heavy
def test_too_much_output_fails_only_its_run(client: taskd.Client, worker: taskd.Worker) -> None:
    @worker.processor(batch=FULL, attempts_max=1)
    async def flood(contexts: list[taskd.AsyncContext], counts: list[int]) -> list[Any]:
        async def emit(ctx: taskd.AsyncContext, count: int) -> None:
            for _ in range(count):
                await ctx.emit("x" * 10_000)

        return await asyncio.gather(*map(emit, contexts, counts, strict=False), return_exceptions=True)

    first, large, last = map(flood.submit, (1, 2_000, 1))
    with worker:
        with pytest.raises(taskd.RunFailed, match="16777216"):
            flood.result(large, timeout=60)
        assert [flood.result(each, timeout=60) for each in (first, last)] == [None, None]
