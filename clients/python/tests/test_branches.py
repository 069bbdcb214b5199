"""Races and suspensions with asyncio and with threads. test/stories has the rules that all hosts share."""

import asyncio
import contextlib
import contextvars
import importlib
import threading
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from types import SimpleNamespace
from typing import Any

import pytest
from conftest import Taskd, until
from simulated import FakeServer, execute, now, raising, run

import taskd
from taskd.testing import Signal, arun_processor, run_processor

OPEN = {"state": "waiting", "index": 0, "place": 0}


async def gather(*branches: Any) -> Any:
    return await asyncio.gather(*branches)


async def first(*branches: Any) -> Any:
    [winner], losers = await asyncio.wait(set(map(asyncio.create_task, branches)), return_when=asyncio.FIRST_COMPLETED)
    for each in losers:
        each.cancel()
    return winner.result()


async def completed(*branches: Any) -> Any:
    return await next(iter(asyncio.as_completed(branches)))


async def group(*branches: Any) -> None:
    async with asyncio.TaskGroup() as tasks:
        for each in branches:
            tasks.create_task(each)


async def limited(*branches: Any) -> Any:
    return await gather(*(asyncio.wait_for(each, 30) for each in branches))


async def background(waiting: Any, other: Any) -> None:
    task = asyncio.create_task(other)
    await waiting
    await task


async def shielded(*branches: Any) -> Any:
    return await asyncio.shield(gather(*branches))


async def each_shielded(*branches: Any) -> Any:
    return await gather(*map(asyncio.shield, branches))


async def one_shielded(waiting: Any, other: Any) -> Any:
    task = asyncio.create_task(other)
    await asyncio.shield(waiting)
    await task


async def race_of_shields(*branches: Any) -> Any:
    return await asyncio.wait(list(map(asyncio.shield, branches)), return_when=asyncio.FIRST_COMPLETED)


EACH_JOIN = [gather, first, completed, group, limited, background, shielded, each_shielded, one_shielded]
JOINS = pytest.mark.parametrize("join", EACH_JOIN)


@pytest.mark.parametrize("join", [*EACH_JOIN, race_of_shields])
def test_a_run_that_only_waits_unwinds_when_the_server_says_so(join: Any) -> None:
    ends = []

    async def work(ctx: taskd.AsyncContext) -> None:
        try:
            await join(ctx.wait_for("a"), ctx.sleep("b", 99))
        finally:
            ends.append(now())

    server = execute(work, waits=[OPEN], sleeps=[OPEN])
    assert (server.times("suspensions"), ends) == ([0], [0])
    assert server.bodies("wakes") == server.bodies("logs") == []


@pytest.mark.lingers
def test_a_branch_whose_wait_was_just_stored_is_not_at_work() -> None:
    async def work(ctx: taskd.AsyncContext) -> None:
        async def later() -> None:
            await ctx.step("first", lambda _: asyncio.sleep(0.2))
            await ctx.sleep("b", 99)

        await gather(ctx.wait_for("a"), later())

    server = execute(work, waits=[OPEN], sleeps=[OPEN | {"index": 1}])
    assert [each["mayBeAtWork"] for each in server.bodies("changes") if "lingers" in each] == [False]


def test_a_heartbeat_is_cancelled_at_once_on_a_loop_with_its_own_factory() -> None:
    ends = []

    async def work(ctx: taskd.AsyncContext) -> None:
        if ctx.run_id == "0:1":
            loop: Any = asyncio.get_running_loop()
            loop.set_task_factory(lambda loop, coroutine, **options: asyncio.Task(coroutine, loop=loop, **options))
            return
        beat = asyncio.create_task(asyncio.sleep(999))
        try:
            await ctx.wait_for("a")
        finally:
            ends.append(beat.cancel() and now())

    server = FakeServer(exchange=[{"runs": [run(1)]}, {}, {"runs": [run(2)]}], waits=[OPEN]).serve(work)
    assert ends == server.times("suspensions")


@JOINS
@pytest.mark.lingers
def test_eager_tasks_are_branches_too(join: Any) -> None:
    async def work(ctx: taskd.AsyncContext) -> None:
        if ctx.run_id == "0:1":
            asyncio.get_running_loop().set_task_factory(asyncio.eager_task_factory)
        else:
            factory: Any = asyncio.get_running_loop().get_task_factory()
            assert factory.__code__ is asyncio.eager_task_factory.__code__, "anyio must recognize it"
            await gather(join(ctx.wait_for("a"), ctx.sleep("b", 99)))

    runs = [{"runs": [run(1)]}, {}, {"runs": [run(2)]}]
    assert FakeServer(exchange=runs, waits=[OPEN], sleeps=[OPEN]).serve(work).bodies("changes") == [
        {"leaseToken": 2, "knownEntries": 1, "lingers": True, "mayBeAtWork": False}
    ]


async def behind_semaphore(ctx: taskd.AsyncContext) -> None:
    async def one(name: str, limit: asyncio.Semaphore) -> None:
        async with limit:
            await ctx.call(name, "child")

    limit = asyncio.Semaphore(1)
    await gather(*(one(name, limit) for name in "abc"))


async def behind_shared_lock(ctx: taskd.AsyncContext) -> None:
    async def one(name: str) -> None:
        async with shared.lock:
            try:
                await ctx.call(name, "child")
            finally:
                await asyncio.sleep(0.5)

    shared = SimpleNamespace(lock=asyncio.Lock())
    for each in [asyncio.create_task(one(name)) for name in "abc"]:
        await asyncio.wait([each])


async def behind_queue(ctx: taskd.AsyncContext) -> None:
    async def consume() -> None:
        await ctx.call(await names.get(), "child")

    names = asyncio.Queue[str]()
    names.put_nowait("a")
    await background(names.join(), consume())


@pytest.mark.parametrize("queued", [behind_semaphore, behind_shared_lock, behind_queue])
def test_a_branch_behind_a_waiting_one_waits_too(queued: Any) -> None:
    ends = []

    async def work(ctx: taskd.AsyncContext) -> None:
        try:
            await queued(ctx)
        finally:
            ends.append(now())

    server = execute(work, calls=[OPEN])
    assert (len(server.times("suspensions")), ends, server.bodies("wakes"), server.bodies("logs")) == (1, [0], [], [])


@JOINS
@pytest.mark.parametrize("released_after", [0.5, 8])
def test_a_branch_behind_a_lock_that_other_code_holds_wakes_its_run(join: Any, released_after: float) -> None:
    async def work(ctx: taskd.AsyncContext) -> None:
        async def ask() -> None:
            async with lock:
                await ctx.step("ask", str)

        await (lock := asyncio.Lock()).acquire()
        asyncio.get_running_loop().call_later(released_after, lock.release, context=contextvars.Context())
        try:
            await join(ctx.wait_for("a"), ask())
        finally:
            await asyncio.sleep(1)

    assert execute(work, waits=[OPEN]).bodies("wakes") == [{"leaseToken": 1, "busyMs": 2_000}]


@JOINS
@pytest.mark.parametrize("seconds", [0.5, 8])
def test_a_branch_at_work_gets_to_its_step_or_wakes_its_run(join: Any, seconds: float) -> None:
    async def ask(ctx: taskd.AsyncContext) -> None:
        await asyncio.sleep(seconds)
        await ctx.step("ask", str)

    server = execute(lambda ctx: join(ctx.wait_for("a"), ask(ctx)), waits=[OPEN])
    is_awaited = join not in (background, one_shielded)
    wakes = [round(each["busyMs"] / 1_000) for each in server.bodies("wakes")]
    assert (wakes, len(server.bodies("steps"))) == (([], 1) if seconds < 1 else ([2 if is_awaited else 8], 0))


@pytest.mark.parametrize("is_completed", [False, True])
@pytest.mark.parametrize("is_task", [False, True])
def test_work_that_may_win_a_race_wakes_the_run(is_completed: bool, is_task: bool) -> None:
    async def work(ctx: taskd.AsyncContext) -> None:
        loop = asyncio.get_running_loop()  # `run_in_executor` gives such a future.
        racing = [
            asyncio.create_task(ctx.wait_for("a")),
            loop.create_task(asyncio.sleep(8)) if is_task else loop.create_future(),
        ]
        await (completed(*racing) if is_completed else asyncio.wait(racing, return_when=asyncio.FIRST_COMPLETED))

    server = execute(work, waits=[OPEN])
    assert (server.bodies("wakes"), server.exchanged("reports")) == ([{"leaseToken": 1, "busyMs": 2_000}], [])


def test_a_run_stays_longer_each_time_that_its_work_is_cut_off_and_gives_up_after_a_minute() -> None:
    def stay(busy_ms: int) -> Any:
        server = execute(
            lambda ctx: gather(ctx.sleep("a", 999), asyncio.sleep(999)), {"busyMs": busy_ms}, sleeps=[OPEN]
        )
        wake = server.bodies("wakes")[0]
        return server.times("suspensions"), wake.get("busyMs"), "for 60 s" in wake.get("warning", "")

    assert list(map(stay, (0, 2_000, 10_000, 30_000))) == [
        ([1], 2_000, False),
        ([5], 10_000, False),
        ([21], 30_000, False),
        ([61], None, True),
    ]


def test_only_a_wait_beside_work_stays_longer() -> None:
    assert execute(lambda ctx: ctx.sleep("a", 999), {"busyMs": 30_000}, sleeps=[OPEN]).times("suspensions") == [0]


def test_the_kit_does_not_stay_for_an_endless_task_again_and_again() -> None:
    executions = []

    async def work(ctx: taskd.AsyncContext) -> None:
        executions.append(now())
        for name in "ab":
            await first(ctx.sleep(name, 3_600), asyncio.Event().wait())

    asyncio.run(arun_processor(work))
    assert len(executions) == 3


def test_work_that_a_drain_cuts_off_in_its_longest_stay_is_not_given_up() -> None:
    changes = [{"steps": [], "entries": 1, "mustLeave": True}]
    work: Any = lambda ctx: gather(ctx.sleep("a", 999), asyncio.sleep(40))  # noqa: E731
    [wake] = execute(work, {"busyMs": 30_000}, sleeps=[OPEN], changes=changes).bodies("wakes")
    assert wake["busyMs"] == 0 and "sleep was cancelled after 0.0 s" in wake["warning"]


@pytest.mark.parametrize("join", [gather, first, completed, group, limited, shielded])
def test_a_failure_that_only_a_longer_stay_lets_through_is_a_late_one(join: Any) -> None:
    failing = raising(OSError("no route"), 8)
    server = execute(lambda ctx: join(ctx.sleep("a", 99), failing()), {"busyMs": 10_000}, sleeps=[OPEN])
    assert (server.times("suspensions"), server.exchanged("reports")) == ([8], [])
    [wake] = server.bodies("wakes")
    assert wake["busyMs"] == 0 and "no route" in wake["warning"]


@pytest.mark.parametrize("is_at_work", [True, False])
@pytest.mark.parametrize("drain_timeout", [None, 0])
def test_a_stopping_worker_wakes_a_run_whose_branch_is_still_at_work(is_at_work: bool, drain_timeout: Any) -> None:
    async def ask(ctx: taskd.AsyncContext) -> None:
        await asyncio.sleep(8 * is_at_work)
        await ctx.step("ask", str)

    server = FakeServer(exchange=[{"runs": [run()]}], waits=[OPEN])
    server.serve(lambda ctx: background(ctx.wait_for("a"), ask(ctx)), drain_at=3, drain_timeout=drain_timeout)
    assert list(map(round, server.times("wakes"))) == [3] * is_at_work


def asks_in_a_thread(ctx: taskd.Context) -> None:
    def ask() -> None:
        threading.Event().wait(0 if ctx.raw.get("lateFailures") or ctx.raw.get("busyMs") else 600)
        with contextlib.suppress(taskd.Interrupted):
            ctx.step("ask", str)

    threading.Thread(target=ask, daemon=True).start()
    ctx.wait_for("approved")


@pytest.mark.parametrize("pool", ["thread", pytest.param("process", marks=pytest.mark.heavy)])
def test_the_next_worker_repeats_a_thread_that_a_deploy_has_lost(server: Taskd, app: str, pool: Any) -> None:
    old, new = (taskd.Worker(app, url=server.url, slots=1, pool=each) for each in (pool, "thread"))
    flow = old.processor(asks_in_a_thread)
    new.processor(asks_in_a_thread)
    with old:
        run_id = flow.submit()
        until(lambda: server.get(f"/runs/{run_id}")["state"] == "SCHEDULED")
    with new:
        until(lambda: "'ask'" in str(server.get(f"/runs/{run_id}/steps")))


@pytest.mark.parametrize("fails", [False, True])
@pytest.mark.parametrize("turns", [0, 1, 5])
def test_a_step_that_is_not_awaited_begins_before_the_run_ends(fails: bool, turns: int) -> None:
    got, tasks = list[str](), list[Any]()

    async def work(ctx: taskd.AsyncContext) -> None:
        async def send() -> None:
            for _ in range(turns):
                await asyncio.sleep(0)
            got.append(await ctx.step("receipt", lambda _: asyncio.sleep(2, "sent")))

        await ctx.step("charge", str)
        tasks.extend(map(asyncio.create_task, (send(), ctx.call("label", "print"))))
        await asyncio.sleep(0) if turns else None
        assert not fails

    server = execute(work)
    assert [each["name"] for each in server.bodies("steps") + server.bodies("calls")] == ["charge", "receipt", "label"]
    assert ("error" in server.report) == fails and (fails or got == ["sent"])


def test_a_step_that_its_run_leaves_behind_is_named(caplog: pytest.LogCaptureFixture) -> None:
    async def work(ctx: taskd.AsyncContext) -> None:
        async def slow() -> None:
            await asyncio.sleep(1)
            await ctx.step("late", str)

        tasks.extend(map(asyncio.create_task, (slow(), ctx.step("held", str))))

    tasks: list[Any] = []
    server = execute(work, starts=[{"mayBegin": False}])
    assert "'held' has not succeeded" in server.bodies("logs")[0]["text"] and "'late' has not begun" in caplog.text


def test_a_step_that_has_lost_a_race_before_it_began_never_begins() -> None:
    async def work(ctx: taskd.AsyncContext) -> None:
        tasks = map(asyncio.create_task, (ctx.step("charge", str), ctx.sleep("limit", 1)))
        await asyncio.wait(set(tasks), return_when=asyncio.FIRST_COMPLETED)

    slept = {"name": "limit", "kind": "sleep", "state": "succeeded", "value": None, "index": 1, "place": 1}
    server = execute(work, {"entries": 2, "steps": [slept]})
    assert (server.bodies("starts"), server.report) == ([], {"result": None})


@pytest.mark.parametrize("join", [gather, group, background])
@pytest.mark.parametrize("tries", [1, 2])
def test_a_cancelled_run_waits_for_the_steps_that_are_not_cancellable(join: Any, tries: int) -> None:
    did, cancel = [], threading.Event()

    async def work(ctx: taskd.AsyncContext) -> None:
        async def undo(name: str, seconds: float) -> None:
            await asyncio.sleep(seconds)
            did.append(name)
            assert not seconds or did.count(name) == tries

        async def book(what: str, seconds: float) -> None:
            await ctx.step(f"book {what}", str)
            try:
                await ctx.wait_for(what)
            except taskd.Cancelled:
                for name in (f"release {what}", f"refund {what}"):
                    action = partial(undo, name, seconds)
                    await ctx.step(name, lambda _, act=action: act(), retry=taskd.Retry(2), cancellable=False)  # type: ignore[misc]
                raise

        async def trip() -> None:
            await ctx.sleep("think", 1)
            await ctx.step("cancel", lambda _: cancel.set())

        await join(book("hotel", 0), gather(book("flight", 0.05), trip()))

    with pytest.raises(taskd.Cancelled):
        run_processor(work, cancel=cancel)
    assert sorted(did) == sorted(["release hotel", "refund hotel", *["release flight", "refund flight"] * tries])


def test_a_cancelled_run_waits_for_a_thread_that_was_not_joined() -> None:
    did: list[str] = []
    cancel, has_begun = threading.Event(), threading.Event()

    def release(_: str) -> None:
        has_begun.set()
        threading.Event().wait(0.5)

    def work(ctx: taskd.Context) -> None:
        def undo() -> None:
            ctx.step("release", release, cancellable=False)
            ctx.step("refund", did.append, cancellable=False)

        ctx.step("book", lambda _: cancel.set())
        try:
            ctx.wait_for("paid")
        except taskd.Cancelled:
            threading.Thread(target=undo).start()
            has_begun.wait()
            raise

    with pytest.raises(taskd.Cancelled):
        run_processor(work, cancel=cancel)
    assert len(did) == 1


@pytest.mark.parametrize("is_awaited", [False, True])
def test_an_endless_task_keeps_no_slot(is_awaited: bool) -> None:
    ends = []

    async def beat() -> None:
        while True:
            await asyncio.sleep(0.03)

    async def work(ctx: taskd.AsyncContext) -> None:
        task = asyncio.create_task(beat())
        task.add_done_callback({task}.discard)
        try:
            await (gather(task, ctx.sleep("a", 99)) if is_awaited else ctx.sleep("a", 99))
        finally:
            task.cancel()
            ends.append(now())
            await ctx.step("not while unwinding", str)

    server = execute(work, sleeps=[OPEN])
    assert (server.times("suspensions"), ends, len(server.bodies("wakes"))) == ([1], [1], is_awaited)
    assert "beat is at work outside steps" in server.bodies("logs")[0]["text"]


@pytest.mark.parametrize("race", [first, completed])
def test_the_winner_stays_the_same_however_deep_its_tasks_are(race: Any) -> None:
    winners = []

    async def deep(ctx: taskd.AsyncContext, depth: int) -> Any:
        return (await gather(deep(ctx, depth - 1)))[0] if depth else await ctx.wait_for("early")

    async def work(ctx: taskd.AsyncContext) -> None:
        winners.append(await race(ctx.sleep("late", 20), deep(ctx, 15)))
        await ctx.sleep("rest", 60)

    run_processor(work, signals=[Signal("early", "signal", after=10)])
    assert winners == ["signal"] * 3


def test_a_retry_in_the_same_execution_gets_its_nested_steps_again() -> None:
    did: list[str] = []

    async def work(ctx: taskd.AsyncContext) -> None:
        async def outer(_: str) -> None:
            if did:
                retried.set()
            await ctx.step("inner", lambda _: did.append("inner"))
            did.append("outer")
            assert retried.is_set()

        retried, retry = asyncio.Event(), taskd.Retry(2, delays=[0.01])
        await gather(ctx.step("outer", outer, retry=retry), ctx.step("slow", lambda _: retried.wait()))

    run_processor(work)
    assert did == ["inner", "outer", "outer"]


def test_the_next_wait_takes_over_a_cancelled_loser() -> None:
    async def work(ctx: taskd.AsyncContext) -> Any:
        return [await first(ctx.wait_for("paid"), ctx.sleep("a", 10)), await ctx.wait_for("paid")]

    assert run_processor(work, signals=[Signal("paid", 7, after=15)]) == [None, 7]


def test_a_wait_that_ended_before_a_step_wins_although_its_news_come_later() -> None:
    slept = {"name": "a", "kind": "sleep", "state": "succeeded", "value": None, "index": 1, "place": 1}
    answers: Any = {"steps": [{"index": 2, "place": 2}], "changes": [{"steps": [slept], "entries": 3}]}
    server = execute(lambda ctx: first(ctx.sleep("a", 1), ctx.step("b", str)), sleeps=[OPEN], **answers)
    assert server.report == {"result": None}


def test_a_step_that_has_lost_is_not_begun_again(client: taskd.Client, worker: taskd.Worker) -> None:
    keys = []

    @worker.processor
    async def flow(ctx: taskd.AsyncContext) -> Any:
        async def endless(key: str) -> None:
            keys.append(key)
            await asyncio.to_thread(client.signal, ctx.run_id, "stop", 7)
            await asyncio.Event().wait()

        winner = await first(ctx.step("work", endless), ctx.wait_for("stop"))
        await ctx.sleep("rest", 0.05)
        return winner

    with worker:
        assert (flow.result(flow.submit(), timeout=60), len(keys)) == (7, 1)


@pytest.mark.parametrize("is_joined", [True, False])
def test_a_thread_beside_a_wait_gets_to_its_step(client: taskd.Client, worker: taskd.Worker, is_joined: bool) -> None:
    asked = threading.Event()

    @worker.processor
    def flow(ctx: taskd.Context) -> None:
        def ask() -> None:
            if not ctx.raw["steps"]:
                until(lambda: ctx.stopping.is_set() if is_joined else client.get(ctx.run_id).state == "SCHEDULED")
                threading.Event().wait(0.3)
            ctx.step("ask", lambda _: asked.set())

        threads = ThreadPoolExecutor()
        try:
            threads.submit(ask)
            ctx.wait_for("approved")
        finally:
            threads.shutdown(wait=is_joined)

    with worker:
        run_id = flow.submit()
        assert asked.wait(60)
        client.signal(run_id, "approved")
        flow.result(run_id, timeout=60)


async def fails_late(ctx: taskd.AsyncContext) -> None:
    await gather(ctx.sleep("a", 999), raising(OSError("no route"), 0.5)())


@pytest.mark.parametrize("pool", ["thread", pytest.param("process", marks=pytest.mark.heavy)])
def test_a_branch_that_keeps_failing_shows_its_error_on_the_run(server: Taskd, app: str, pool: Any) -> None:
    worker = taskd.Worker(app, url=server.url, slots=1, pool=pool)
    flow = worker.processor(fails_late)
    with worker:
        run_id = flow.submit()
        until(lambda: "OSError: no route" in str(server.get(f"/runs/{run_id}")["error"]))
        until(lambda: str(server.get(f"/runs/{run_id}/logs")).count("OSError: no route") > 1)


@pytest.mark.parametrize("is_eager", [False, True])
def test_the_tasks_of_anyio_are_branches(is_eager: bool) -> None:
    anyio, got = importlib.import_module("anyio"), []

    async def work(ctx: taskd.AsyncContext) -> None:
        async def wait(name: str) -> None:
            got.append(await ctx.wait_for(name))
            tasks.cancel_scope.cancel()

        async with anyio.create_task_group() as tasks:
            for name in ("late", "early"):
                tasks.start_soon(wait, name)

    async def main() -> None:
        asyncio.get_running_loop().set_task_factory(asyncio.eager_task_factory if is_eager else None)
        await arun_processor(work, signals=[Signal("late", 2, after=0.3), Signal("early", 1, after=0.1)])

    asyncio.run(main())
    assert got == [1]
