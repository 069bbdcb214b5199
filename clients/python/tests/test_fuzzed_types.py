"""Any JSON with any types gives a value or `InvalidRequest`, for work that is linear in their size.

Work is the number of calls, and the peak of memory. SEEDS=N tries more random payloads.
"""

import contextlib
import json
import os
import random
import sys
import tracemalloc
from collections import Counter, deque
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from datetime import date, datetime
from decimal import Decimal
from fractions import Fraction
from typing import Any, Literal, NamedTuple, TypedDict

import pydantic
import pytest
from random_values import random_value

import taskd
from taskd._answer_json import parse_answer
from taskd._packing import pack
from taskd._payloads import _CONTAINERS, _SCALARS, CLASSES, Lost, Payload
from taskd._type_trees import INSTANTS
from taskd._values import converted

SEEDS = range(int(os.environ.get("SEEDS", "400")))
CALLS_PER_BYTE, MEMORY_PER_BYTE = 150, 1_000


class Model(pydantic.BaseModel):
    a: Any = None
    b: list[int] | datetime | bytes | None = None


@dataclass
class Record:
    a: Any = None
    b: Record | None = None


class Fields(TypedDict, total=False, extra_items=Decimal):  # type: ignore[call-arg]
    a: Any


class Pair(NamedTuple):
    a: Any
    b: date


@dataclass
class Sum:
    a: Sum | Product | Decimal
    kind: Literal["sum"]


@dataclass
class Product:
    a: Sum | Product | Decimal
    kind: Literal["product"]


ANNOTATIONS: list[Any] = [
    *(Any, str, float, bytes, datetime, Decimal, Model, Record, Fields, Pair, Model | Record | str | None),
    *(list[Any], set[Any], deque[Any], tuple[Any, ...], dict[str, Any], dict[int, Any], Mapping[Any, Any]),
    *(Counter[str], frozendict[Any, Any]),
]
NAMES = [
    *(*_SCALARS, *_CONTAINERS, *CLASSES, *INSTANTS, "set", "frozenset", "Set", "Map", "pairs", "keys", "literal"),
    *("lost", "secret", "unset", "member", "undefined", "lostMembers", "instance", "lostSymbols", "dates", "other"),
]
KEYS = ("a", "b", "*", "0", "0,1", "1", "-1", "", "base64", "lost", "unset", "unvalidated", "asPython", "byName")
SCALARS = (
    *(None, True, 0, 1, -1, 1.5, 10**400, "", "1", "a", "AA==", "NaN", "sNaN", "1e999999999", "P1D", "\ud800", "\0"),
    *("Model", "Record", "list", "UTC", "Europe", "../a", "re:RegexFlag", "2020-01-31", "2020-01-31T00:00:00.000Z"),
    *("0001-01-01T00:00:00+23:00", "9999-12-31T23:59:59-01:00[Asia/Tokyo]", "2020-01-31T00:00:00Z[]", "[[1]]"),
)


def some_json(pick: random.Random, depth: int = 2) -> Any:
    if depth == 0 or pick.random() < 0.4:
        return pick.choice(SCALARS)
    members = [some_json(pick, depth - 1) for _ in range(pick.randrange(3))]
    return members if pick.random() < 0.5 else {pick.choice(KEYS): each for each in members}


def some_types(pick: random.Random, value: Any, depth: int = 3) -> Any:
    """They mostly follow the shape of the value, so that the reader gets far."""
    if depth == 0 or (way := pick.random()) < 0.2:
        return pick.choice((None, pick.choice(NAMES), some_json(pick)))
    if way < 0.6 or not isinstance(value, dict | list):
        inner = some_types(pick, value, depth - 1) if pick.random() < 0.5 else None
        return [pick.choice(NAMES), inner, *(some_json(pick) for _ in range(pick.randrange(3)))]
    members = value.items() if isinstance(value, dict) else enumerate(value)
    return {str(key): some_types(pick, each, depth - 1) for key, each in members if pick.random() < 0.7}


def damaged(pick: random.Random, value: Any) -> Any:
    if isinstance(value, dict | list) and value and pick.random() < 0.8:
        copy, key = value.copy(), pick.choice(list(value) if isinstance(value, dict) else range(len(value)))
        copy[key] = damaged(pick, value[key])
        return copy
    return some_types(pick, value) if pick.random() < 0.5 else some_json(pick)


def inflated(pick: random.Random, types: Any) -> Any:
    """Makes one part of the types large."""
    if isinstance(types, dict | list) and types and pick.random() < 0.6:
        copy, key = types.copy(), pick.choice(list(types) if isinstance(types, dict) else range(len(types)))
        copy[key] = inflated(pick, types[key])
        return copy
    if isinstance(types, dict):
        return types | dict.fromkeys(MANY, pick.choice(("undefined", ["lost", None, "it"])))
    return types + MANY if isinstance(types, list) else pick.choice((MANY, "a" * 9_000, nested("other", 200)))


def nested(name: str, depth: int) -> Any:
    return [name, nested(name, depth - 1)] if depth else None


MANY = [f"k{each}" for each in range(1_000)]


def read(body: bytes, annotation: Any, unannotated: Any) -> None:
    with contextlib.suppress(taskd.InvalidRequest):
        converted(Payload.of(parse_answer(body), "value").where(unannotated), annotation)


def calls_of(work: Callable[[], object], limit: int) -> int:
    """Stops the work at the limit."""
    calls = 0

    def count(*_: object) -> None:
        nonlocal calls
        if (calls := calls + 1) > 2 * limit:
            raise KeyboardInterrupt

    sys.setprofile(count)
    try:
        with contextlib.suppress(KeyboardInterrupt):
            work()
    finally:
        sys.setprofile(None)
    return calls // 2  # A call and its return


def check_work(value: Any, types: Any, annotation: Any, unannotated: Any = "json") -> None:
    body = json.dumps({"value": value, "valueTypes": types}).encode()
    limit = CALLS_PER_BYTE * len(body)
    tracemalloc.start()
    try:
        assert calls_of(lambda: read(body, annotation, unannotated), limit) < limit
        assert tracemalloc.get_traced_memory()[1] < MEMORY_PER_BYTE * len(body)
    finally:
        tracemalloc.stop()


@pytest.fixture(autouse=True, scope="module")
def prepared() -> None:
    """The first use of an annotation imports modules and builds validators."""
    for each in (*ANNOTATIONS, Sum):
        for value in ({"a": 1, "b": "1"}, "1", [1, "1"]):
            read(json.dumps({"value": value}).encode(), each, "json")


def random_payload(pick: random.Random) -> tuple[Any, Any]:
    if pick.random() < 0.6:
        return (value := some_json(pick, 3)), some_types(pick, value)
    sent = random_value(pick)
    payload = pack(pick.choice((sent, Model(a=Decimal(1)), Record(sent, Record()))), purpose="result")
    if pick.random() < 0.5:
        return damaged(pick, payload.json), payload.types
    return payload.json, damaged(pick, payload.types)


def test_no_payload_crashes_a_reader() -> None:
    for seed in SEEDS:
        pick = random.Random(seed)
        value, types = random_payload(pick)
        body = json.dumps({"value": value, "valueTypes": types, "valueTypesAreOld": pick.random() < 0.1}).encode()
        for annotation in ANNOTATIONS:
            try:
                read(body, annotation, pick.choice(("json", "lost", "refused")))
            except Exception as error:
                raise AssertionError(f"seed {seed}: {body!r} as {annotation}") from error


@pytest.mark.parametrize("seed", SEEDS[: len(SEEDS) // 20])
def test_types_that_many_items_share_cost_once(seed: int) -> None:
    pick = random.Random(seed)
    value = some_json(pick, 1)
    types, item = inflated(pick, some_types(pick, value)), pick.choice(ANNOTATIONS)
    check_work([value] * 300, {"*": types}, pick.choice((Any, list[item])))  # type: ignore[valid-type]


SHARED = {
    "absent fields": dict.fromkeys(MANY, "undefined"),
    "lost fields": {each: ["lost", None, "a function"] for each in MANY},
    "lost members": ["instance", None, "Bill", MANY * 3],
    "lost symbols": ["lostSymbols", None, *MANY * 3],
    "a long detail": ["lost", None, "a" * 20_000],
    "nested names": nested("other", 200),
    "marks": ["dataclass", None, "Record", {"lost": [[each] for each in MANY]}],
}


@pytest.mark.parametrize("annotation", [Any, list[dict[str, Decimal]], list[Record], list[Model]], ids=str)
@pytest.mark.parametrize("name", SHARED)
def test_large_types_for_many_items(name: str, annotation: Any) -> None:
    check_work([{"a": 1}] * 1_000, {"*": SHARED[name]}, annotation)


def test_a_long_key_is_not_copied_for_each_member() -> None:
    key = "k" * 50_000
    for annotation in (Any, dict[str, list[Decimal]], Fields):
        check_work({key: [None] * 2_000}, {key: {"*": "lost"}}, annotation)


@pytest.mark.parametrize("leaf", ["1", "no number"])
@pytest.mark.parametrize("types", [None, {"kind": "other"}])
def test_a_recursive_union_is_not_exponential(leaf: str, types: Any) -> None:
    value: Any = leaf
    for _ in range(30):
        value = {"a": value, "kind": "product"}
    check_work(value, types, Sum | Product)


@pytest.mark.parametrize("depth", [300, 900, 4_000])
def test_deep_values_and_types(depth: int) -> None:
    value = "[" * depth + "]" * depth
    for types in ('{"*":' * depth + "null" + "}" * depth, '"dates"', '["tuple",' * depth + "null" + "]" * depth):
        for old in ("true", "false"):
            for annotation in ANNOTATIONS:
                read(f'{{"value":{value},"valueTypes":{types},"valueTypesAreOld":{old}}}'.encode(), annotation, "lost")


def test_numbers_with_the_same_hash_make_no_set() -> None:
    numbers = [each * sys.hash_info.modulus for each in range(1_000)]
    keys = dict.fromkeys(map(str, numbers))
    for payload, annotation in (
        (Payload(numbers, "set"), Any),
        (Payload(numbers), frozenset[int]),
        (Payload(keys, ["keys", None, "literal"]), Any),
        (Payload(keys), dict[int, Any]),
        (Payload([[each, 1] for each in numbers], "pairs"), Any),
    ):
        with pytest.raises(taskd.InvalidRequest, match="the same hash"):
            converted(payload, annotation)
    assert type(Payload(numbers, "Set").value()) is Lost
    assert converted(Payload([1] * 1_000), set[int]) == {1}
    assert pack(powers := {2**each for each in range(4_000)}).value() == powers


class Numbers(pydantic.BaseModel):
    count: int = 0
    price: Decimal = Decimal()


def test_a_huge_exponent_is_not_expanded() -> None:
    huge = "1e999999999"
    assert converted(Payload({"price": huge}, {"price": "Decimal"}), Numbers).price == Decimal(huge)
    for payload, annotation in (
        (Payload({"count": huge}, {"count": "Decimal"}), Numbers),
        (Payload(huge, "Decimal"), Fraction),
    ):
        with pytest.raises(taskd.InvalidRequest, match="doesn't fit"):
            converted(payload, annotation)
