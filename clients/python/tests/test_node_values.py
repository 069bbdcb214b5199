"""The instants and sets of Node.js keep their type in Python, and Python names its own for Node.js."""

from dataclasses import dataclass
from datetime import UTC, datetime, timedelta, timezone
from typing import Any
from zoneinfo import ZoneInfo

import pydantic
import pytest

import taskd
from taskd._packing import pack
from taskd._payloads import Lost, Payload, shown_value
from taskd._values import converted

TEXT, AT = "2020-01-31T00:00:00.000Z", datetime(2020, 1, 31, tzinfo=UTC)
BERLIN, ZONED = ZoneInfo("Europe/Berlin"), "Temporal.ZonedDateTime"


def sent(json: Any, types: Any, **more: Any) -> Payload:
    return Payload.of({"value": json, "valueTypes": types, **more}, "value")


@pytest.mark.parametrize(
    ("text", "name", "instant"),
    [
        (TEXT, "Date", AT),
        (TEXT, "dates", AT),
        ("2020-01-31T00:00:00.123456789Z", "Temporal.Instant", AT.replace(microsecond=123_456)),
        ("2020-01-31T00:00:00+01:00[Europe/Berlin]", ZONED, datetime(2020, 1, 31, tzinfo=BERLIN)),
        ("2020-01-31T00:00:00+01:00[Europe/Berlin][u-ca=hebrew]", ZONED, datetime(2020, 1, 31, tzinfo=BERLIN)),
        ("2020-10-25T02:30:00+02:00[Europe/Berlin]", ZONED, datetime(2020, 10, 25, 2, 30, tzinfo=BERLIN)),
        ("2020-10-25T02:30:00+01:00[Europe/Berlin]", ZONED, datetime(2020, 10, 25, 2, 30, fold=1, tzinfo=BERLIN)),
        ("1880-01-01T00:00:00+00:53[Europe/Berlin]", ZONED, datetime(1880, 1, 1, tzinfo=BERLIN)),
        ("2020-01-31T00:00:00+03:00[Europe/Berlin]", ZONED, datetime(2020, 1, 30, 22, tzinfo=BERLIN)),
        ("2020-01-31T00:00:00-02:00[-02:00]", ZONED, datetime(2020, 1, 31, tzinfo=timezone(timedelta(hours=-2)))),
    ],
)
def test_an_instant_is_a_datetime(text: str, name: str, instant: datetime) -> None:
    for annotation in (Any, datetime, datetime | None, str | datetime, pydantic.AwareDatetime):
        assert repr(converted(sent(text, name), annotation)) == repr(instant)
    assert converted(sent(text, name), str) == converted(sent(text, name), str | None) == text


@pytest.mark.parametrize(
    ("text", "name"),
    [
        (None, "Date"),
        *((f"{year}-01-01T00:00:00.000Z", "Date") for year in ("+010000", "-000001", "0000")),
        ("+010000-01-01T00:00:00+00:00[UTC]", ZONED),
        ("2020-01-01T00:00:00+00:00[Mars/Olympus]", ZONED),
    ],
)
def test_an_instant_that_python_cannot_hold_is_lost(text: str | None, name: str) -> None:
    for annotation in (Any, datetime, datetime | None):
        with pytest.raises(taskd.InvalidRequest, match="has not arrived"):
            str(converted(sent(text, name), annotation))
    assert text is None or converted(sent(text, name), str) == text


@pytest.mark.parametrize("name", ["Date", "Temporal.Instant", ZONED, "Set"])
@pytest.mark.parametrize("json", ["soon", "2020-01-31T00:00:00", 7, {}])
def test_other_json_does_not_fit(json: Any, name: str) -> None:
    with pytest.raises(taskd.InvalidRequest, match="doesn't fit its types"):
        sent(json, name).value()


def test_dates_reach_each_parameter() -> None:
    @taskd.Worker("idle").task
    def work(ctx: taskd.Context, at: Any, text: str, rows: list[dict[str, Any]], other: Any) -> None: ...

    other = ["2020-01-31T00:00:00Z", TEXT + "\n", {TEXT: 1}]
    json = {"at": TEXT, "text": TEXT, "rows": [{"at": TEXT}, {"at": None}], "other": other}
    assert work.bind(sent(json, "dates"))[1] == json | {"at": AT, "rows": [{"at": AT}, {"at": None}]}


def test_a_set_is_a_set_unless_it_would_lose_members() -> None:
    assert sent([TEXT], ["Set", {"*": "Date"}]).value() == {AT}
    assert converted(sent([*"zyxw"], "Set"), list[str]) == converted(sent([*"zyxw"], "Set"), list) == [*"zyxw"]
    for members in ([1, True], [{"id": 1}], [[1]]):
        with pytest.raises(taskd.InvalidRequest, match="annotate it as a list"):
            len(sent(members, "Set").value())
        assert converted(sent(members, "Set"), list[Any]) == members
        with pytest.raises(taskd.InvalidRequest, match="annotate it as a list"):
            converted(sent(members, "Set"), set[Any])


class Invoice(pydantic.BaseModel):
    text: str
    due: datetime
    order: list[str]
    bare: list  # type: ignore[type-arg]
    tags: set[str]
    counts: dict[int, int]
    rest: dict[str, Any]


def test_each_field_of_a_model_gets_what_its_annotation_asks_for() -> None:
    letters = [*"zyxwvutsrq"]
    json: Any = {"text": TEXT, "due": "2020-01-31T00:00:00+01:00[Europe/Berlin]", "counts": [[1, 2]], "tags": [TEXT]}
    json |= {"order": letters, "bare": letters, "rest": {"at": TEXT, "ids": [[1]]}}
    types = {"text": "Date", "due": ZONED, "counts": "Map", "order": "Set", "bare": "Set"}
    inner = {"tags": ["Set", {"*": "Date"}], "rest": {"at": "Date", "ids": {"0": "Set"}}}
    got = converted(sent(json, types | inner), Invoice)
    assert (got.text, got.due.tzinfo, got.tags, got.counts) == (TEXT, BERLIN, {TEXT}, {1: 2})
    assert got.order == got.bare == letters and type(got.bare) is list
    assert repr(got.rest) == repr({"at": AT, "ids": [{1}]})


@pytest.mark.parametrize("name", ["Temporal.PlainDate", "Float16Array", "boxed", "nullPrototype", "rawJSON", "toJSON"])
def test_other_names_apply_only_their_inner_types(name: str) -> None:
    assert sent({"at": TEXT}, [name, {"at": "Date"}, "Detail"]).value() == {"at": AT}


@pytest.mark.parametrize("types", ["dates", {"at": "Date", "ids": ["Set", {"*": "bigint"}], "bad": "Date"}])
def test_what_an_old_release_has_stored_arrives_as_before(types: Any) -> None:
    json = {"at": TEXT, "ids": [1], "bad": None}
    assert sent(json, types, valueTypesAreOld=True).value() == json
    assert shown_value({"status": json, "statusTypes": types, "statusTypesAreOld": True}, "status") == json
    assert type(sent(None, ["lost", None, "Date"], valueTypesAreOld=True).value()) is Lost


class Tag(pydantic.BaseModel, frozen=True):
    at: datetime


@dataclass
class Visit:
    at: datetime
    ids: frozenset[int]


class Diary(pydantic.BaseModel):
    at: pydantic.AwareDatetime
    visit: Visit
    tags: set[Tag] | None


@pytest.mark.parametrize("tags", [None, {Tag(at=AT)}])
def test_instants_and_sets_are_named_inside_records(tags: set[Tag] | None) -> None:
    diary = Diary(at=AT, visit=Visit(AT, frozenset([1])), tags=tags)
    types = {"at": "datetime", "visit": {"at": "datetime", "ids": "frozenset"}}
    assert pack(diary).types[1] == types | ({"tags": ["set", {"*": {"at": "datetime"}}]} if tags else {})
    assert pack(diary.visit).types[1] == types["visit"]
    assert converted(pack(diary), Diary) == diary
