from __future__ import annotations

import asyncio
import enum
import functools
import inspect
import os
import pickle
import re
from collections import Counter, OrderedDict, defaultdict
from collections.abc import Iterable, Mapping, Sequence, Set
from dataclasses import dataclass, field
from datetime import UTC, date, datetime, time
from decimal import Decimal
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, Generic, Literal, NamedTuple, NewType, TypedDict, TypeVar
from uuid import UUID

import pydantic
import pytest
from conftest import Taskd

import taskd
from taskd._packing import json_text, pack, to_json
from taskd._payloads import Payload
from taskd._values import converted

if TYPE_CHECKING:
    from decimal import Decimal as Money

    from _typeshed import StrPath

T = TypeVar("T")
OrderId = NewType("OrderId", UUID)
PRICE, ID, DAY = Decimal("1.20"), UUID(int=5), date(2031, 1, 2)


class Size(enum.Enum):
    SMALL = 1


@dataclass(frozen=True)
class Line:
    price: Money
    parts: list[Line] = field(default_factory=list)
    tax: Decimal = field(init=False, default=PRICE)


@dataclass(frozen=True)
class DatedLine(Line):
    day: date = None  # type: ignore[assignment]


@dataclass
class Page(Generic[T]):  # noqa: UP046
    items: list[T]


class Row(TypedDict):
    day: date


class Counts(TypedDict):
    count: int


class Pair(NamedTuple):
    id: UUID
    size: Size


class Upload(pydantic.BaseModel, strict=True):
    owner_id: UUID = pydantic.Field(alias="ownerId")
    data: bytes
    sizes: dict[date, Size] = {DAY: Size.SMALL}


UPLOAD = Upload(ownerId=ID, data=b"\xff\0")
idle = taskd.Worker("idle")


def from_json(value: Any, annotation: Any, field: str = "the value") -> Any:
    return converted(Payload(value), annotation, field)


@idle.processor
async def pay(ctx: taskd.AsyncContext, price: Money, where: StrPath = "", **days: date) -> None: ...


@pytest.mark.parametrize(
    ("annotation", "value"),
    [
        *((type(each), each) for each in (DAY, time(3), Path("a"), bytearray(b"a"), UPLOAD, Pair(ID, Size.SMALL))),
        (Decimal, Decimal("Infinity")),
        (date | datetime, datetime(2031, 1, 2)),
        (datetime | date, DAY),
        (Line, Line(PRICE, [Line(PRICE)])),
        (Page[Decimal], Page([PRICE])),
        (list[Line | Upload | None], [None, UPLOAD, Line(PRICE)]),
        (Sequence[str | bytes], ["a", b"a"]),
        (Decimal | str, "1.20"),
        (int | Decimal, PRICE),
        (Mapping[UUID, set[Decimal]], {ID: {PRICE}}),
        (dict[int, tuple[str, date]], {10: ("a", DAY), 2: ("b", DAY)}),
        (dict[Size, tuple[int, ...]], {Size.SMALL: (1, 2)}),
        (defaultdict[str, list[Decimal]], defaultdict(list, a=[PRICE])),
        (Row, {"day": DAY, "other": 1}),
        (OrderId, ID),
        (datetime, datetime(2031, 1, 2, 3, 4, 5, 678_901)),
        (DatedLine, DatedLine(PRICE)),
        (Line | DatedLine, DatedLine(PRICE, day=DAY)),
        (Counts | Row, {"day": DAY}),
        (Decimal | float, 1),
        (set[int] | None, set()),
        (frozenset[date], frozenset([DAY])),
        (Set[int], {1}),
        (Iterable[date], [DAY]),
        (Counter[str], Counter("aab")),
        (OrderedDict[str, int], OrderedDict(b=1, a=2)),
        (dict[float, str], {0.5: "a"}),
        (dict[bool, str], {False: "a"}),
        (list[dict[date, int]], [{DAY: 1}]),
        (Literal[Size.SMALL], Size.SMALL),
        (Annotated[Decimal, {}], PRICE),
    ],
)
def test_values_come_back(annotation: Any, value: Any) -> None:
    assert repr(converted(pack(value).copy(), annotation)) == repr(value)
    assert repr(from_json(to_json(value), annotation)) == repr(value)


@pytest.mark.parametrize("annotation", [int, float, str | None, list[int], dict[str, int], Counts, Literal["a"], T])
def test_plain_annotations_change_and_refuse_nothing(annotation: Any) -> None:
    for value in ("3", 3, None, ["3"], {"other": 1.0}):
        assert from_json(value, annotation) is value


def test_the_json_of_earlier_releases_is_kept() -> None:
    value = [Page([PRICE]), datetime(2031, 1, 2, tzinfo=UTC), {1: (1.0,), None: "ä"}]
    assert json_text(pack(value).json) == '[{"items":["1.20"]},"2031-01-02T00:00:00Z",{"1":[1.0],"null":"ä"}]'


@pytest.mark.parametrize("value", [object(), pydantic.SecretStr("a"), {print: 3}, iter([1]), int, print, lambda: 1])
def test_other_values_are_refused(value: Any) -> None:
    with pytest.raises(taskd.InvalidRequest, match="can't be sent"):
        to_json(value)


@pytest.mark.parametrize(
    ("annotation", "value", "message"),
    [
        (Line | None, {"price": "1", "parts": [{"price": "cheap"}]}, "it.parts[0].price is 'cheap'"),
        (Line, {}, "'price'"),
        (Upload, {"ownerId": str(ID)}, "it.data is missing"),
        (bytes, {"base64": "?"}, "it is"),
        (Size, 7, "it is 7"),
        (tuple[int, int], [1], "a list of 2 items"),
        (tuple[int, int], [1, 2, 3], "a list of 2 items"),
        (Pair, [str(ID), 1, 2], "a list of 2 items"),
        (set[str], "ab", "must be a list"),
        (dict[str, date], [], "must be an object"),
        (dict[str, date], {"a": "soon"}, "it['a'] is 'soon'"),
        (Literal[Size.SMALL], 2, "one of these values"),
        (Annotated[Decimal, pydantic.Field(gt=0)], "0", "greater than 0"),
        (dict[UUID, int], {"a": 1}, "a key of it"),
        (Taskd, {}, "use a dataclass"),
    ],
)
def test_the_error_names_the_field(annotation: Any, value: Any, message: str) -> None:
    with pytest.raises(taskd.InvalidRequest, match=re.escape(message)):
        from_json(value, annotation, "it")


def test_a_refusal_names_the_field_of_a_record() -> None:
    with pytest.raises(taskd.InvalidRequest, match=re.escape("['page'].items[1] can't be sent")):
        to_json({"page": Page([1, object()])})


def test_arguments_are_bound(caplog: pytest.LogCaptureFixture) -> None:
    given = {"price": PRICE, "where": "a", "due": DAY}
    assert pay.bind(to_json(given)) == ((), given)
    assert "StrPath" in caplog.text
    assert pay.bind("1.20") == ((PRICE,), {})
    assert taskd.Worker("a", plain_json=True).processor(pay).bind("1.20") == (("1.20",), {})
    assert idle.processor(functools.partial(pay), name="partial").bind("1.20") == ((PRICE,), {})
    assert inspect.iscoroutinefunction(pay) and pickle.loads(pickle.dumps(pay)) is pay
    assert pickle.loads(pickle.dumps(idle.processor(to_json))).function is to_json

    @dataclass
    class Local:
        day: date

    @idle.processor
    def one(ctx: taskd.Context, it: Local, /) -> None: ...

    assert one.bind(to_json(Local(DAY))) == one.bind(to_json({"it": Local(DAY)})) == ((Local(DAY),), {})


def test_a_decorator_may_make_the_annotation_true() -> None:
    def visit(ctx: taskd.Context, server: Taskd | None, at: datetime) -> None: ...

    given = {"server": 7, "at": datetime(2031, 1, 2, tzinfo=UTC)}
    assert idle.processor(functools.wraps(visit)(lambda *_: None)).bind(to_json(given)) == ((), given)


def test_a_processor_submits_its_runs(worker: taskd.Worker, client: taskd.Client, app: str) -> None:
    @worker.processor(priority=2, attempts_max=7)
    async def keep(ctx: taskd.AsyncContext, upload: Upload) -> bytes:
        def read(key: str) -> bytes:
            return upload.data

        data: bytes = await ctx.step("read", read)
        await ctx.sleep("pause", 0.001)
        return data + b"!"

    with pytest.raises(TypeError, match="upload"):
        keep.submit()  # type: ignore[call-arg]
    with pytest.raises(TypeError, match="no option 'retries'"):
        keep.options(retries=1)  # type: ignore[call-arg]
    with worker:
        upload, keyed = Upload(ownerId=ID, data=os.urandom(2**20)), keep.options(priority=3, idempotency_key="k")
        run_id = keyed.submit(upload)
        assert asyncio.run(keyed.asubmit(UPLOAD)) == run_id
        assert keep.result(run_id, timeout=60) == asyncio.run(keep.aresult(run_id)) == upload.data + b"!"
        assert [client.get(run_id).raw[each] for each in ("priority", "attemptsMax")] == [3, 7]
        with pytest.raises(taskd.RunFailed, match=r"DEAD(?s:.*)upload\.ownerId is 'me'") as raised:
            client.result(client.submit(app, "keep", {"upload": {"ownerId": "me"}}), timeout=60)
        assert raised.value.run.attempt == 1


def test_a_subclass_of_dict_is_built_only_by_the_constructor_of_dict() -> None:
    class Simple(dict[str, Any]):
        pass

    class Charge(dict[str, Any]):
        def __init__(self, charge_id: str) -> None:
            super().__init__(id=charge_id)

    assert isinstance(from_json({"id": "a"}, Simple), Simple)
    assert from_json({"id": "a"}, Charge) == {"id": "a"}


def test_a_dataclass_ignores_unknown_fields_and_keeps_computed_ones() -> None:
    assert vars(from_json({"price": "1.20", "tax": "0", "new": 1}, Line)) == {"price": PRICE, "parts": [], "tax": 0}


def test_a_subclass_decides_the_type_of_a_field() -> None:
    @dataclass
    class Event:
        subject: Any

    @dataclass
    class Sale(Event):
        subject: Decimal

    assert from_json({"subject": "1.20"}, Sale) == Sale(PRICE)
