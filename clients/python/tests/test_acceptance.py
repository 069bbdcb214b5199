"""Each execution of a flow converts its arguments and its signals again, and a validator may refuse them by then."""

import asyncio
import time
import uuid
from collections.abc import Iterator
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from enum import Enum
from typing import Annotated, Any

import pydantic
import pytest

import taskd
from taskd._payloads import Payload
from taskd._unvalidated import changed_place, unvalidated
from taskd._values import converted
from taskd.testing import Signal, run_processor

AT = datetime(2030, 1, 1, tzinfo=UTC)
expired: list[bool] = []


@pytest.fixture(autouse=True)
def _fresh() -> Iterator[None]:
    yield
    expired.clear()


def in_time(value: Any) -> Any:
    if expired:
        raise ValueError("too late")
    return value


def expire(_: object = None) -> None:
    expired.append(True)


class Channel(Enum):
    MAIL = "mail"


class Slot(pydantic.BaseModel):
    at: Annotated[datetime, pydantic.AfterValidator(in_time)]
    channel: Channel = Channel.MAIL


class Reminder(pydantic.BaseModel):
    slots: list[Slot] = pydantic.Field(alias="Slots")
    spare: Slot | None = None
    _check = pydantic.model_validator(mode="after")(in_time)


@dataclass(frozen=True)
class Checked:
    at: datetime

    def __post_init__(self) -> None:
        in_time(self.at)


SLOT = {"at": "2030-01-01T00:00:00Z"}


@pytest.mark.parametrize("register", ["task", "processor"])
@pytest.mark.parametrize(
    "kind, sent",
    [
        (Reminder, {"Slots": [SLOT], "spare": SLOT}),
        (Checked, SLOT),
        (dict[str, Slot], {"first": SLOT}),
        (Annotated[datetime, pydantic.AfterValidator(in_time)], SLOT["at"]),
    ],
)
def test_a_flow_goes_on_with_the_same_value(register: str, kind: Any, sent: Any) -> None:
    seen = []

    def flow(ctx: taskd.Context, value: Any) -> None:
        seen.append(value)
        ctx.step("expire", expire)
        ctx.sleep("wait", 60)

    flow.__annotations__["value"] = kind
    run_processor(getattr(taskd.Worker("a"), register)(flow), {"value": sent})
    first, second = seen
    assert second == first and type(second) is type(first)


def test_the_time_types_of_pydantic_are_converted() -> None:
    past = datetime.now(UTC) - timedelta(days=1)
    assert unvalidated(lambda: converted(Payload(past.isoformat()), pydantic.FutureDatetime)) == past


def test_a_flow_whose_validator_has_changed_the_value_says_why_it_fails() -> None:
    class Shouted(Slot):
        text: Annotated[str, pydantic.AfterValidator(str.upper)]

    def flow(ctx: taskd.Context, value: Shouted) -> None:
        ctx.step("expire", expire)
        ctx.sleep("wait", 60)

    with pytest.raises(taskd.InvalidRequest, match=r"too late\. This flow has begun.*Remove the rule"):
        run_processor(taskd.Worker("a").task(flow), {"value": SLOT | {"text": "a"}})


def test_an_attribute_that_post_init_adds_is_a_change() -> None:
    @dataclass
    class Derived:
        n: int

        def __post_init__(self) -> None:
            self.double = 2 * self.n

    assert changed_place(Derived(1), unvalidated(lambda: converted(Payload({"n": 1}), Derived))) is not None


def test_a_signal_that_was_accepted_stays_so() -> None:
    async def flow(ctx: taskd.AsyncContext) -> Any:
        async def receive() -> Any:
            slot = await ctx.wait_for("slot")
            expire()
            return slot.at == AT

        return (await asyncio.gather(receive(), ctx.sleep("wait", 60)))[0]

    assert run_processor(taskd.Worker("a").task(flow, signals={"slot": Slot}), signals=[Signal("slot", SLOT, after=1)])


@dataclass
class Line:
    id: uuid.UUID = field(default_factory=uuid.uuid4)


class Order(pydantic.BaseModel):
    id: uuid.UUID = pydantic.Field(default_factory=uuid.uuid4)
    at: datetime = pydantic.Field(default_factory=lambda: datetime.now(UTC))
    ns: int = pydantic.Field(default_factory=time.time_ns)
    notes: list[str] = pydantic.Field(default_factory=list)
    lines: list[Line]


def test_a_run_of_a_job_or_by_name_keeps_its_generated_defaults(
    client: taskd.Client, worker: taskd.Worker, app: str, caplog: pytest.LogCaptureFixture
) -> None:
    seen: dict[str, list[str]] = {}

    def note(ctx: taskd.Context, order: Order) -> None:
        seen.setdefault(ctx.run_id, []).append(f"{order.model_dump_json()} {order.model_fields_set}")
        order.notes.append("changed")

    @worker.task(attempts_max=2, delays=[0.01])
    def flow(ctx: taskd.Context, order: Order) -> None:
        note(ctx, order)
        ctx.step("reserve", lambda _: None)
        assert ctx.attempt == 2

    @worker.task(attempts_max=2, delays=[0.01])
    def plain(ctx: taskd.Context, order: Order) -> None:
        note(ctx, order)
        assert ctx.attempt == 2

    @worker.task(attempts_max=2, delays=[0.01], batch=taskd.Batch(size=2, wait=0.01))
    def batch(contexts: list[taskd.Context], orders: list[Order]) -> list[Exception | None]:
        for ctx, order in zip(contexts, orders, strict=True):
            note(ctx, order)
        return [None if ctx.attempt == 2 else RuntimeError("again") for ctx in contexts]

    order: dict[str, Any] = {"lines": [{}]}
    client.put_job(app, "job", "flow", arguments={"order": order})
    with worker:
        run_ids = [client.submit(app, name, {"order": order}) for name in ("flow", "plain")]
        run_ids += [client.submit(app, "batch", order), client.run_job(app, "job")]
        for run_id in run_ids:
            client.result(run_id, timeout=60)
    assert [second for _, second in seen.values()] == [first for first, _ in seen.values()]
    assert len({first for first, _ in seen.values()}) == len(run_ids)
    assert not [each for each in caplog.messages if "is generated" in each]


@pytest.mark.parametrize("lines", [1, 2_000])
def test_keys_and_attempts_have_the_same_defaults_at_any_size(
    client: taskd.Client, worker: taskd.Worker, app: str, lines: int
) -> None:
    seen: dict[str, set[str | None]] = {}

    def text_of(order: Order) -> str:
        return f"{order.id} {order.lines[-1].id}"

    def note(ctx: taskd.Context | taskd.AsyncContext, order: Order) -> None:
        seen.setdefault(ctx.run_id, {ctx.raw.get("key")} - {None}).add(text_of(order))
        assert ctx.attempt == 2

    @worker.task(attempts_max=2, delays=[0.01], key=text_of)
    def keyed(ctx: taskd.Context, order: Order) -> None:
        note(ctx, order)

    @worker.task(attempts_max=2, delays=[0.01])
    async def awaiting(ctx: taskd.AsyncContext, order: Order) -> None:
        note(ctx, order)

    @worker.task(attempts_max=2, delays=[0.01], batch=taskd.Batch(size=2, wait=0.01))
    async def batch(contexts: list[taskd.AsyncContext], orders: list[Order]) -> list[None]:
        for ctx, order in zip(contexts, orders, strict=True):
            note(ctx, order)
        return [None] * len(orders)

    order: dict[str, Any] = {"lines": [{}] * lines}
    with worker:
        run_ids = [client.submit(app, name, {"order": order}) for name in ("keyed", "awaiting")]
        for run_id in [*run_ids, client.submit(app, "batch", order)]:
            client.result(run_id, timeout=60)
    assert [len(each) for each in seen.values()] == [1, 1, 1]


def test_a_child_by_name_keeps_its_generated_defaults_in_a_test() -> None:
    worker, seen = taskd.Worker("a"), []

    @worker.task
    def child(ctx: taskd.Context, order: Order) -> None:
        seen.append(order)
        ctx.sleep("wait", 60)

    @worker.task
    def caller(ctx: taskd.Context) -> None:
        ctx.call("call", "child", {"order": {"lines": [{}]}})

    run_processor(caller, children={"child": child})
    first, second = seen
    assert second == first


@dataclass
class Opaque:
    id: Any = field(default_factory=object)


def test_a_generated_default_that_no_run_can_keep_is_named(
    client: taskd.Client, worker: taskd.Worker, app: str, caplog: pytest.LogCaptureFixture
) -> None:
    @worker.task
    def ship(ctx: taskd.Context, lines: list[Opaque]) -> None:
        ctx.step("reserve", lambda _: None)

    with worker:
        for _ in range(2):
            client.result(client.submit(app, "ship", {"lines": [{}]}), timeout=60)
    assert len([each for each in caplog.messages if ".id in the arguments is generated" in each]) == 1


def test_a_server_keeps_what_was_accepted(client: taskd.Client, worker: taskd.Worker) -> None:
    @worker.task(signals={"slot": Slot}, attempts_max=2, delays=[0.01])
    def remind(ctx: taskd.Context, slot: Slot) -> bool:
        sent = ctx.wait_for("slot")
        if ctx.attempt == 1:
            expire()
            raise RuntimeError("the first attempt fails")
        return bool(slot.at == sent.at == AT)

    run_id = remind.submit(Slot(at=AT))
    client.signal(run_id, "slot", SLOT)
    with worker:
        assert remind.result(run_id, timeout=60)


def test_generated_defaults_leave_a_submit_a_repeat_of_a_cancelled_run(
    client: taskd.Client, worker: taskd.Worker
) -> None:
    @worker.task(idempotency_key="k")
    def ship(_: taskd.Context, order: Order) -> None: ...

    first = client.submit(ship, {"order": {"lines": [{}]}})
    client.cancel(first)
    assert client.submit(ship, {"order": {"lines": [{}]}}) == first
    with pytest.raises(taskd.Conflict, match=f"cancelled run {first} "):
        client.submit(ship, {"order": {"lines": []}})
    client.cancel(first, free_key=True)
    assert client.submit(ship, {"order": {"lines": []}}) != first
