"""What the stored copy of an error keeps."""

import json
import traceback
from collections.abc import Iterator
from datetime import time, timedelta
from types import SimpleNamespace
from typing import Any

import pytest
from test_execution import chain
from test_values import DAY, ID, PRICE, UPLOAD, Line, Size

import taskd
from taskd._error_copies import error_from
from taskd._error_fields import error_fields
from taskd._errors import leaves_of
from taskd._packing import to_json


def copy_with(**fields: Any) -> Any:
    error = ValueError("why")
    vars(error).update(fields)
    return error_from(to_json(error_fields(error)))


def test_fields_keep_their_types() -> None:
    typed = [DAY, ID, time(3), timedelta(1), Size.SMALL, b"\xff", {1}, frozenset([1]), Line(PRICE), UPLOAD]
    value: Any
    for value in (*typed, 0, False, "", None, [], {"a": [(1, PRICE)]}):
        assert repr(copy_with(detail=value).detail) == repr(value)


def test_a_field_may_have_a_reserved_name() -> None:
    fields = {"name": 1, "message": 2, "cause": 3, "python": 4, "_private": 5}
    assert (vars(copy_with(**fields)), repr(copy_with(**fields))) == (fields, "ValueError('why')")


def test_the_limits() -> None:
    response = SimpleNamespace(status_code=503, text="x" * 4_001)
    copy = copy_with(many=[1] * 2_001, keys=dict.fromkeys(range(201)), response=response, close=print)
    assert copy.response.status_code == 503
    for lost in (copy.many, copy.keys, copy.response.text, copy.close):
        with pytest.raises(taskd.InvalidRequest, match=r"of the error.* has not arrived"):
            len(lost)
    fields = error_fields(chain(*map(ValueError, ["x" * 4_001, *"abcde"])))
    last = fields["cause"]["cause"]["cause"]["cause"]
    assert (len(fields["message"]), last["message"], last.get("cause")) == (4_000, "d", None)


@pytest.mark.parametrize(
    ("kept", "dropped"),
    [
        ({"id": 0, "note": None}, {"_hidden": 1, "pool": [1]}),
        ({"method": "GET"}, {"headers": {"a": "b"}, "url": "/private"}),
        ({"status_code": 429, "reason": "a", "reason_phrase": "b", "headers": {"location": "b"}}, {"url": "/"}),
    ],
    ids=["object", "request", "response"],
)
def test_an_object_keeps_only_harmless_fields(kept: Any, dropped: Any) -> None:
    detail = copy_with(detail=SimpleNamespace(**kept, **dropped)).detail
    assert {name: getattr(detail, name) for name in kept} == kept
    for name in dropped:
        with pytest.raises(taskd.InvalidRequest, match=f"{name}.* has not arrived.*catch the error inside the step"):
            getattr(detail, name, None)


def test_what_release_0_5_has_stored_keeps_its_types() -> None:
    types = [["decimal:Decimal", "pair", 0], ["tuple", "pair"], ["object", "response"]]
    error: Any = error_from({"pair": ["1.20"], "response": {"text": "[]"}, "python": {"types": types}})
    assert (error.pair, error.response.json()) == ((PRICE,), [])


def test_the_traceback_of_a_copy_is_that_of_the_original() -> None:
    with pytest.raises(ValueError) as raised:
        Size(7)
    copy = error_from(to_json(error_fields(raised.value)))
    text = "".join(traceback.format_exception(copy))
    assert text.startswith("Traceback") and "    Size(7)\n" in text and "During handling" not in text


def test_a_hidden_context_is_not_stored() -> None:
    error = ValueError("the login has failed")
    error.__context__, error.__cause__ = KeyError("hunter2"), None
    assert "hunter2" not in json.dumps(error_fields(error))


def test_an_unknown_class_becomes_its_nearest_base() -> None:
    classes = ["absent:Missing", "builtins:KeyError", "builtins:LookupError"]
    error = error_from({"name": "Missing", "message": "why", "code": 7, "python": {"classes": classes}})
    assert isinstance(error, KeyError)
    assert (type(error).__name__, str(error), vars(error)) == ("Missing", "why", {"code": 7})


def test_what_release_0_6_has_stored_arrives_as_before() -> None:
    types = {"response": ["attributes", None], "line": ["class", None, "absent:Line"], "args": ["lost", None, "long"]}
    python = {"classes": ["builtins:OSError"], "fields": {"args": None}, "fieldTypes": json.dumps(types)}
    fields = {"response": {"text": "[]", "headers": {"a": "b"}}, "line": {"price": 1}, "python": python}
    error: Any = error_from({"name": "OSError", "message": "why", **fields})
    assert (vars(error.response), error.response.json(), error.line) == (fields["response"], [], {"price": 1})
    assert (isinstance(error, OSError), str(error), len(error.args)) == (True, "why", 1)


def test_a_damaged_copy_still_gives_an_error() -> None:
    inner = KeyError(SimpleNamespace(status_code=503, text="a", content=b"a", headers={"location": "b"}), Line(PRICE))
    whole = to_json(error_fields(chain(ExceptionGroup("all", [inner, inner, OSError(inner)]), ValueError(int))))
    odd = [
        None,
        -1,
        0,
        2,
        10**9,
        "",
        "builtins:int",
        [],
        [0],
        [[0, 10**9]],
        {},
        {"python": 1},
        '{"args":["error",0,0]}',
    ]

    def variants(value: Any) -> Iterator[Any]:
        yield from odd
        if isinstance(value, dict):
            yield from ({**value, key: it} for key, each in value.items() for it in variants(each))
        elif isinstance(value, list):
            yield from ([*value[:at], it, *value[at + 1 :]] for at, each in enumerate(value) for it in variants(each))

    for each in variants(whole):
        if isinstance(each, dict):
            assert traceback.format_exception(error_from(each))


def test_groups_that_share_members_stay_small() -> None:
    classes = ["builtins:ExceptionGroup"]
    groups = [{"python": {"classes": classes, "members": [[at + 2, 1_000]]}} for at in range(9)]
    error = error_from({"python": {"classes": classes, "members": [1], "errors": [*groups, {}]}})
    assert len(leaves_of(error)) <= 200_000
