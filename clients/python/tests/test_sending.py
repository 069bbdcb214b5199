"""A model arrives as it was sent, and a run has the same arguments in its labels and in each attempt."""

import itertools
import re
import threading
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import UTC, date, datetime, timedelta, timezone
from decimal import Decimal
from typing import Annotated, Any, Generic, Literal, TypedDict, TypeVar
from uuid import UUID, uuid4
from zoneinfo import ZoneInfo

import pydantic
import pytest
from pydantic import BaseModel, Field

import taskd
from taskd._packing import json_text, pack, to_json
from taskd._payloads import Payload
from taskd._records import is_same
from taskd._values import converted
from taskd.testing import Signal, run_processor

pytestmark = pytest.mark.usefixtures("replays")

T = TypeVar("T")
NOON = datetime(2031, 1, 2, 12, tzinfo=UTC)
numbers = itertools.count()


class Change(BaseModel):
    name: str | None = None
    mail: str | None = None
    tags: list[str] = []
    notes: list[str] = Field(default_factory=list)
    mode: Literal["a", "b"] = "a"


class Order(BaseModel):
    id: UUID = Field(default_factory=uuid4)
    day: date = Field(default_factory=lambda: date(2031, 1, 2))
    change: Change = Field(default_factory=Change)
    sizes: list[int] = Field(default_factory=lambda: [1])
    note: str | None = None


class Cat(BaseModel):
    kind: Literal["cat"] = "cat"
    name: str | None = None


class Dog(BaseModel):
    kind: Literal["dog"] = "dog"
    name: str | None = None


class Home(BaseModel):
    pet: Annotated[Cat | Dog, Field(discriminator="kind")]
    rest: Any = None


class Numbered(BaseModel):
    number: int | None = None

    @pydantic.model_validator(mode="after")
    def count(self) -> Numbered:
        if self.number is None:
            vars(self)["number"] = next(numbers)
        return self


class Camel(BaseModel, serialize_by_alias=True, extra="forbid"):
    full_name: str = Field(None, alias="fullName")  # type: ignore[assignment]
    order_id: UUID = Field(default_factory=uuid4, alias="orderId")


class Login(BaseModel):
    secret: pydantic.SecretStr
    id: UUID = Field(default_factory=uuid4)
    at: datetime = Field(default_factory=lambda: NOON)
    orders: dict[str, Order] = {}


class Note(BaseModel):
    type: str = "note"
    text: str | None = None


class Board(BaseModel):
    pinned: Annotated[
        Annotated[Note, pydantic.Tag("note")] | Annotated[Cat, pydantic.Tag("cat")],
        pydantic.Discriminator(lambda it: dict(it)["type"]),
    ]
    title: str | None = None


class Changes(pydantic.RootModel[list[Change]]):
    pass


@dataclass
class Parcel:
    change: Change
    id: UUID = field(default_factory=uuid4)


class Row(TypedDict):
    order: Order


class Export(BaseModel):
    tenant: str = Field(default="public", exclude=True)
    _token: str | None = None


class Signup(BaseModel):
    password: str = Field(exclude=True)


class Guarded(BaseModel):
    _lock: Any = pydantic.PrivateAttr(default_factory=threading.Lock)


class Doubled(BaseModel):
    cents: Annotated[int, pydantic.AfterValidator(lambda it: it * 100)]


class Urgent(Change):
    reason: str = ""


class Payment(BaseModel):
    cents: int = 0


class Refund(BaseModel):
    cents: int = 0


class Decision(BaseModel):
    action: Payment | Refund


class Bill(BaseModel, extra="forbid"):
    net: Annotated[Decimal, Field(gt=0)]

    @pydantic.computed_field(alias="Total")  # type: ignore[prop-decorator]
    @property
    def total(self) -> Decimal:
        return self.net * 2


class Label(BaseModel):
    text: str

    @pydantic.model_serializer
    def written(self) -> str:
        return self.text


def step_value(value: Any, **options: Any) -> Any:
    seen = []
    run_processor(lambda ctx: seen.append(ctx.step("load", lambda _: value, **options)))
    return seen[0]


def edited(value: Any, edit: Callable[[Any], object]) -> Any:
    edit(value)
    return value


def task_for(annotation: Any, **settings: Any) -> Any:
    def work(ctx: taskd.Context, value: Any) -> None:
        pass

    work.__annotations__["value"] = annotation
    return taskd.Worker("idle").task(**settings)(work)


def stored(task: Any, arguments: Any) -> Any:
    return to_json(task._run_options(arguments, {})["arguments"])


def arriving(annotation: Any, value: Any) -> Any:
    task = task_for(annotation)
    return task.bind(task._run_options({"value": value}, {})["arguments"].copy())[1]["value"]


@pytest.mark.parametrize(
    ("annotation", "wrap", "unwrap"),
    [
        (Change, lambda it: it, lambda it: it),
        (dict[int, list[Change | None]], lambda it: {1: [None, it]}, lambda it: it[1][1]),
        (Parcel, Parcel, lambda it: it.change),
        (Row, lambda it: {"order": Order(change=it)}, lambda it: it["order"].change),
        (Order, lambda it: {"change": it}, lambda it: it.change),
        (Changes, lambda it: Changes([it]), lambda it: it.root[0]),
    ],
)
def test_unset_fields_arrive_unset(annotation: Any, wrap: Any, unwrap: Any) -> None:
    for given in list[Any]([{}, {"name": "A"}, {"mail": None, "tags": []}]):
        assert unwrap(arriving(annotation, wrap(Change(**given)))).model_dump(exclude_unset=True) == given


@pytest.mark.parametrize(
    ("annotation", "value", "fields_set"),
    [
        (Change, edited(Change(), lambda it: (it.tags.append("a"), it.notes.append("b"))), {"tags", "notes"}),
        (Order, Order(), {"id", "day"}),
        (Order, edited(Order(), lambda it: it.sizes.clear()), {"id", "day", "sizes"}),
        (Order, edited(Order(), lambda it: setattr(it.change, "mail", None)), {"id", "day", "change"}),
        (Cat | Dog, Dog(), {"kind"}),
        (Home, Home(pet=Dog()), {"pet"}),
        (Board, Board(pinned=Note()), {"pinned"}),
        (Numbered, Numbered(), {"number"}),
        (Camel, Camel(), {"order_id"}),  # type: ignore[call-arg]
    ],
)
def test_no_value_is_lost_by_that(annotation: Any, value: Any, fields_set: set[str]) -> None:
    arrived = arriving(annotation, value)
    assert (arrived, arrived.model_fields_set) == (value, fields_set)


class Account(BaseModel):
    name: str | None = None
    roles: list[str] = Field(default_factory=lambda: ["user"])
    limits: dict[str, int] = Field(default_factory=lambda: {"seats": 1})
    logins: int = Field(default_factory=int)
    motto: str = Field(default_factory=str)
    credit: Decimal = Field(default_factory=Decimal)


def test_a_field_whose_factory_is_constant_stays_unset() -> None:
    for value in (Account(name="A"), {"name": "A"}):
        assert arriving(Account, value).model_dump(exclude_unset=True) == {"name": "A"}
    changed = edited(Account(), lambda it: (it.roles.append("admin"), it.limits.clear()))
    assert arriving(Account, changed).model_dump(exclude_unset=True) == {"roles": ["user", "admin"], "limits": {}}


def test_a_factory_that_reads_anything_is_not_taken_for_constant() -> None:
    current = ["a"]

    class Scoped(BaseModel):
        by_closure: str = Field(default_factory=lambda: current[0])
        by_default: str = Field(default_factory=lambda seen=current: seen[0])
        by_global: datetime = Field(default_factory=lambda: NOON)
        by_inner_code: list[datetime] = Field(default_factory=lambda: [NOON for _ in (1,)])

    assert arriving(Scoped, Scoped()).model_fields_set == set(Scoped.model_fields)


def test_a_receiver_without_the_class_gets_all_fields() -> None:
    change = Change(name="A")
    assert arriving(dict[str, Any], change) == pack(change).value() == change.model_dump()


def test_a_declared_task_leaves_out_fields_only_for_workers_in_python() -> None:
    def update(ctx: taskd.Context, change: Change) -> None: ...

    declared, arguments = taskd.declare_task("a")(update), {"change": Change(name="A")}
    assert stored(declared, arguments) == to_json(arguments)
    assert declared.bind(declared._run_options(arguments, {})["arguments"])[1]["change"].model_fields_set == {"name"}
    taskd.Worker("a").attach(declared)(update)
    for task in (declared, taskd.declare_task("a", omit_unset=True)(update)):
        assert stored(task, arguments) == {"change": {"name": "A"}}
    assert to_json(declared._job_options({"arguments": arguments})["arguments"]) == to_json(arguments)


@pytest.mark.parametrize(
    ("annotation", "value", "generated"),
    [
        (Order, {"note": "a"}, lambda it: it.id),
        (list[Row], [{"order": {}}], lambda it: it[0]["order"].id),
        (Parcel, {"change": {}}, lambda it: it.id),
        (Numbered, {}, lambda it: it.number),
        (Login, {"secret": "a", "orders": {"b": {}}}, lambda it: (it.id, it.orders["b"].id)),
        (Camel, {"fullName": "A"}, lambda it: it.order_id),
    ],
)
def test_a_generated_default_is_stored(annotation: Any, value: Any, generated: Any) -> None:
    task, before = task_for(annotation, key=lambda value: str(generated(value))), to_json(value)
    run = task._run_options({"value": value}, {})
    assert [str(generated(task.bind(run["arguments"].copy())[1]["value"])) for _ in range(2)] == [run["key"]] * 2
    assert value == before


def test_constant_defaults_and_the_arguments_of_a_job_are_not_completed() -> None:
    assert stored(task_for(Order), {"value": {}})["value"].keys() == {"id", "day"}
    job = task_for(Parcel)._job_options({"arguments": {"value": {"change": {}}}})
    assert job["arguments"] == Payload({"value": {"change": {}}})


LOSSES = [
    (list[Export], [Export(), Export(tenant="b")], "[1].tenant is excluded"),
    (Export, edited(Export(), lambda it: setattr(it, "_token", "a")), "._token is private"),
    (Doubled, Doubled(cents=1), ".cents will arrive with another value"),
    (Login, Login(secret=pydantic.SecretStr("a")), ".secret is a secret"),
    (Signup, Signup(password="a"), ".password is excluded"),
    (Order, Order(change=Urgent(reason="a")), ".change is sent as Urgent, but will arrive as Change"),
    (Decision, Decision(action=Refund()), ".action is sent as Refund, but will arrive as Payment"),
]


@pytest.mark.parametrize(
    ("annotation", "value", "text"),
    [
        *LOSSES,
        (Home, Home(pet=Cat(), rest=Change()), ".rest is sent as Change, but will arrive as dict"),
    ],
)
def test_an_input_that_its_round_trip_changes_is_refused(
    client: taskd.Client, app: str, annotation: Any, value: Any, text: str
) -> None:
    task = task_for(annotation, signals={"go": annotation})
    for send in (
        lambda: stored(task, {"value": value}),
        lambda: task._carried_signal("go", value),
        lambda: client.submit(app, "work", value),
        lambda: client.put_job(app, "job", "work", arguments=value),
        lambda: client.signal("0:1", "go", value),
    ):
        with pytest.raises(taskd.InvalidRequest, match=re.escape(text)):
            send()
    assert not [each for each in client.search(states=["READY"]) if each.app == app]


@pytest.mark.parametrize(("annotation", "value", "text"), LOSSES)
def test_in_a_result_only_the_lost_field_raises(annotation: Any, value: Any, text: str) -> None:
    name = text.partition(" ")[0].rpartition(".")[2]
    got = step_value(value, returns=annotation)
    model = got[-1] if isinstance(value, list) else got
    assert type(model).__name__ in repr(model)
    with pytest.raises(taskd.InvalidRequest, match=f"the field '{name}' of .* has not arrived"):
        str(getattr(model, name))


@pytest.mark.parametrize("annotation", [Any, dict[str, str]])
@pytest.mark.parametrize(
    ("value", "name"), [(Login(secret=pydantic.SecretStr("a")), "secret"), (Export(tenant="b"), "tenant")]
)
def test_without_the_class_a_hidden_field_raises_too(annotation: Any, value: Any, name: str) -> None:
    got = step_value(value, returns=annotation)
    with pytest.raises(taskd.InvalidRequest, match=f"{name}'] has not arrived"):
        str(got.get(name))


def test_a_result_that_its_own_model_refuses_does_not_fail_its_step() -> None:
    assert step_value(Bill.model_construct(net=Decimal(-1)), returns=Bill).total == -2
    with pytest.raises(taskd.InvalidRequest, match="greater than 0"):
        converted(pack(Bill.model_construct(net=Decimal(-1)), purpose="result"), Bill)
    label = step_value(Label(text="a"), returns=Label)
    with pytest.raises(taskd.InvalidRequest, match="doesn't fit the annotation Label"):
        str(label.text)


def cents_to_euros(value: Any, info: pydantic.ValidationInfo) -> Any:
    return Decimal(value) / 100 if info.mode == "json" else value


class Charge(BaseModel):
    price: Annotated[
        Decimal,
        pydantic.BeforeValidator(cents_to_euros),
        pydantic.PlainSerializer(lambda it: int(it * 100), when_used="json"),
    ]


class Fee(BaseModel):
    """Its validator reverses its serializer in each mode."""

    price: Annotated[
        Decimal,
        pydantic.BeforeValidator(lambda it: it if isinstance(it, Decimal) else Decimal(it) / 100),
        pydantic.PlainSerializer(lambda it: int(it * 100), when_used="json"),
    ]


class Scan(BaseModel):
    data: bytes
    day: Annotated[date, pydantic.PlainSerializer(lambda it: f"{it}T00:00:00", when_used="json")]


class Payer(BaseModel):
    id: str = Field(alias="customer")
    event_id: str = Field(alias="id")


class OneWay(BaseModel):
    shown: str | None = Field(None, serialization_alias="Shown")
    nested: int = Field(0, validation_alias=pydantic.AliasPath("a", 0))


class Strict(BaseModel, strict=True):
    count: int
    id: UUID
    pair: tuple[int, date] | None = None


class Loose(BaseModel):
    at: datetime | None = None
    extra: dict[Any, Any] = {}
    either: date | str | Decimal = ""
    ratio: float = 0
    cats: frozenset[UUID] = frozenset()


class Encoded(BaseModel, ser_json_bytes="base64", val_json_bytes="base64"):
    data: bytes


class Box(BaseModel, Generic[T]):  # noqa: UP046
    item: T


@pydantic.dataclasses.dataclass
class Checked:
    price: Decimal = Field(alias="Price")


REPEATED_HOUR = datetime(2031, 10, 26, 2, 30, fold=1, tzinfo=ZoneInfo("Europe/Paris"))


@pytest.mark.parametrize(
    ("value", "json"),
    [
        (Charge(price=Decimal("12.5")), {"price": 1250}),
        (Scan(data=b"\xff", day=NOON.date()), {"data": {"base64": "/w=="}, "day": "2031-01-02T00:00:00"}),
        (Payer.model_validate({"customer": "c", "id": "e"}), {"customer": "c", "id": "e"}),
        (OneWay.model_validate({"shown": "a", "a": [1]}), {"shown": "a", "nested": 1}),
        (Strict(count=1, id=UUID(int=1), pair=(1, NOON.date())), None),
        (Loose(at=REPEATED_HOUR, extra={1: (Decimal(1), {b"a"})}), None),
        (Loose(either="2031-01-02", ratio=float("inf"), cats=frozenset(map(lambda it: UUID(int=it), range(9)))), None),
        (Loose(either=Decimal(1)), None),
        (Encoded(data=b"\xff"), {"data": "_w=="}),
        (Bill(net=Decimal(2)), {"net": "2", "Total": "4"}),
        (Box[Bill](item=Bill(net=Decimal(2))), {"item": {"net": "2", "Total": "4"}}),
        (Box[Decimal](item=Decimal(1)), {"item": "1"}),
        (Checked(Price=Decimal(1)), {"Price": "1"}),
    ],
)
def test_pydantic_dumps_and_validates_a_model(value: Any, json: Any) -> None:
    arrived = arriving(type(value), value)
    assert is_same(value, arrived) and json in (None, to_json(value))
    assert getattr(arrived, "model_fields_set", None) == getattr(value, "model_fields_set", None)


def test_json_without_types_is_read_as_release_0_5_wrote_it() -> None:
    def read(annotation: Any, json: Any) -> Any:
        return task_for(annotation).bind({"value": json})[1]["value"]

    assert read(Charge, {"price": "12.5"}).price == Decimal("12.5")
    assert read(Camel, {"full_name": "A"}).full_name == "A"
    assert read(Loose, {"either": "2031-01-02"}).either == "2031-01-02"
    assert read(Scan, {"data": {"base64": "/w=="}, "day": "2031-01-02"}).data == b"\xff"
    assert read(Strict, {"count": 1, "id": str(UUID(int=1)), "pair": [1, "2031-01-02"]}).pair == (1, NOON.date())
    with pytest.raises(taskd.InvalidRequest, match="count is '1'"):
        read(Strict, {"count": "1", "id": str(UUID(int=1))})


def test_values_that_arrive_well_are_not_refused() -> None:
    for value in (Export(), Export(tenant="public"), 2**63, NOON.astimezone(ZoneInfo("UTC")), Decimal("1.0")):
        assert arriving(type(value), value) == value
    assert isinstance(arriving(Guarded, Guarded()), Guarded)


def test_a_task_sends_z_and_an_object_as_schemas_in_node_expect() -> None:
    @taskd.declare_task("a")
    def remind(ctx: taskd.Context, at: set[datetime] | None = None) -> None: ...

    east = NOON.astimezone(timezone(timedelta(hours=1))) + timedelta(days=1)
    assert stored(remind, {"at": {NOON, east}}) == {"at": ["2031-01-02T12:00:00Z", "2031-01-03T13:00:00+01:00"]}
    assert stored(task_for(Login), {"value": {"secret": "a"}})["value"]["at"] == "2031-01-02T12:00:00Z"
    assert stored(remind, None) == remind._job_options({})["arguments"].json == {}
    assert stored(taskd.declare_task("a", name="b")(lambda ctx: None), None) is None


def test_a_flow_gets_models_as_they_were_sent(worker: taskd.Worker, client: taskd.Client) -> None:
    ids: list[UUID] = []

    @worker.task
    def child(ctx: taskd.Context, change: Change) -> list[str]:
        return list(change.model_fields_set)

    @worker.task(idempotency_key="one", signals={"edit": Change})
    def flow(ctx: taskd.Context, change: Change) -> list[Any]:
        ids.append(ctx.step("order", lambda _: {}, returns=Order).id)
        models = [change, ctx.step("load", lambda _: Change(mail=None), returns=Change), ctx.wait_for("edit")]
        ctx.sleep("pause", 0.001)
        return [*(list(each.model_fields_set) for each in models), ctx.call("child", child, {"change": change})]

    with worker:
        run_id = flow.signal({"change": Change(name="A")}, "edit", Change(tags=[])).id
        assert flow.result(run_id, timeout=60) == [["name"], ["mail"], ["tags"], ["name"]]
    assert len(set(ids)) == 1
    signals = [Signal("edit", Change(tags=[]))]
    in_test = run_processor(flow, {"change": Change(name="A")}, signals=signals, children={"child": child})
    assert in_test == [["name"], ["mail"], ["tags"], ["name"]]


def test_a_model_for_any_reader_has_all_fields_and_keeps_the_unset_ones(
    worker: taskd.Worker, client: taskd.Client, app: str
) -> None:
    @worker.processor
    def flow(ctx: taskd.Context, change: Change) -> Change:
        ctx.set_status([change, Export(tenant="a")])
        return change

    with worker:
        run_id = client.submit(app, "flow", Change(name="A"))
        assert flow.result(run_id, timeout=60).model_fields_set == {"name"}
    assert [client.result(run_id), {}] == client.get(run_id).status == [Change(name="A").model_dump(), {}]


class Basket(BaseModel):
    charges: list[Charge]


@pytest.mark.parametrize("purpose", ["input", "result"])
@pytest.mark.parametrize(
    ("model", "needs_types"),
    [
        (Charge(price=Decimal("12.5")), True),
        (Basket(charges=[Charge(price=Decimal("12.5"))]), True),
        (Basket(charges=[]), False),
        (Fee(price=Decimal("12.5")), False),
        (Scan(data=b"\xff", day=NOON.date()), False),
        (Strict(count=1, id=UUID(int=1)), False),
        (Loose(at=NOON.astimezone(ZoneInfo("Europe/Paris")), extra={1: Decimal(1)}, ratio=float("nan")), False),
    ],
    ids=repr,
)
def test_only_a_model_that_its_json_would_misstate_needs_types(model: Any, needs_types: bool, purpose: Any) -> None:
    assert ('"needsTypes":true' in json_text(pack(model, purpose=purpose).types)) is needs_types
