"""Undoing and time limits with asyncio and with threads. test/stories has the rules that all hosts share."""

import asyncio
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from decimal import Decimal
from typing import TYPE_CHECKING, Any

import pytest
from conftest import Taskd, until
from simulated import FakeServer, execute, raising, run

import taskd
from taskd.testing import UndoIncomplete, run_processor

if TYPE_CHECKING:
    from fractions import Fraction

MARKED = {"index": 0, "idempotencyKey": "marked"}
NO = taskd.NonRetryable("no")


def fail(_: object) -> None:
    raise taskd.NonRetryable("no")


def undoing(*names: str) -> dict[str, Any]:
    """Returns the fields of a run that must undo these steps, and was cancelled after them."""
    done = [{"name": name, "state": "succeeded", "value": name} for name in names]
    ended = [*done, {"name": "taskd.cancel", "state": "cancelled"}]
    steps = [{"kind": "step", "index": index, "place": index, **each} for index, each in enumerate(ended)]
    undos = [{"step": name, "name": f"taskd.undo {name}"} for name in reversed(names)]
    return {"steps": steps, "entries": len(steps), "isCancelled": True, "isUndoing": True, "undos": undos}


@pytest.mark.parametrize("is_async", [False, True])
def test_the_forms_of_an_undo(is_async: bool) -> None:
    got: list[Any] = []

    def charge(_: str) -> Decimal:
        return Decimal("4.50")

    async def later(result: Decimal, key: str) -> object:
        await asyncio.sleep(0)
        got.append((result, len(key)))
        return object()  # It is not stored.

    def optional(result: Decimal, idempotency_key: str = "") -> None:
        got.append((result, len(idempotency_key)))

    undos: Any = [got.append, later, optional, lambda result, bound=7: got.append(bound)]

    def plain(ctx: taskd.Context) -> None:
        for index, undo in enumerate(undos):
            ctx.step(str(index), charge, undo=undo)
        raise NO

    async def awaiting(ctx: taskd.AsyncContext) -> None:
        for index, undo in enumerate(undos):
            await ctx.step(str(index), charge, undo=undo)
        raise NO

    with pytest.raises(taskd.NonRetryable):
        run_processor(awaiting if is_async else plain)
    assert got == [7, (Decimal("4.50"), 36), (Decimal("4.50"), 36), Decimal("4.50")]


def test_an_undo_may_name_a_type_that_only_a_type_checker_imports() -> None:
    undone: list[object] = []

    def refund(charge: Fraction | int) -> None:
        undone.append(charge)

    def work(ctx: taskd.Context) -> None:
        ctx.step("charge", lambda _: 7, undo=refund)
        raise NO

    with pytest.raises(taskd.NonRetryable):
        run_processor(work)
    assert undone == [7]


@pytest.mark.parametrize(
    ("use", "text"),
    [
        (lambda ctx: ctx.step("a", str, undo="refunded"), "without calling it"),
        (lambda ctx: ctx.step("a", str, undo=lambda: None), r"let it take \(result\)"),
        (lambda ctx: ctx.call("a", "p", undo=lambda a, b, c: None), r"let it take \(result\)"),
        (lambda ctx: ctx.call("a", "p", undo=print, keep=True), "both undo and keep"),
        (lambda ctx: ctx.call("a", "p", keep="no"), "True or False"),
        (lambda ctx: ctx.step("a", str, undo_retry=taskd.Retry(2)), "but no undo"),
        (lambda ctx: ctx.step("a", str, undo=print, undo_retry=2), "taskd.Retry"),
        (lambda ctx: ctx.step("a", str, timeout=0), "above 0"),
        (lambda ctx: ctx.step("a", str, timeout="5"), "no duration"),
        (lambda ctx: ctx.step("a", lambda _: ctx.step("b", str, undo=print)), "give the undo to the outer step"),
    ],
)
def test_wrong_options_are_refused_before_the_step_begins(use: Any, text: str) -> None:
    with pytest.raises(taskd.InvalidRequest, match=text):
        run_processor(use)


@pytest.mark.parametrize("is_bound", [False, True])
def test_an_undo_that_reads_the_variable_of_a_loop_gets_a_warning(is_bound: bool, caplog: Any) -> None:
    def work(ctx: taskd.Context) -> None:
        for item in "abc":
            undo: Any = (lambda _, item=item: item) if is_bound else (lambda _: item)  # noqa: B023
            ctx.step(item, str, undo=undo)

    run_processor(work)
    assert caplog.text.count("reads the variable 'item'") == (not is_bound)


def test_the_kit_undoes_only_after_a_failure_for_good_and_names_what_is_left() -> None:
    def work(ctx: taskd.Context) -> None:
        ctx.step("room", str, undo=undone.append)
        ctx.step("charge", str, undo=fail)
        raise OSError("no route")

    undone: list[str] = []
    with pytest.raises(OSError):
        run_processor(work)
    assert not undone
    with pytest.raises(UndoIncomplete, match='the undo of "charge" has failed') as raised:
        run_processor(work, attempts_max=1)
    assert (raised.value.steps, type(raised.value.__cause__), len(undone)) == ({"charge": "failed"}, OSError, 1)


def test_the_kit_undoes_a_task_after_its_time_and_a_child_after_its_failure() -> None:
    worker, undone = taskd.Worker("shop", url="http://127.0.0.1:1"), list[str]()

    @worker.task
    def flight(ctx: taskd.Context) -> None:
        ctx.step("seat", lambda _: "seat", undo=undone.append)
        raise OSError("no route")

    @worker.task(finish_within=3_600)
    def trip(ctx: taskd.Context) -> None:
        ctx.step("room", lambda _: "room", undo=undone.append)
        with pytest.raises(taskd.StepFailed):
            ctx.call("flight", flight, undo=undone.append)
        ctx.wait_for("paid")

    with pytest.raises(taskd.AttemptStopped, match="finish_within"):
        run_processor(trip, children={"flight": flight})
    assert undone == ["seat", "room"]


@pytest.mark.parametrize("is_stored", [False, True])
def test_a_group_does_not_cancel_a_slow_branch_before_its_step(is_stored: bool) -> None:
    undone: list[str] = []

    async def work(ctx: taskd.AsyncContext) -> None:
        async def book() -> None:
            await asyncio.sleep(0.3 if ctx.raw["isCancelled"] else 0)
            await ctx.step("room", lambda _: "room", undo=undone.append)

        async with asyncio.TaskGroup() as group:
            group.create_task(book())
            group.create_task(ctx.step("confirm", raising(NO if is_stored else OSError(), 0.05)))

    with pytest.raises(Exception, match="TaskGroup"):
        run_processor(work, attempts_max=1)
    assert undone == ["room"]


@pytest.mark.parametrize("error", [NO, OSError()])
def test_a_pool_of_threads_does_not_drop_the_items_after_a_failed_one(error: Exception) -> None:
    undone: list[int] = []
    booked = threading.Semaphore(0)

    def work(ctx: taskd.Context) -> None:
        def first(_: str) -> None:
            for _item in range(5):
                booked.acquire()
            raise error

        def book(item: int) -> None:
            time.sleep(0.03 * item)
            ctx.step(str(item), (lambda _: item) if item else first, undo=undone.append)
            booked.release()

        with ThreadPoolExecutor(2) as pool:
            list(pool.map(book, range(6)))

    with pytest.raises((taskd.StepFailed, OSError)):
        run_processor(work, attempts_max=1)
    assert undone == [5, 4, 3, 2, 1]


@pytest.mark.parametrize("loops", [False, True])
def test_a_processor_that_never_ends_does_not_block_the_undos(loops: bool) -> None:
    async def work(ctx: taskd.AsyncContext) -> None:
        await ctx.step("room", str, undo=str)
        while True:
            try:
                await ctx.wait_for("paid")
            except taskd.Cancelled:
                await asyncio.sleep(0.5 if loops else 999)

    server = execute(work, undoing("room"))
    report = {"result": None} | ({"refusedStep": "paid"} if loops else {})
    assert (list(map(round, server.times("steps"))), server.report) == ([11], report)


def test_the_wait_for_a_step_that_the_code_has_lost_ends() -> None:
    async def work(ctx: taskd.AsyncContext) -> None:
        await ctx.step("room", str, undo=str)
        await asyncio.gather(ctx.wait_for("paid"), asyncio.Event().wait())

    server = execute(work, undoing("room", "gone"))
    assert [each["name"] for each in server.bodies("steps")] == ["taskd.undo room"]
    assert (list(map(round, server.times("steps"))), server.report) == ([10], {"result": None})


def hangs_after_its_cancel(ctx: taskd.Context) -> None:
    ctx.step("room", str, undo=str)
    try:
        ctx.wait_for("paid")
    except taskd.Cancelled:
        threading.Event().wait(600)


@pytest.mark.heavy
@pytest.mark.parametrize("pool", ["thread", "process"])
def test_a_thread_that_hangs_does_not_block_the_undos(server: Taskd, client: taskd.Client, app: str, pool: Any) -> None:
    worker = taskd.Worker(app, url=server.url, slots=1, pool=pool, drain_timeout=0)
    flow = worker.processor(hangs_after_its_cancel)
    with worker:
        run_id = flow.submit()
        until(lambda: client.get(run_id).state == "SCHEDULED")
        client.cancel(run_id)
        until(lambda: client.get(run_id).has_ended)
    assert (client.get(run_id).state, client.get(run_id).is_undo_incomplete) == ("CANCELLED", False)


@pytest.mark.parametrize(
    ("function", "is_unknown"),
    [(raising(OSError()), False), (raising(taskd.Throttled(5)), False), (raising(OSError(), 9), True)],
)
def test_a_try_without_a_stored_outcome_is_ended(function: Any, is_unknown: bool) -> None:
    server = execute(lambda ctx: ctx.step("a", function, undo=str, timeout=3), starts=[MARKED])
    assert server.bodies("try-ends") == [{"leaseToken": 1, "name": "a", "isUnknown": is_unknown}]


@pytest.mark.parametrize("uses", [None, {"api": 1}])
def test_a_step_that_is_cancelled_while_it_is_marked_has_had_no_effect(uses: Any) -> None:
    class Slow(FakeServer):
        async def _answer(self, operation: str, body: Any) -> Any:
            await asyncio.sleep(2 * (operation == "starts"))
            return await super()._answer(operation, body)

    server = Slow(exchange=[{"runs": [run()]}], starts=[MARKED])
    server.serve(lambda ctx: asyncio.wait_for(ctx.step("a", fail, undo=str, uses=uses), 1))
    assert (server.bodies("try-ends"), server.bodies("steps")) == (
        [{"leaseToken": 1, "name": "a", "isUnknown": False}],
        [],
    )


def test_a_plain_function_that_hangs_is_left_behind_and_then_stopped(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("taskd._late_tries.WAIT_SECONDS", 0.1)
    keys: list[str] = []
    is_released, is_stopped = threading.Event(), threading.Event()

    def work(ctx: taskd.Context) -> Any:
        def charge(key: str) -> str:
            keys.append(key)
            if len(keys) == 1:
                is_released.wait()
                with pytest.raises(taskd.Interrupted, match="has timed out"):
                    ctx.check()
                is_stopped.set()
            return f"try {len(keys)}"

        return ctx.step("charge", charge, timeout=0.2, retry=taskd.Retry(2))

    assert (run_processor(work), len(set(keys))) == ("try 2", 1)
    is_released.set()
    assert is_stopped.wait(60)


def test_the_timeout_of_a_step_holds_for_its_undo() -> None:
    async def work(ctx: taskd.AsyncContext) -> None:
        await ctx.step("room", str, undo=lambda _: asyncio.sleep(99), timeout=3)

    server = execute(work, undoing("room"))
    [stored] = server.bodies("steps")
    assert "TimeoutError: the step 'taskd.undo room' has not ended within its timeout of 3 s" in stored["error"]
    assert (server.times("steps"), stored["retryAfterMs"]) == ([3], 1_000)


def test_only_force_skips_the_undoing(client: taskd.Client, worker: taskd.Worker) -> None:
    @worker.task
    def trip(ctx: taskd.Context) -> None:
        ctx.step("room", str, undo=lambda _: 1 / 0, undo_retry=taskd.Retry(2, [3_600]))
        ctx.wait_for("paid")

    with worker:
        run_id = trip.submit()
        until(lambda: client.get(run_id).state == "SCHEDULED")
        assert [client.cancel(run_id, force=each).has_undo for each in (None, None, False)] == [True] * 3
        client.cancel(run_id, force=True)
        until(lambda: client.get(run_id).has_ended)
    assert client.get(run_id).is_undo_incomplete and '"room"' in str(client.get(run_id).error)
    with pytest.raises(taskd.InvalidRequest, match="True or False"):
        client.cancel(run_id, force="no")  # type: ignore[arg-type]


@pytest.mark.parametrize("host", ["kit", "worker"])
@pytest.mark.parametrize(
    ("child", "has_undo", "options", "left"),
    [
        ("pay", True, {}, 'the child of "child" is not undone'),
        ("outer", True, {}, 'the child of "child" is not undone'),
        ("pay", True, {"keep": True}, ""),
        ("pay", True, {"undo": str}, ""),
        ("pay", False, {}, ""),
        ("stuck", False, {}, 'the outcome of "child" is unknown'),
        ("stuck", True, {"keep": True}, 'the outcome of "child" is unknown'),
    ],
)
def test_a_caller_answers_for_its_children(
    worker: taskd.Worker, host: str, child: str, has_undo: bool, options: Any, left: str
) -> None:
    @worker.task
    def pay(ctx: taskd.Context) -> None:
        ctx.step("charge", str, undo=str)

    @worker.task
    def outer(ctx: taskd.Context) -> None:
        ctx.call("pay", pay)

    @worker.task
    def stuck(ctx: taskd.Context) -> None:
        ctx.step("charge", str, undo=fail)
        raise NO

    @worker.task
    def checkout(ctx: taskd.Context) -> None:
        ctx.step("room", str, undo=str if has_undo else None)
        ctx.call("child", child, **options)
        raise taskd.NonRetryable("no seat is left")

    with pytest.raises((taskd.NonRetryable, UndoIncomplete, taskd.RunFailed)) as raised:
        if host == "kit":
            run_processor(checkout, children={"pay": pay, "outer": outer, "stuck": stuck})
        with worker:
            checkout.run()
    error = raised.value
    is_incomplete = (
        error.run.is_undo_incomplete if isinstance(error, taskd.RunFailed) else type(error) is UndoIncomplete
    )
    assert (is_incomplete, left in str(error)) == (bool(left), True)
