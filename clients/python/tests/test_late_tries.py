"""A step's try still counts while its function goes on after the timeout."""

import asyncio
import contextlib
import os
import threading
import time
from pathlib import Path
from typing import Any

import pytest
from conftest import Taskd, until
from simulated import FakeServer, execute, now, run

import taskd
from taskd.testing import UndoIncomplete, run_processor

MARKED = {"index": 0, "idempotencyKey": "marked"}
DUE = {"state": "waiting", "isDue": True, "tries": 1}
ENDED = {"leaseToken": 1, "name": "room", "endsLateTry": True}


def stubborn(seconds: float) -> Any:
    """Returns a function whose first call takes this long, even if it is cancelled."""
    calls: list[str] = []

    async def work(key: str) -> None:
        calls.append(key)
        end = now() + seconds * (len(calls) == 1)
        while now() < end:
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.sleep(end - now())

    return work


def ended_at(server: FakeServer) -> int:
    [at] = [at for name, at, body in server.requests if name in ("reports", "suspensions") or body.get("reports")]
    return round(at)


@pytest.mark.parametrize(("seconds", "at"), [(4, 4), (50, 11)])
def test_the_next_try_waits_for_up_to_10_s(seconds: float, at: int) -> None:
    server = execute(lambda ctx: ctx.step("room", stubborn(seconds), timeout=1, retry=taskd.Retry(2)), steps=[DUE])
    assert (list(map(round, server.times("steps"))), ended_at(server)) == ([1, at], at)
    assert "isLate" not in server.bodies("steps")[0] and not server.bodies("try-ends")


@pytest.mark.parametrize(("seconds", "at"), [(4, 4), (50, 11)])
def test_a_failure_and_a_suspension_wait_for_up_to_10_s(seconds: float, at: int) -> None:
    failed = execute(lambda ctx: ctx.step("room", stubborn(seconds), timeout=1, undo=str), starts=[MARKED])
    late = {"leaseToken": 1, "name": "room", "isUnknown": True, "isLate": True}
    assert (failed.bodies("try-ends"), ended_at(failed)) == ([late, ENDED] if seconds < 11 else [late], at)
    suspended = execute(
        lambda ctx: ctx.step("room", stubborn(seconds), timeout=1, retry=taskd.Retry(2)), steps=[{"state": "waiting"}]
    )
    assert (list(map(round, suspended.times("suspensions"))), len(suspended.bodies("steps"))) == ([at], 1)


def test_only_the_same_step_waits() -> None:
    async def work(ctx: taskd.AsyncContext) -> None:
        for name in ("room", "other", "room"):
            with contextlib.suppress(TimeoutError):
                await ctx.step(name, book, timeout=1)

    book = stubborn(4)
    assert list(map(round, execute(work).times("starts"))) == [0, 1, 4]


def test_a_function_that_obeys_its_cancel_is_not_late() -> None:
    server = execute(lambda ctx: ctx.step("room", lambda _: asyncio.sleep(9), timeout=1, undo=str), starts=[MARKED])
    assert (server.bodies("try-ends"), ended_at(server)) == ([{"leaseToken": 1, "name": "room", "isUnknown": True}], 1)


@pytest.mark.parametrize(
    ("end", "at"), [("success", 11), ("failure", 11), ("final", 50), ("last", 50), ("cancel", 50), ("force", 11)]
)
def test_only_an_undo_waits_longer(end: str, at: int) -> None:
    async def work(ctx: taskd.AsyncContext) -> None:
        await ctx.step("room", stubborn(50), timeout=1, retry=taskd.Retry(2), undo=str)
        if end in ("cancel", "force"):
            await asyncio.Event().wait()
        if end != "success":
            raise taskd.NonRetryable("no") if end == "final" else OSError()

    class Cancelling(FakeServer):
        async def _answer(self, operation: str, body: Any) -> Any:
            answer = await super()._answer(operation, body)
            is_due = operation == "exchange" and now() > 10.5 and end in ("cancel", "force")
            return answer | {"stop": [1], "finishStep": [1] * (end == "cancel")} if is_due else answer

    runs = [run(attemptsMax=1 if end == "last" else 2)]
    server = Cancelling(exchange=[{"runs": runs}], starts=[MARKED] * 2, steps=[DUE]).serve(work)
    assert server.bodies("steps")[0]["isLate"]
    assert (ended_at(server), server.bodies("try-ends")) == (at, [ENDED] * (at == 50))


def book(ledger: str) -> None:
    """The first call is slower than the timeout."""
    with Path(ledger).open("a", buffering=1) as file:
        is_first = file.tell() == 0
        file.write("begin\n")
        time.sleep(2.5 * is_first)
        file.write("book\n")


def options(ledger: str) -> Any:
    def release(_: object) -> None:
        with Path(ledger).open("a") as file:
            file.write("release\n")

    return {"timeout": 1, "retry": taskd.Retry(20, [0.001]), "undo": release}


def plain_trip(ctx: taskd.Context, ledger: str) -> None:
    ctx.step("room", lambda _: book(ledger), **options(ledger))
    raise taskd.NonRetryable("no seat is left")


async def async_trip(ctx: taskd.AsyncContext, ledger: str) -> None:
    await ctx.step("room", lambda _: asyncio.to_thread(book, ledger), **options(ledger))
    raise taskd.NonRetryable("no seat is left")


@pytest.mark.parametrize("trip", [plain_trip, async_trip])
@pytest.mark.parametrize("host", ["kit", "thread", pytest.param("process", marks=pytest.mark.heavy)])
def test_a_slow_thread_ends_before_the_retry_and_the_undo(
    server: Taskd, client: taskd.Client, app: str, tmp_path: Path, trip: Any, host: Any
) -> None:
    ledger = tmp_path / "ledger"
    if host == "kit":
        with pytest.raises(taskd.NonRetryable):
            run_processor(trip, {"ledger": str(ledger)})
    else:
        worker = taskd.Worker(app, url=server.url, slots=1, pool=host)
        task = worker.task(trip)
        with worker, pytest.raises(taskd.RunFailed) as raised:
            task.run(ledger=str(ledger))
        assert (raised.value.run.state, raised.value.run.is_undo_incomplete) == ("DEAD", False)
    assert ledger.read_text().split()[:5] == ["begin", "book", "begin", "book", "release"]


@pytest.mark.parametrize("host", ["kit", "worker"])
def test_a_try_that_was_given_up_stays_unknown(
    client: taskd.Client, worker: taskd.Worker, monkeypatch: pytest.MonkeyPatch, host: str
) -> None:
    monkeypatch.setattr("taskd._late_tries.WAIT_SECONDS", 0.1)
    is_over, calls, undone = threading.Event(), list[str](), list[str]()

    @worker.task
    def trip(ctx: taskd.Context) -> None:
        def hang_once(key: str) -> str:
            calls.append(key)
            is_over.wait(600 * (len(calls) == 1))
            return "room"

        ctx.step("room", hang_once, timeout=0.5, retry=taskd.Retry(20, [0.001]), undo=undone.append)
        ctx.sleep("night", 36_000)
        raise taskd.NonRetryable("no seat is left")

    if host == "kit":
        with pytest.raises(UndoIncomplete, match='the outcome of "room" is unknown'):
            run_processor(trip)
    else:
        with worker:
            run_id = trip.submit()
            until(lambda: len(calls) > 1 and client.get(run_id).state == "SCHEDULED")
            client.cancel(run_id)
            until(lambda: client.get(run_id).has_ended)
        assert 'the outcome of "room" is unknown' in str(client.get(run_id).error)
    is_over.set()
    assert undone == ["room"]


def leaves_a_thread(ctx: taskd.Context) -> int:
    with contextlib.suppress(TimeoutError):
        ctx.step("fetch", lambda _: time.sleep(600), timeout=0.1)
    return os.getpid()


@pytest.mark.heavy
def test_a_pool_ends_the_process_of_a_try_that_was_given_up(server: Taskd, app: str) -> None:
    worker = taskd.Worker(app, url=server.url, slots=1, pool="process")
    task = worker.task(leaves_a_thread)
    with worker:
        pid = task.run()
        with pytest.raises(ProcessLookupError):
            until(lambda: os.kill(pid, 0))
