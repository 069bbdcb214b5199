"""Converts stored JSON to annotated types without the user's validators, for a flow that has passed them before."""

import dataclasses
from collections import deque
from collections.abc import Callable
from datetime import date, datetime
from typing import Any, get_origin

from ._errors import InvalidRequest
from ._payloads import Payload
from ._records import attributes_of, fields_of, read_keys, values_of
from ._rows import blank
from ._values import Converter, substitute


def unvalidated[T](convert: Callable[[], T]) -> T:
    """Calls `convert`, whose conversions then apply no validator, constraint or `__post_init__`."""
    token = substitute.set(_Unvalidated)
    try:
        return convert()
    finally:
        substitute.reset(token)


class _Unvalidated(Converter):
    def _convert(self, payload: Payload, written: Any, field: str, is_trial: bool) -> Any:
        annotation = self._bare(written)
        kind = get_origin(annotation) or annotation
        if hasattr(kind, "model_construct"):
            payload.where("json").value(field)  # It checks the types.
            return self._model(payload.without_unset(), kind, field, is_trial)
        if dataclasses.is_dataclass(kind) and isinstance(payload.json, dict):
            return self._dataclass(payload.members(field), annotation, field, is_trial)
        return super()._convert(payload, _timeless(annotation), field, is_trial)

    def _model(self, payload: Payload, kind: Any, field: str, is_trial: bool) -> Any:
        if kind.__pydantic_root_model__:
            return kind.model_construct(self._convert(payload, kind.model_fields["root"].annotation, field, is_trial))
        if not isinstance(payload.json, dict):
            raise InvalidRequest(f"{field} is no object")
        others = payload.members(field)
        given: dict[str, Any] = {}
        for name, each in kind.model_fields.items():
            if (key := next((it for it in (*read_keys(name, each), name) if it in others), None)) is None:
                if each.is_required():
                    raise InvalidRequest(f"{field}.{name} is missing")
            elif (member := others.pop(key)).json is None:
                given[name] = None
            else:
                given[name] = self._convert(member, each.annotation, f"{field}.{name}", is_trial)
                if kind.model_config.get("use_enum_values"):
                    given[name] = getattr(given[name], "_value_", given[name])
        if is_trial and others:
            raise InvalidRequest(f"{field} has other fields")
        return kind.model_construct(**{name: each.value(field) for name, each in others.items()} | given)

    def _dataclass(self, members: dict[str, Payload], annotation: Any, field: str, is_trial: bool) -> Any:
        kind, types = get_origin(annotation) or annotation, self._fields_of(annotation)
        if is_trial and members.keys() - types.keys():
            raise InvalidRequest(f"{field} has other fields")
        record = blank(kind)
        for each in fields_of(kind).values():
            if each.name in members:
                member = None
                if members[each.name].json is not None:
                    member = self._convert(members[each.name], types[each.name], f"{field}.{each.name}", is_trial)
            elif each.default is not dataclasses.MISSING:
                member = each.default
            elif each.default_factory is not dataclasses.MISSING:
                member = each.default_factory()
            else:
                raise InvalidRequest(f"{field}.{each.name} is missing")
            object.__setattr__(record, each.name, member)
        return record


def _timeless(annotation: Any) -> Any:
    """Replaces the classes of pydantic that compare with the present time."""
    if getattr(annotation, "__module__", None) != "pydantic.types":
        return annotation
    import pydantic

    if annotation in (pydantic.FutureDate, pydantic.PastDate):
        return date
    return datetime if annotation in (pydantic.FutureDatetime, pydantic.PastDatetime) else annotation


def changed_place(one: Any, other: Any) -> str | None:
    """Returns the path of the first difference, without indexes. Unlike `==`, it also compares types and attributes."""
    if one is other:
        return None
    if type(one) is not type(other):
        return None if {type(one), type(other)} == {int, float} and one == other else ""
    if dataclasses.is_dataclass(one) or hasattr(type(one), "model_construct"):
        one, other = _state_of(one), _state_of(other)
    if isinstance(one, dict) and one.keys() == other.keys():
        pairs = ((f".{key}", each, other[key]) for key, each in one.items())
    elif isinstance(one, list | tuple | deque) and len(one) == len(other):
        pairs = (("[]", each, counterpart) for each, counterpart in zip(one, other, strict=True))
    else:
        return None if one == other or one != one else ""  # NaN differs from itself.
    return next((step + rest for step, *pair in pairs if (rest := changed_place(*pair)) is not None), None)


def _state_of(record: Any) -> dict[str, Any]:
    if dataclasses.is_dataclass(record):
        return attributes_of(record) | values_of(record)
    return {**vars(record), **(record.__pydantic_extra__ or {}), **(record.__pydantic_private__ or {})}
