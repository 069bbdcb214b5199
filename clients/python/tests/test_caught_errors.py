"""A flow that catches a step's error decides the same in each execution, whatever the error's class."""

import asyncio
import contextlib
import dataclasses
import functools
import gc
import json
import subprocess
import traceback
from collections.abc import Callable
from typing import Any, NamedTuple, NoReturn, Self

import pytest
from caught import LOST, check_reads, error_of, executions
from conftest import until

import taskd
from taskd._error_copies import error_from
from taskd._error_fields import error_fields
from taskd._packing import to_json
from taskd._retry import next_delay_ms
from taskd.testing import Signal, check_open_runs, run_processor

pytestmark = pytest.mark.usefixtures("replays")


class TwoArguments(Exception):
    def __init__(self, message: str, code: int) -> None:
        super().__init__(f"{code}: {message}")
        self.code = code


class OddNew(Exception):
    def __new__(cls, *, status: int) -> Self:
        return super().__new__(cls)

    def __init__(self, *, status: int) -> None:
        self.status = status


class Slotted(Exception):
    __slots__ = ("code", "hint")

    def __init__(self) -> None:
        self.code, self.hint = 7, None


class Sealed(Exception):
    def __init_subclass__(cls) -> None:
        raise TypeError("no subclasses")


class Failures(ExceptionGroup[Exception]):
    batch: int

    def __new__(cls, errors: list[Exception], batch: int) -> Self:
        made = super().__new__(cls, "the batch has failed", errors)
        made.batch = batch
        return made


@dataclasses.dataclass
class Unhashable(Exception):
    code: int


@dataclasses.dataclass(frozen=True)
class Frozen(Exception):
    code: int


class Evasive(Exception):
    def __len__(self) -> int:
        return 0

    def __getattr__(self, name: str) -> Any:
        if name.startswith("__"):
            raise AttributeError(name)
        return vars(self)["body"][name]


class Point(NamedTuple):
    x: int


class Account:
    plan = "free"

    def __init__(self) -> None:
        self.balance, self.plan, self._pin = 0, ["gold"], "1234"  # type: ignore[assignment]

    def __bool__(self) -> bool:
        return self.balance > 0

    @property
    def has_pin(self) -> bool:
        return hasattr(self, "_pin")


def throw(error: BaseException, **fields: Any) -> NoReturn:
    vars(error).update(fields)
    raise error


def in_a_group() -> None:
    async def fail(error: Exception) -> None:
        raise error

    async def both() -> None:
        async with asyncio.TaskGroup() as group:
            group.create_task(fail(ConnectionResetError(104, "reset")))
            group.create_task(fail(ExceptionGroup("inner", [TwoArguments("no", 7)])))

    asyncio.run(both())


def starred(error: Exception, kind: type[Exception] = ConnectionError) -> list[int]:
    counts = [0, 0]
    try:
        raise error
    except* kind as matched:
        counts[0] = len(matched.exceptions)
    except* Exception as rest:
        counts[1] = len(rest.exceptions)
    return counts


def chained() -> None:
    try:
        try:
            raise KeyError("first")
        finally:
            throw(OSError("second"))
    except OSError as error:
        outer = ValueError("third")
        outer.add_note("for order 7")
        outer.itself = [outer]  # type: ignore[attr-defined]
        raise outer from error


def many(count: int) -> Callable[[], None]:
    return lambda: throw(
        ExceptionGroup("many", [(ConnectionError, KeyError)[i % 2](f"item {i}") for i in range(count)])
    )


TABLE: dict[str, tuple[Callable[[], object], list[Any]]] = {
    "arguments that differ from args": (lambda: throw(TwoArguments("no", 7)), [lambda e: (e.code, e.args, type(e))]),
    "__new__": (lambda: throw(OddNew(status=402)), [lambda e: (e.status, type(e))]),
    "__slots__": (lambda: throw(Slotted()), [lambda e: (e.code, e.hint)]),
    "no subclasses": (lambda: throw(Sealed(), code=7), [lambda e: (type(e), e.code)]),
    "dataclass": (lambda: throw(Unhashable(7)), [lambda e: e == Unhashable(7)]),
    "frozen dataclass": (lambda: throw(Frozen(7)), [lambda e: e == Frozen(7)]),
    "__len__ and __getattr__": (lambda: throw(Evasive(), body={"code": 7}), [lambda e: (e.code, bool(e))]),
    "StopIteration": (lambda: next(iter(())), [type]),
    "TimeoutError": (
        lambda: asyncio.run(asyncio.wait_for(asyncio.Event().wait(), 0.001)),
        [lambda e: type(e.__cause__)],
    ),
    "UnicodeDecodeError": (lambda: b"a\xff".decode(), [lambda e: (e.object, e.start, e.end, e.reason, type(e))]),
    "OSError": (lambda: open("/no/such"), [lambda e: (e.errno, e.filename, e.strerror, type(e))]),  # noqa: SIM115
    "JSONDecodeError": (lambda: json.loads("[1,"), [lambda e: (e.pos, e.doc, e.lineno, e.msg, type(e))]),
    "SyntaxError": (lambda: compile("a b", "rule", "eval"), [lambda e: (e.lineno, e.offset, e.text, type(e))]),
    "AttributeError": (lambda: Account().balanse, [lambda e: (e.name, isinstance(e.obj, Account))]),  # type: ignore[attr-defined]
    "CalledProcessError": (
        lambda: throw(subprocess.CalledProcessError(3, ["git"], b"out", b"err")),
        [lambda e: (e.returncode, e.cmd, e.stdout, e.stderr)],
    ),
    "TaskGroup": (
        in_a_group,
        [starred, type, lambda e: (e.message, e.exceptions[0].errno, e.exceptions[1].exceptions[0].code)],
    ),
    "a group's subclass": (lambda: throw(Failures([KeyError(1)], 7)), [starred, lambda e: (e.batch, type(e))]),
    "a group of 20": (many(20), [starred, lambda e: [each.args for each in e.exceptions]]),
    "a group of 200": (
        many(200),
        [starred, lambda e: [*map(type, e.exceptions[:2])], (lambda e: str(e.exceptions[-1]), LOST)],
    ),
    "a group of 5,000": (many(5_000), [starred, (lambda e: e.exceptions[-1].args[0], LOST)]),
    "chains and notes": (
        chained,
        [
            lambda e: (e.__notes__, repr(e.__cause__), repr(e.__cause__.__context__), e.__suppress_context__),
            lambda e: (e.__context__ is e.__cause__, e.itself[0] is e, e.__cause__.__suppress_context__),
        ],
    ),
    "an error as an argument": (
        lambda: throw(OSError(TwoArguments("no", 7))),
        [lambda e: (type(e.args[0]), e.args[0].code)],
    ),
    "an object": (
        lambda: throw(ValueError(), account=Account(), at=Point(1), wanted=int),
        [
            lambda e: (isinstance(e.account, Account), bool(e.account), e.account.balance, e.at.x, e.wanted is int),
            (lambda e: e.account.plan, LOST),
            (lambda e: e.account.has_pin, LOST),
            (lambda e: e.account == 1, LOST),
        ],
    ),
    "a large value": (
        lambda: throw(ValueError(), detail={str(i): i for i in range(300)}),
        [lambda e: isinstance(e.detail, dict), (lambda e: e.detail.get("7"), LOST)],
    ),
    "300 fields": (lambda: throw(ValueError(), **{f"f{i}": i for i in range(300)}), [(lambda e: e.f299 + 1, LOST)]),
    "headers in a dict": (
        lambda: throw(ValueError(), headers={"Retry-After": "7", "X-Tenant": "a"}),
        [
            lambda e: (e.headers["Retry-After"], e.headers.get("retry-after"), list(e.headers)),
            (lambda e: e.headers.get("X-Tenant") == "a", LOST),
        ],
    ),
    "a request in a dict": (
        lambda: throw(ValueError(TwoArguments("no", 7)), sent={"method": "GET", "headers": {}, "tries": 2}),
        [lambda e: e.sent["method"], (lambda e: e.sent.get("tries") == 2, LOST)],
    ),
}


@pytest.mark.parametrize("name", TABLE)
def test_a_copy_answers_as_the_original(client: taskd.Client, worker: taskd.Worker, app: str, name: str) -> None:
    check_reads(client, worker, app, *TABLE[name])


def test_what_the_flow_does_to_an_error_is_not_stored(client: taskd.Client, worker: taskd.Worker, app: str) -> None:
    def read(error: Exception) -> list[str]:
        error.add_note("seen")
        return error.__notes__

    assert executions(client, worker, app, lambda: int("x"), read) == [["seen"]] * 2


def test_a_flow_can_pass_on_the_parts_of_a_copy() -> None:
    def flow(ctx: taskd.Context) -> Any:
        try:
            ctx.step("work", lambda _: throw(ValueError(), parts=[Account(), "x" * 5_000, iter(()), 7]))
        except ValueError as error:
            ctx.sleep("rest", 3_600)
            return vars(error)["parts"]

    *lost, number = run_processor(flow)
    assert number == 7 and all("has not arrived" in repr(each) for each in lost)


def test_an_async_flow_catches_the_members_of_a_group() -> None:
    did = []

    async def flow(ctx: taskd.AsyncContext) -> None:
        try:
            await ctx.step("work", lambda _: asyncio.to_thread(in_a_group))
        except* ConnectionError:
            await ctx.step("invoice", lambda _: did.append("invoice"))
        except* TwoArguments:
            await ctx.sleep("rest", 3_600)

    run_processor(flow)
    assert did == ["invoice"]


def test_a_branch_catches_a_frozen_error() -> None:
    async def flow(ctx: taskd.AsyncContext) -> object:
        [error] = await asyncio.gather(ctx.step("work", lambda _: throw(Frozen(7))), return_exceptions=True)
        await ctx.sleep("rest", 3_600)
        return repr(error)

    assert run_processor(flow) == "Frozen(code=7)"


def test_a_class_of_the_flow_is_caught_in_each_execution(client: taskd.Client, worker: taskd.Worker, app: str) -> None:
    @worker.processor
    def flow(ctx: taskd.Context) -> int:
        class Local(Exception):
            pass

        for turn in range(3):
            with contextlib.suppress(Local):
                ctx.step(f"work {turn}", lambda _: throw(Local(turn)))  # noqa: B023
            ctx.sleep(f"rest {turn}", 0.01)
        return turn

    with worker:
        assert client.result(client.submit(app, "flow", attempts_max=1)) == 2


def test_a_worker_keeps_the_class_that_a_step_has_made(client: taskd.Client, worker: taskd.Worker, app: str) -> None:
    @worker.processor
    def flow(ctx: taskd.Context) -> bool:
        gc.collect()
        try:
            ctx.step("work", lambda _: throw(type("Made", (Exception,), {"is_final": True})()), retry=taskd.Retry(1))
        except taskd.StepFailed as error:
            cause: Any = error.cause
        ctx.sleep("rest", 0.01)
        return bool(cause.is_final)

    with worker:
        assert client.result(client.submit(app, "flow", attempts_max=1))


def test_classes_of_one_factory_differ_by_their_names(client: taskd.Client, worker: taskd.Worker, app: str) -> None:
    def make(name: str) -> type[Exception]:
        class Made(Exception):
            pass

        Made.__name__ = name
        return Made

    gone, busy = make("Gone"), make("Busy")
    check_reads(client, worker, app, lambda: throw(gone()), [lambda e: (isinstance(e, gone), isinstance(e, busy))])


def lazy_class() -> Any:
    return functools.cache(lambda: type("LazyDeclined", (Exception,), {}))


def flow_with(declined: Any, has_other_branch: bool) -> Callable[[taskd.Context], str]:
    def flow(ctx: taskd.Context) -> str:
        try:
            ctx.step("charge", lambda _: throw(declined()()))
        except declined():
            ctx.step("invoice", str)
        except Exception if has_other_branch else ():  # noqa: B030
            ctx.step("ship", str)
        ctx.wait_for("paid")
        return "done"

    return flow


@pytest.mark.parametrize("has_other_branch", [True, False])
def test_the_kit_forgets_a_class_that_a_step_has_made(has_other_branch: bool) -> None:
    with pytest.raises(AssertionError, match=r"LazyDeclined"):
        run_processor(flow_with(lazy_class(), has_other_branch), signals=[Signal("paid")])


@pytest.mark.parametrize("has_other_branch", [True, False])
def test_a_worker_without_the_class_holds_the_run(
    client: taskd.Client, worker: taskd.Worker, app: str, has_other_branch: bool
) -> None:
    declined = lazy_class()
    flow = worker.processor(flow_with(declined, has_other_branch))
    with worker:
        run_id = client.submit(app, "flow", attempts_max=1)
        until(lambda: "signal" in (client.get(run_id).waits_for or ""))
        declined().__qualname__ = "Gone"  # A new worker would not have made it yet.
        declined.cache_clear()
        client.signal(run_id, "paid")
        until(lambda: "invoice" in (client.get(run_id).waits_for or "") or client.get(run_id).has_ended)
        assert "class test_caught_errors.LazyDeclined this worker lacks" in (client.get(run_id).waits_for or "")
        declined().__qualname__ = "Gone"
        declined.cache_clear()
        [unfit] = check_open_runs(client, [flow]).unfit
    assert (unfit.missing, unfit.lacked_class) == ("invoice", "test_caught_errors.LazyDeclined")


def test_a_stored_group_is_not_retried(client: taskd.Client, worker: taskd.Worker, app: str) -> None:
    @worker.processor
    def flow(ctx: taskd.Context) -> None:
        try:
            ctx.step("work", lambda _: in_a_group())
        except* ConnectionError:
            ctx.sleep("rest", 0.01)

    with worker, pytest.raises(taskd.RunFailed, match="'work' is stored") as raised:
        client.result(client.submit(app, "flow", attempts_max=2, delays=[0.001]))
    assert raised.value.run.attempt == 1


@pytest.mark.parametrize("place", ["flow", "step", "step with retries"])
@pytest.mark.parametrize("length", [1, 5_000])
def test_a_run_shows_the_error_that_a_cleanup_has_hidden(
    client: taskd.Client, worker: taskd.Worker, app: str, place: str, length: int
) -> None:
    def work(_: object) -> None:
        try:
            throw(KeyError("declined".upper()))
        finally:
            throw(OSError("unlock".upper() + "!" * length))

    @worker.processor
    def flow(ctx: taskd.Context) -> None:
        work(0) if place == "flow" else ctx.step("work", work, retry=taskd.Retry(1) if "retries" in place else None)

    with worker, pytest.raises(taskd.RunFailed) as raised:
        client.result(client.submit(app, "flow", attempts_max=1))
    assert "KeyError: 'DECLINED'" in str(raised.value) and "OSError: UNLOCK" in str(raised.value)


@pytest.mark.parametrize("in_step", [True, False])
def test_a_final_error_in_a_group_counts(client: taskd.Client, worker: taskd.Worker, app: str, in_step: bool) -> None:
    tries = []

    def work(_: object) -> None:
        tries.append(1)
        raise ExceptionGroup("both", [taskd.RetryAfter(0), ExceptionGroup("inner", [taskd.NonRetryable("no")])])

    @worker.processor
    def flow(ctx: taskd.Context) -> None:
        ctx.step("work", work, retry=taskd.Retry(3, [0])) if in_step else work(0)

    with worker, pytest.raises(taskd.RunFailed):
        client.result(client.submit(app, "flow", attempts_max=3, delays=[0.001]))
    assert len(tries) == 1


def test_the_longest_delay_in_a_group_counts() -> None:
    group = ExceptionGroup("all", [KeyError(), taskd.RetryAfter(1), taskd.RetryAfter("60"), taskd.RetryAfter(None)])
    assert next_delay_ms(taskd.Retry(), 1, group) == 60_000


def test_each_copy_can_be_printed() -> None:
    for work, _ in TABLE.values():
        copy = error_from(to_json(error_fields(error_of(work))))
        again = error_from(to_json(error_fields(copy)))
        assert type(copy).__name__ in "".join(traceback.format_exception(again)) + repr(again)
