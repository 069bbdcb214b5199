"""Takes pydantic's `ValidationError` apart, and makes it again. Its state is in no attribute."""

import contextlib
from typing import Any, cast

from ._error_values import FieldPacker, left_out
from ._errors import InvalidRequest
from ._model import Json
from ._packing import json_text
from ._payloads import Lost, Payload, imported, not_arrived
from ._stand_ins import REMEDY

FIELD = "__validation__"
_LINES_LENGTH_MAX = 5_500


def is_validation_class(kind: type) -> bool:
    return issubclass(kind, imported("pydantic_core:ValidationError") or ())


def validation_fields(error: Any, packer: FieldPacker, *, has_lines: bool) -> Payload:
    """Returns the value of `FIELD`."""
    title, _, mode, hides_input = error.__reduce__()[1]
    lines = Payload(None)
    with contextlib.suppress(InvalidRequest):  # The error is a copy without its lines.
        lines = packer.items(_line(each, hides_input) for each in error.errors()) if has_lines else lines
    if len(json_text([lines.json, lines.types])) > _LINES_LENGTH_MAX:
        lines = Payload(None)
    return packer.items([Payload(title), Payload(mode), hides_input, error.error_count(), lines])


def _line(line: Json, hides_input: bool) -> Json:
    """The server knows a credential by its key, so the input goes under its field's names. JSON text is lost."""
    is_hidden = hides_input or line["type"] == "json_invalid"
    value = left_out(line["input"]) if is_hidden else line["input"]
    for name in reversed(_names_in(line)):
        value = {name: value}
    given = {"input": value, "loc": list(line["loc"])}
    return {key: Payload(line[key]) for key in ("type", "msg")} | given | {key: line[key] for key in {"ctx"} & {*line}}


def _names_in(line: Json) -> list[str]:
    return [each for each in line["loc"] if isinstance(each, str)]


def validation_error(kind: Any, stored: list[Any]) -> BaseException:
    """`stored` is the value of `FIELD`."""
    title, mode, hides_input, count, lines = stored
    try:
        error = kind.from_exception_data(title, [_details(kind, each, mode) for each in lines], mode, hides_input)
    except TypeError, InvalidRequest:
        lost = Lost(not_arrived("the list of the ValidationError", "too large for the copy of an error", REMEDY))
        error = kind.from_exception_data(title, [], mode, hides_input)
        vars(error).update(errors=lost, json=lost, error_count=lambda: count)
    return cast(BaseException, error)


def _details(kind: Any, line: Json, mode: str) -> Json:
    import pydantic_core

    value = line["input"]
    for name in _names_in(line):
        value = value[name] if type(value) is dict else value
    details = {**line, "loc": tuple(line["loc"]), "input": value}
    with contextlib.suppress(KeyError, TypeError):  # The type is the user's own.
        if kind.from_exception_data("", [details], mode).errors()[0]["msg"] == line["msg"]:
            return details
    return details | {"type": pydantic_core.PydanticCustomError(line["type"], line["msg"], line.get("ctx"))}
