"""Each execution of a flow converts its arguments and its signals again, and a validator may refuse them by then."""

import asyncio
import uuid
from collections.abc import Iterator
from dataclasses import dataclass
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


def test_a_generated_default_of_a_run_by_name_is_named(
    client: taskd.Client, worker: taskd.Worker, app: str, caplog: pytest.LogCaptureFixture
) -> None:
    class Order(pydantic.BaseModel):
        id: uuid.UUID = pydantic.Field(default_factory=uuid.uuid4)

    @worker.task
    def ship(ctx: taskd.Context, order: Order) -> None:
        ctx.step("reserve", lambda _: None)

    with worker:
        for _ in range(2):
            client.result(client.submit(app, "ship", {"order": {}}), timeout=60)
    assert (
        len([each for each in caplog.messages if "the default of order.id in the arguments is generated" in each]) == 1
    )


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
