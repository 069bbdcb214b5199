"""Each data type of Python keeps its type, or is refused. None arrives as something that only looks like it."""

import array
import builtins
import re
import sys
from collections import ChainMap, UserList, UserString
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from fractions import Fraction
from http.cookies import SimpleCookie
from ipaddress import IPv4Address, IPv6Network
from types import MappingProxyType, SimpleNamespace
from typing import Any, Never, ReadOnly, TypedDict
from uuid import UUID
from zoneinfo import ZoneInfo

import pydantic
import pytest
from test_arrival import arriving, step_value, task_for

import taskd
from taskd._json_schema import Schemas
from taskd._packing import pack
from taskd._payloads import Lost, Payload
from taskd._values import converted

DAY, PRICE = date(2030, 1, 31), Decimal("4.50")
MISSING: Any = sentinel("MISSING")

KEPT: list[Any] = [
    *(None, True, 1, 1.0, "a", b"a", bytearray(b"a"), memoryview(b"a"), [1], (1,), {1}, frozenset([1]), {"a": 1}),
    *(complex(-0.0, 2), complex("inf-1e300j"), frozendict(a=DAY), frozendict({1: 2}), frozendict({(1,): 2})),
    *({frozendict(a=1): 2}, {frozendict(a=(DAY,))}, MappingProxyType({"a": DAY}), ChainMap({"a": DAY})),
]
ANNOTATED: list[Any] = [Fraction(1, 3), re.compile("a+"), IPv4Address("10.0.0.1"), IPv6Network("::/0"), ZoneInfo("UTC")]
REFUSED: list[Any] = [
    *(range(3), slice(1), ..., NotImplemented, MISSING, object(), int, print, ValueError("a"), KeyboardInterrupt()),
    *(classmethod(print), staticmethod(print), property(), super(int, 1), memoryview(array.array("i", [1]))),
    *({1: 2}.keys(), {1: 2}.values(), {1: 2}.items(), t"a{DAY}", array.array("i"), SimpleNamespace(a=1), UTC),
    *(UserList([1]), UserString("a"), re.compile("a", re.I), re.compile(b"a"), SimpleCookie("a=b")["a"]),
]
ITERATORS: list[Any] = [enumerate(""), filter(None, ""), map(str, ""), reversed(""), zip("", strict=True)]


def test_each_built_in_class_has_an_entry() -> None:
    listed = {type(each) for each in (*KEPT, *REFUSED, *ITERATORS)}
    public = (each for name, each in vars(builtins).items() if not name.startswith("_"))
    classes = {each for each in public if isinstance(each, type) and not issubclass(each, BaseException)}
    assert classes - listed == set()


@pytest.mark.parametrize("value", KEPT, ids=lambda each: type(each).__name__)
def test_a_type_is_kept(value: Any) -> None:
    by_name = pack(value).copy().value()
    for got in (by_name, arriving(Any, value), arriving(type(value), value), step_value(value)):
        assert type(got) is type(value) and got == value
        assert isinstance(value, memoryview) or repr(got) == repr(value)


@pytest.mark.parametrize("value", ANNOTATED, ids=repr)
def test_a_class_that_pydantic_knows_needs_an_annotation(value: Any) -> None:
    kind: Any = type(value)
    assert arriving(kind, value) == step_value(value, returns=kind) == value
    assert arriving(str, value) == pack(value).json
    model = pydantic.create_model("Holder", it=kind)
    assert arriving(model, {"it": value}) == arriving(model, model(it=value)) == model(it=value)
    assert pack(model(it=value)).value() == {"it": pack(value).json}
    for use in (lambda: arriving(Any, value), lambda: str(step_value(value)), lambda: str(pack(value).value())):
        with pytest.raises(taskd.InvalidRequest, match=f"annotate it as {kind.__name__}"):
            use()
    assert type(pack({value}).value()) is Lost


@pytest.mark.parametrize("value", REFUSED, ids=lambda each: type(each).__name__)
def test_a_type_is_refused(value: Any) -> None:
    with pytest.raises(taskd.InvalidRequest, match=r"\['it'\] can't be sent"):
        pack({"it": value})
    got = step_value({"it": value, "other": 1})
    assert type(got["it"]) is Lost and got["other"] == 1


@pytest.mark.parametrize("value", ITERATORS, ids=lambda each: type(each).__name__)
def test_an_iterator_is_refused_also_in_a_result(value: Any) -> None:
    with pytest.raises(taskd.InvalidRequest, match="make a list"):
        pack(value, purpose="result")


@pytest.mark.parametrize(
    ("annotation", "value", "arrived"),
    [
        (frozendict[str, date], {"a": "2030-01-31"}, frozendict(a=DAY)),
        (dict[str, date], frozendict(a=DAY), {"a": DAY}),
        (Mapping[str, date], frozendict(a=DAY), frozendict(a=DAY)),
        (dict[str, int] | frozendict[str, int], frozendict(a=1), frozendict(a=1)),
        (set[frozendict[str, date]], [{"a": "2030-01-31"}], {frozendict(a=DAY)}),
        (bytes, memoryview(b"\xff"), b"\xff"),
    ],
)
def test_an_annotation_decides_the_class(annotation: Any, value: Any, arrived: Any) -> None:
    assert repr(arriving(annotation, value)) == repr(arrived)


@pytest.mark.parametrize(
    ("base", "arguments"),
    [
        *((str, ["a"]), (int, [1]), (float, [1.5]), (complex, [1j]), (bytes, [b"a"]), (Decimal, ["1.0"])),
        *((date, [2030, 1, 31]), (datetime, [2030, 1, 31, 1]), (time, [1]), (timedelta, [1]), (UUID, ["0" * 32])),
        *((list, [[1]]), (tuple, [[1]]), (set, [[1]]), (dict, [{"a": 1}]), (frozendict, [{"a": 1}])),
    ],
)
def test_a_subclass_arrives_only_if_it_equals_its_copy(base: Any, arguments: list[Any]) -> None:
    shown = type("Shown", (base,), {"__str__": lambda _: "?", "isoformat": lambda _: "?"})
    assert repr(arriving(Any, shown(*arguments))) == repr(base(*arguments))
    tagged = type("Tagged", (base,), {"__eq__": lambda self, other: self is other})(*arguments)
    for use in (lambda: arriving(Any, tagged), lambda: str(step_value([tagged])[0])):
        with pytest.raises(taskd.InvalidRequest, match=f"Tagged.*convert it to a plain {base.__name__}"):
            use()


@dataclass
class Patch:
    due: date | MISSING = MISSING
    price: Decimal | MISSING | None = MISSING


def test_a_sentinel_leaves_the_rest_of_its_union_in_force() -> None:
    assert arriving(date | MISSING, "2030-01-31") == DAY
    assert arriving(list[Decimal | pydantic.MISSING], ["4.50"]) == [PRICE]
    assert arriving(Patch, {"price": "4.50"}) == Patch(price=PRICE)
    for annotation in (date | MISSING, int | MISSING):
        with pytest.raises(taskd.InvalidRequest, match="is 'soon'"):
            arriving(annotation, "soon")
    assert Schemas().of(date | MISSING) == Schemas().of(date)


def test_a_sentinel_that_is_the_default_is_left_out() -> None:
    assert pack(Patch(price=None)).json == {"price": None}
    assert arriving(Patch, Patch(DAY)) == step_value(Patch(DAY), returns=Patch) == Patch(DAY)

    @taskd.Worker("idle").task
    def update(ctx: taskd.Context, id: int, due: date | MISSING = MISSING) -> None: ...

    assert update._signature.arguments_of((1, MISSING), {}) == {"id": 1}


class Prices(TypedDict, extra_items=ReadOnly[Decimal]):  # type: ignore[call-arg]
    currency: str


class DatedPrices(Prices):
    pass


class Extras[T](TypedDict, extra_items=T):  # type: ignore[call-arg, misc]
    pass


class Named(TypedDict, closed=True):
    name: str


class Nothing(TypedDict, extra_items=Never):  # type: ignore[call-arg]
    name: str


def test_the_extra_items_of_a_typed_dict_get_their_type() -> None:
    for kind in (Prices, DatedPrices):
        assert repr(arriving(kind, {"currency": "1", "tea": "4.50"})) == repr({"currency": "1", "tea": PRICE})
        assert converted(Payload({"currency": "1", "tea": "4.50"}), kind)["tea"] == PRICE
    assert arriving(Extras[date], {"a": "2030-01-31"}) == {"a": DAY}
    with pytest.raises(taskd.InvalidRequest, match=r"value\.a is 'x'"):
        arriving(Extras[int], {"a": "x"})


@pytest.mark.parametrize("closed", [Named, Nothing])
def test_a_closed_typed_dict_has_no_other_items(closed: Any) -> None:
    assert arriving(closed, {"name": "1"}) == {"name": "1"}
    assert arriving(closed | dict[str, Decimal], {"name": "1", "tea": "2"}) == {"name": 1, "tea": 2}
    with pytest.raises(taskd.InvalidRequest, match="without other fields"):
        arriving(closed, {"name": "a", "tea": 2})


class Count(pydantic.BaseModel):
    n: int
    name: str = "a"


@pytest.mark.parametrize("limit", [0, 4_300])
def test_an_integer_has_at_most_4000_digits(limit: int, request: pytest.FixtureRequest) -> None:
    before = sys.get_int_max_str_digits()
    request.addfinalizer(lambda: sys.set_int_max_str_digits(before))
    sys.set_int_max_str_digits(limit)
    assert arriving(int, 1 - 10**4000) == 1 - 10**4000
    for long in (10**4000, -(10**5000)):
        for value in (long, {long: 1}, {long}, Count(n=long), type("Id", (int,), {})(long)):
            with pytest.raises(taskd.InvalidRequest, match=r"more than 4,000 digits.*hex\(\)"):
                task_for(Any)._run_options({"value": value}, {})
        for got in (step_value([long])[0], step_value({long: 1}), step_value(Count(n=long), returns=Count).n):
            assert type(got) is Lost
        assert "4,000 digits" in repr(step_value({long: 1}))
