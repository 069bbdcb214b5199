"""A value arrives as it was sent, or is refused with its path, or raises when its lost part is used."""

import enum
import re
import threading
from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Mapping, Sequence
from dataclasses import InitVar, dataclass
from datetime import date, datetime, time, timedelta, timezone, tzinfo
from decimal import Decimal
from ipaddress import IPv4Address
from pathlib import Path, PureWindowsPath
from typing import Annotated, Any, NamedTuple, TypedDict
from uuid import UUID
from zoneinfo import ZoneInfo

import pydantic
import pytest
from conftest import Taskd, until

import taskd
from taskd._packing import pack
from taskd._payloads import Payload
from taskd._values import converted
from taskd.testing import run_processor

pytestmark = pytest.mark.usefixtures("replays")

PRICE, ID, PARIS = Decimal("20"), UUID(int=5), ZoneInfo("Europe/Paris")


@dataclass(frozen=True)
class Line:
    price: Decimal
    note: Any = None


@dataclass(frozen=True)
class Gift(Line):
    wrapped: bool = True


@dataclass
class Taxed:
    price: Decimal
    notes: list[str]

    def __post_init__(self) -> None:
        self.price *= 2
        self.notes.append("taxed")


@dataclass
class Scaled:
    cents: int
    factor: InitVar[int]

    def __post_init__(self, factor: int) -> None:
        self.cents *= factor


@dataclass
class Cart:
    id: int

    def __post_init__(self) -> None:
        self.label, self.lock, self.items = f"cart {self.id}", threading.Lock(), list[str]()

    def filled(self) -> Cart:
        self.items.append("book")
        return self


class Size(enum.Enum):
    SMALL = 1


class Color(str, enum.Enum):  # noqa: UP042
    RED = "r"


class Point(NamedTuple):
    x: Decimal


class Row(TypedDict):
    id: str
    rest: Any


class Stock(pydantic.BaseModel):
    counts: dict[int, int]


class Summer(tzinfo):
    def utcoffset(self, at: datetime | None) -> timedelta | None:
        return None if at is None else timedelta(hours=2)

    dst = tzname = lambda *_: None


def task_for(annotation: Any, worker: taskd.Worker | None = None) -> Any:
    def work(ctx: taskd.Context, value: Any) -> None:
        pass

    work.__annotations__["value"] = annotation
    return (worker or taskd.Worker("idle")).task(work)


def arriving(annotation: Any, value: Any) -> Any:
    task = task_for(annotation)
    return task.bind(task._run_options({"value": value}, {})["arguments"].copy())[1]["value"]


def step_value(value: Any, **options: Any) -> Any:
    seen = []
    run_processor(lambda ctx: seen.append(ctx.step("load", lambda _: value, **options)))
    return seen[0]


@pytest.mark.parametrize(
    "value",
    [
        datetime(2031, 10, 26, 2, 30, fold=1, tzinfo=PARIS),
        datetime(2031, 3, 30, 2, 30, tzinfo=PARIS),
        datetime(1, 1, 1, tzinfo=timezone(timedelta(seconds=-3601))),
        time(3, tzinfo=PARIS),
        [timedelta.max, timedelta.min, -timedelta(microseconds=1)],
        [Decimal("sNaN"), Decimal("-0E-7"), float("nan"), float("-inf"), -0.0, 1.0, 2**53, -(10**40)],
        {1: "a", "1": "b"},
        {None: 1, True: 2, 0.5: 3, "": 4, 2**64: 5, float("inf"): 6},
        {(1, ID): {frozenset([b"a"])}},
        {"base64": "AA==", "*": ("Decimal",), "0,1": bytearray()},
        [deque([1], 2), OrderedDict(b=1, a=2), Counter([1, 1]), defaultdict(list, {ID: [1]})],
        [Path("a/b"), PureWindowsPath("c:/a")],
    ],
    ids=lambda each: repr(each)[:40],
)
def test_a_common_type_needs_no_annotation(value: Any) -> None:
    assert repr(arriving(Any, value)) == repr(step_value(value)) == repr(value)


@pytest.mark.parametrize(
    ("annotation", "value"),
    [
        (datetime, datetime(2031, 10, 26, 2, 30, fold=1, tzinfo=PARIS)),
        (pydantic.AwareDatetime | None, datetime(2031, 1, 2, tzinfo=PARIS)),
        (str | Decimal, PRICE),
        (list[str] | list[Decimal], [PRICE]),
        (list[int] | tuple[int, ...], (1,)),
        (Line | Gift, Line(PRICE)),
        (Gift | Line, Line(PRICE)),
        (int | Size, Size.SMALL),
        (float, float("inf")),
        (dict, {1: PRICE}),
        (Mapping[str, Any], {"a": {ID}}),
        (dict[tuple[int, int], date], {(1, 2): date.min}),
        (dict[Size, Line], {Size.SMALL: Line(PRICE, (PRICE,))}),
        (tuple, (PRICE, [ID])),
        (set[Line], {Line(PRICE)}),
        (deque[int], deque([1], 3)),
        (Point, Point(PRICE)),
        (Taxed, Taxed(PRICE, [])),
        (Cart, Cart(1)),
        (dict[str, int], Counter("aab")),
        (Mapping[str, list[Decimal]], defaultdict(list, a=[PRICE])),
        (Annotated[int, pydantic.Field(gt=0), "a note"], 1),
        (Annotated[int | None, pydantic.Field(gt=0, union_mode="smart")], 1),
    ],
)
def test_an_annotation_loses_nothing(annotation: Any, value: Any) -> None:
    assert repr(arriving(annotation, value)) == repr(step_value(value, returns=annotation)) == repr(value)


@pytest.mark.parametrize(
    ("annotation", "value", "arrived"),
    [
        (str | None, ID, str(ID)),
        (Decimal, "20", PRICE),
        (Sequence[int], {1}, [1]),
        (dict[str, int], {1: 2}, {"1": 2}),
        (Row, {"id": ID, "rest": ID}, {"id": str(ID), "rest": ID}),
        (dict, Line(PRICE, Size.SMALL), {"price": PRICE, "note": 1}),
        (int, Size.SMALL, 1),
        (list[str], [Color.RED], ["r"]),
        (Any, Point(PRICE), (PRICE,)),
    ],
)
def test_an_annotation_converts_from_the_json(annotation: Any, value: Any, arrived: Any) -> None:
    assert repr(arriving(annotation, value)) == repr(step_value(value, returns=annotation)) == repr(arrived)


@pytest.mark.parametrize(
    ("annotation", "value", "text"),
    [
        (Line, Gift(PRICE), "['value'] is sent as Gift, but will arrive as Line"),
        (Any, {"a": [Size.SMALL]}, "value['a'][0] is an instance of Size, which needs an annotation"),
        (list[Line], [Line(PRICE, Line(PRICE))], "value[0].note is an instance of Line"),
        (Any, IPv4Address("10.0.0.1"), "value is an instance of IPv4Address"),
        (dict[str, str], {1: "a", "1": "b"}, "keys differ"),
        (datetime, datetime(2031, 1, 2, tzinfo=Summer()), "['value'] has a time zone without a name"),
        (Any, {"f": print}, "['value']['f'] can't be sent"),
        (Any, pydantic.SecretStr("a"), "send its get_secret_value()"),
        (Cart, Cart(1).filled(), "['value'].items is no field of its dataclass"),
        (Annotated[int, pydantic.Field(gt=0)], -1, "greater than 0"),
        (Annotated[float, pydantic.Field(ge=0.5)], 0, "greater than or equal to 0.5"),
        (list[pydantic.PositiveInt | None], [None, 0], "value[1] is 0"),
        (Annotated[Decimal | None, pydantic.Field(lt=9)], PRICE, "less than 9"),
        (Annotated[list[Line], pydantic.Field(min_length=1)], [], "at least 1 item"),
        (Annotated[str, pydantic.Field(pattern="^a")], "b", "should match"),
    ],
)
def test_an_argument_that_would_not_arrive_is_refused(annotation: Any, value: Any, text: str) -> None:
    with pytest.raises(taskd.InvalidRequest, match=re.escape(text)) as raised:
        arriving(annotation, value)
    assert "its types" not in str(raised.value)


def test_each_way_to_submit_is_checked(worker: taskd.Worker, client: taskd.Client, app: str) -> None:
    @worker.processor(batch=taskd.Batch(size=2, wait=0))
    def many(contexts: list[taskd.Context], items: list[Any]) -> list[None]:
        return []

    loose = task_for(Any, worker)
    for submit in (
        lambda: loose.submit(Size.SMALL),
        lambda: loose.submit_many([{"value": Size.SMALL}]),
        lambda: client.submit(loose, Size.SMALL),
        lambda: client.put_job(app, "job", loose, arguments={"value": Size.SMALL}),
        lambda: many.submit(Size.SMALL),
        lambda: run_processor(loose, {"value": Size.SMALL}),
    ):
        with pytest.raises(taskd.TaskdError, match="annotate it as Size"):
            submit()
    assert not [each for each in client.search(states=["READY"]) if each.app == app]


@pytest.mark.parametrize(
    ("annotation", "value"),
    [
        (Any, Size.SMALL),
        (Any, {Color.RED: [Color.RED, {Size.SMALL}, re.I | re.M]}),
        (Line, Gift(PRICE, wrapped=False)),
        (list[Row | Line | None], [Gift(PRICE), Line(PRICE)]),
        (Scaled, Scaled(2, 3)),
        (Annotated[Decimal, pydantic.AfterValidator(lambda it: it * 2)], PRICE),
    ],
)
def test_a_result_arrives_as_its_function_has_returned_it(annotation: Any, value: Any) -> None:
    assert repr(step_value(value, returns=annotation)) == repr(value)


def test_a_payload_chooses_no_class_for_an_argument() -> None:
    assert type(converted(pack(Gift(PRICE), purpose="result"), Line)) is Line
    assert type(pack(Color.RED, purpose="result").value()) is str
    assert Payload("a", ["member", None, "pathlib:Path"], "lost").value() == "a"


def test_an_attribute_of_a_dataclass_is_made_again_or_lost() -> None:
    cart = step_value(Cart(1).filled(), returns=Cart)
    assert cart.label == "cart 1" and cart.lock.acquire()
    with pytest.raises(taskd.InvalidRequest, match="the field 'items' of Cart"):
        len(cart.items)


def test_a_step_succeeds_and_only_the_use_of_a_lost_part_raises() -> None:
    class Size(enum.Enum):  # No path leads to a local class.
        SMALL = 1

    got = step_value({"size": Size.SMALL, "sizes": {Size.SMALL}, "close": print, "line": Line(PRICE, Size.SMALL)})
    assert got["line"] == {"price": PRICE, "note": 1} and "<lost: " in repr({**got})
    for use, text in (
        (lambda: got["size"] == Size.SMALL, "'load'['size'] was an instance of Size"),
        (lambda: f"{got['size']}", "annotate it as Size"),
        (lambda: Size.SMALL in got["sizes"], "needs an annotation"),
        (lambda: step_value(Size.SMALL) is Size.SMALL, "annotate it as Size"),
        (lambda: got["close"](), "builtin_function_or_method"),
        (lambda: step_value(object()).id, "an instance of object"),
        (lambda: arriving(Any, got), "['size'] can't be sent"),
    ):
        with pytest.raises(taskd.InvalidRequest, match=re.escape(text)):
            use()


def test_a_reader_without_the_function_gets_the_data_of_a_class() -> None:
    assert pack([Size.SMALL, {Line(PRICE)}]).value() == [1, [{"price": PRICE, "note": None}]]


def test_plain_json_turns_the_types_off() -> None:
    @taskd.Worker("idle", plain_json=True).processor
    def flow(ctx: taskd.Context, price: Any) -> Any:
        return repr([price, ctx.step("load", lambda _: {ID})])

    assert run_processor(flow, {"price": PRICE}) == repr(["20", [str(ID)]])


def test_of_other_types_of_node_only_the_inner_ones_count() -> None:
    json = {"at": "https://example.com/", "counts": [[1, 2**60]], "data": {"base64": "/w=="}, "n": 2**60}
    types = {"at": "URL", "counts": ["Map", {"*": {"1": "bigint"}}], "data": ["Uint8Array", "bytes"], "n": "number"}
    payload = Payload(json, types | {"gone": "undefined"})
    assert repr(payload.value()) == repr(json | {"data": b"\xff", "n": float(2**60)})
    counts = payload.members("it")["counts"]
    assert (
        converted(counts, dict) == converted(counts, dict[int, int]) == converted(payload, Stock).counts == {1: 2**60}
    )
    assert converted(counts, dict[str, int]) == {"1": 2**60}


@pytest.mark.parametrize("annotation", [Any, dict[str, Any], Line])
@pytest.mark.parametrize(
    "types",
    [
        *([name, None, "Bill", ["note"]] for name in ("lostMembers", "hiddenMembers", "instance")),
        {"note": ["lost", None, "a function"]},
    ],
    ids=str,
)
def test_what_node_has_lost_raises_when_it_is_read(annotation: Any, types: Any) -> None:
    got = converted(Payload({"price": "1"}, types), annotation)
    assert annotation is Line or got == {**got} == {"price": "1"}
    with pytest.raises(taskd.InvalidRequest, match=r"note.* has not arrived"):
        str(got.note if annotation is Line else got.get("note"))
    with pytest.raises(taskd.InvalidRequest, match="an instance of Headers"):
        converted(Payload({}, ["lostMembers", None, "Headers", ["get"]]), annotation).get("a")


def test_a_getter_of_node_does_not_give_way_to_the_default_of_a_parameter() -> None:
    @taskd.Worker("idle").processor
    def bill(ctx: taskd.Context, net: int, total: int = 0) -> None: ...

    _, got = bill.bind(Payload({"net": 2}, ["instance", None, "Bill", ["total", "tax"]]))
    assert list(got) == ["net", "total"]
    with pytest.raises(taskd.InvalidRequest, match="the argument total has not arrived"):
        int(got["total"])


@pytest.mark.parametrize("annotation", [Any, dict[str, Decimal]])
def test_a_symbol_key_of_node_is_lost(annotation: Any) -> None:
    types = ["lostSymbols", None, "gt"]
    with pytest.raises(taskd.InvalidRequest, match="its keys were symbols"):
        bool(converted(Payload({}, types), annotation))
    with pytest.raises(taskd.InvalidRequest, match=r"Symbol\(gt\).* has not arrived"):
        converted(Payload({"price": "1"}, types), annotation).get("Symbol(gt)")


@pytest.mark.parametrize("name", ["hiddenMembers", "instance"])
@pytest.mark.parametrize("json", [{}, {"first": "Ada"}])
def test_the_conversions_of_node_are_no_lost_fields(name: str, json: Any) -> None:
    got = converted(Payload(json, [name, None, "Name", ["toString", "valueOf"]]), Any)
    assert (type(got), got) == (dict, json)


@pytest.mark.parametrize("annotation", [Any, dict[str, str], dict[str, Decimal], Stock, Line])
@pytest.mark.parametrize(
    "types",
    [
        *({"price": each} for each in ("UUID", "bigint", "set", "pairs", "keys", "model", 7, [], [7], {"*": "date"})),
        *({"price": each} for each in (["datetime", None, "../a"], ["defaultdict", None, "print"])),
        {"other": "Decimal"},
    ],
    ids=str,
)
def test_types_that_do_not_fit_are_refused(types: Any, annotation: Any) -> None:
    with pytest.raises(taskd.InvalidRequest, match="doesn't fit its types"):
        converted(Payload({"price": "1"}, types), annotation)


def test_types_that_do_not_fit_fail_only_their_run(
    server: Taskd, worker: taskd.Worker, client: taskd.Client, app: str
) -> None:
    task = task_for(Any, worker)
    with worker:
        run = {"processor": "work", "arguments": {"value": "soon"}, "argumentsTypes": {"value": "date"}}
        with pytest.raises(taskd.RunFailed, match="value is 'soon', which doesn't fit its types 'date'") as raised:
            client.result(server.post(f"/apps/{app}/runs", run)["id"], timeout=60)
        assert raised.value.run.attempt == 1 and task.run(value=1) is None


def test_an_edit_replaces_the_types_of_a_job(client: taskd.Client, app: str) -> None:
    assert client.put_job(app, "job", "work", arguments={"price": PRICE}).arguments == {"price": PRICE}
    assert client.update_job(app, "job", paused=True).arguments == {"price": PRICE}
    assert client.get(client.run_job(app, "job", {"price": "20"})).arguments == {"price": "20"}
    assert client.update_job(app, "job", arguments={"price": "20"}).arguments == {"price": "20"}


def test_a_job_gets_the_result_of_its_upstream(worker: taskd.Worker, client: taskd.Client, app: str) -> None:
    seen = []
    client.put_job(app, "first", worker.processor(lambda ctx: {PRICE}, name="first"))
    second = worker.processor(lambda ctx: seen.append(ctx.after["first"]["value"]), name="second")
    client.put_job(app, "second", second, after=["first"])
    with worker:
        client.run_job(app, "first")
        until(lambda: seen)
    assert seen == [{PRICE}]
