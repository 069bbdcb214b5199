"""Lets pydantic dump and validate values. It is imported at its first use, which is slow."""

import base64
import contextlib
import functools
import json
import math
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from datetime import datetime
from decimal import Decimal
from typing import Any, NamedTuple, get_origin

from ._answer_json import DIGITS_MAX
from ._errors import InvalidRequest
from ._payloads import RECORDS, Lost, Partial, Payload, Reader, brief, not_arrived, set_of
from ._records import (
    MAPPINGS,
    SCALARS,
    SEQUENCES,
    fields_of,
    generic_class,
    is_default,
    is_model,
    is_record,
    is_secret,
    is_unset,
    is_wrapper,
    read_keys,
    values_of,
)
from ._rows import detach, mapper_of, relationships_of
from ._type_trees import INSTANTS, label

_MARKS_PER_BYTE = 8
_STRICT_FAULTS = ("int_type", "float_type", "bool_type")
_OMISSIBLE: tuple[Callable[[Any], bool], ...] = (lambda _: True, lambda value: value is None, lambda _: False)
"""The unset fields that validation can do without. A union may need some of them to choose its member."""


@dataclass
class Unset:
    """In a dump, the value of a field that the receiver's validation must not get."""

    value: Any


@dataclass
class Hashed:
    """In a dump, a set whose members have become dicts."""

    name: str
    members: list[Any]


@functools.lru_cache(maxsize=1024)
def adapter_of(annotation: Any) -> Any:
    """Returns None for a type that pydantic doesn't know."""
    import pydantic

    try:
        return pydantic.TypeAdapter(annotation)
    except pydantic.PydanticSchemaGenerationError:
        return None


class Dump(NamedTuple):
    value: Any
    """The model's own JSON, but a value that no serializer of the user has changed still has its type."""
    form: dict[str, Any]
    """The details for `validated`."""
    has_own_json: bool
    """True if a serializer or a setting has changed the JSON, but not the dump in Python mode."""


def dumps_of(model: Any) -> Iterator[Dump]:
    """Yields the forms in which the model may be sent, the best first."""
    fields, config = fields_of(model), getattr(model, "model_config", {})
    if config.get("table"):  # After a commit, SQLAlchemy loads a row's values when they are read.
        for name in fields:
            getattr(model, name)
    reads_aliases = all((each.serialization_alias or name) in read_keys(name, each) for name, each in fields.items())
    uses_aliases = config.get("serialize_by_alias") or (reads_aliases and config.get("validate_by_alias", True))
    for by_alias in (True, False) if uses_aliases else (False, True):
        for round_trip in (False, True):  # Only the first has the computed fields.
            try:
                native, plain = _dumps(model, by_alias, round_trip)
            except Exception:
                if round_trip:
                    raise
                continue
            for is_omissible in _OMISSIBLE:
                merger = _Merger(by_alias, is_omissible, has_native=native is not plain)
                value = merger.merged(model, native, plain)
                yield Dump(value, {} if by_alias else {"byName": True}, merger.has_own_json)


def _dumps(model: Any, by_alias: bool, round_trip: bool) -> tuple[Any, Any]:
    """Returns the dumps in the modes "python" and "json". One stands in for what the other can't dump."""
    dump = model.model_dump if is_model(model) else functools.partial(adapter_of(model.__class__).dump_python, model)
    dump = functools.partial(dump, by_alias=by_alias, round_trip=round_trip, warnings=False)
    try:
        native = dump()
    except TypeError:  # A set of models would become a set of dicts.
        return (plain := dump(mode="json")), plain
    try:
        return native, dump(mode="json")
    except ValueError:  # such as for bytes that are not UTF-8
        if is_wrapper(model) or not isinstance(native, dict):
            return native, native
    plain = dict(native)
    for name in values_of(model):
        with contextlib.suppress(ValueError):
            plain |= dump(mode="json", include={name})
    return native, plain


@dataclass
class _Merger:
    by_alias: bool
    is_omissible: Callable[[Any], bool]
    has_native: bool
    """False if only one of the modes could dump the model. The types then come from the model's own values."""
    has_own_json: bool = False

    def merged(self, sent: Any, native: Any, plain: Any) -> Any:
        if not self.has_native:
            if isinstance(sent, set | frozenset) and isinstance(plain, list) and len(sent) == len(plain):
                members = list(map(self.merged, sent, plain, plain, strict=True))
                return Hashed("set" if isinstance(sent, set) else "frozenset", members)
            if isinstance(sent, datetime) and _is_usual_json(sent, plain):
                return sent
        if type(native) in SCALARS:
            if type(native) is float and plain is None and not math.isfinite(native):
                return native
            self.has_own_json |= native != plain
            return plain
        if is_secret(native):
            return Payload(plain, "secret") if plain == str(native) != native.get_secret_value() else plain
        if is_wrapper(sent):
            sent = sent.root
        if isinstance(native, MAPPINGS) and isinstance(plain, MAPPINGS) and len(native) == len(plain):
            merged = self._object(sent, native, plain)
            return frozendict(merged) if frozendict in (type(sent), type(native)) else merged
        if isinstance(native, SEQUENCES) and isinstance(plain, SEQUENCES) and len(native) == len(plain):
            items = sent if isinstance(sent, SEQUENCES) and len(sent) == len(native) else native
            return (tuple if isinstance(native, tuple) else list)(map(self.merged, items, native, plain, strict=False))
        if _is_usual_json(native, plain):
            return native
        self.has_own_json = True
        return plain

    def _object(self, sent: Any, native: Mapping[Any, Any], plain: Mapping[str, Any]) -> dict[Any, Any]:
        unset, lost, members = set(), {}, dict(sent) if isinstance(sent, MAPPINGS) else {}
        if is_record(sent):
            fields = fields_of(sent)
            for name, each in getattr(sent, "__pydantic_computed_fields__", {}).items():
                unset.add((self.by_alias and each.alias) or name)
            for name, value in values_of(sent).items():
                key = (self.by_alias and getattr(fields.get(name), "serialization_alias", None)) or name
                members[key] = value
                if self.is_omissible(value) and is_unset(sent, name, value, fields.get(name)):
                    unset.add(key)
                if (
                    key not in native
                    and getattr(fields.get(name), "exclude", None)
                    and not is_default(value, fields[name])
                ):
                    lost[key] = "excluded from its model's JSON"
        merged = {}
        for (key, each), (text, other) in zip(native.items(), plain.items(), strict=True):
            value = self.merged(members.get(key), each, other)
            if key is not text and key != text and not _is_usual_json({key: 0}, {text: 0}):
                key, self.has_own_json = text, True
            merged[key] = Unset(value) if key in unset else value
        return Partial(merged, lost=lost) if lost else merged


def _is_usual_json(native: Any, plain: Any) -> bool:
    import pydantic_core

    try:
        usual = pydantic_core.to_jsonable_python(native)
    except ValueError:
        return False
    if isinstance(native, set | frozenset) and isinstance(plain, list):
        return sorted(map(repr, usual)) == sorted(map(repr, plain))
    return bool(usual == plain)


def validated(payload: Payload, annotation: Any, adapter: Any, field: str) -> Any:
    """Raises `InvalidRequest`, which names `field`, if pydantic refuses the value."""
    import pydantic

    sent, form = payload, _form_of(payload)
    payload = payload.where("json")
    payload.value(field)  # Types that don't fit must not look like a refusal of one attempt.
    payload = payload.without_unset()
    if form.get("unvalidated") and sent.is_result and is_instance(sent, annotation):
        return with_marks(_constructed(payload, annotation, form, field), sent, field)
    faults: list[Any] = []
    for validate, is_lax in _attempts(payload, annotation, adapter, form):
        if is_lax and any(each["type"] in _STRICT_FAULTS for each in faults):
            break
        try:
            return with_marks(validate(), sent, field)
        except pydantic.ValidationError as error:
            faults = error.errors()
    place = "".join(f"[{each}]" if isinstance(each, int) else f".{each}" for each in faults[0]["loc"])
    if faults[0]["type"] == "missing":
        raise InvalidRequest(f"{field}{place} is missing: send it, or give it a default")
    raise misfit(field + place, faults[0]["input"], annotation, faults[0]["msg"])


def is_instance(payload: Payload, annotation: Any) -> bool:
    """True if the sender's value was of a class with the annotation's name."""
    kind = get_origin(annotation) or annotation
    return payload.types is not None and isinstance(kind, type) and payload.class_name == generic_class(kind).__name__


def _form_of(payload: Payload) -> dict[str, Any]:
    form = (*(payload.details(*RECORDS) or ()), None, None)[1]
    return form if isinstance(form, dict) else {}


def _constructed(payload: Payload, kind: Any, form: dict[str, Any], field: str) -> Any:
    """Gives each field its type, without the model's validators and constraints."""
    if not isinstance(payload.json, dict) or not hasattr(kind, "model_construct"):
        raise misfit(field, payload.json, kind, "it must be an object")
    members, given = payload.members(field), {}
    for name, each in kind.model_fields.items():
        if (key := (not form.get("byName") and each.serialization_alias) or name) in members:
            given[name] = members.pop(key).value(field)
            with contextlib.suppress(Exception):  # The sender has marked the field if it is wrong.
                given[name] = adapter_of(each.annotation).validate_python(given[name])
    if mapper_of(kind) is not None:
        return kind(**given)
    return kind.model_construct(**{name: each.value(field) for name, each in members.items()} | given)


def _attempts(
    payload: Payload, annotation: Any, adapter: Any, form: dict[str, Any]
) -> Iterator[tuple[Callable[[], Any], bool]]:
    """Yields the ways to validate a payload, and whether each overrides a strict model. Each copies the JSON."""

    def restored() -> Any:
        return _ValidationReader(payload).restored()

    is_row = isinstance(annotation, type) and getattr(annotation, "model_config", {}).get("table")
    # SQLModel validates a table's row only in `model_validate`, which has neither JSON nor names.
    as_python = (lambda it, **_: annotation.model_validate(it)) if is_row else adapter.validate_python
    as_json = (lambda it, **_: as_python(json.loads(it))) if is_row else adapter.validate_json
    if payload.details("model") is not None:
        is_own = is_instance(payload, annotation)
        by_name = bool(form.get("byName"))
        keys = {"by_name": by_name or not is_own, "by_alias": not (by_name and is_own)}
        if form.get("asPython"):
            yield (lambda: as_python(restored(), strict=False, **keys)), False
        else:
            yield (lambda: as_json(json.dumps(payload.json), **keys)), False
        if is_own:
            return
    if payload.types is not None:
        with contextlib.suppress(Exception):  # A validator may expect only JSON.
            value = _ValidationReader(payload).validated(functools.partial(as_python, by_name=True))
            yield (lambda: value), False
    yield (lambda: _with_bytes(as_python, payload.copy().json, by_name=True)), False
    yield (lambda: as_json(json.dumps(payload.json), by_name=True)), False
    yield (lambda: _with_bytes(as_python, payload.copy().json, by_name=True, strict=False)), True


class _SetMembers(list[Any]):
    """Stands for a `Set` of Node.js during validation, so that a field for a list gets the members in their order."""


class _ValidationReader(Reader):
    """Restores a value as the input of pydantic, which alone knows the type that each part needs."""

    def __init__(self, payload: Payload) -> None:
        super().__init__("the value", "json", True, [], False, payload.memo)
        self._payload = payload.copy()
        self._texts: dict[int, tuple[Any, Any]] = {}
        """Each instant of Node.js and its JSON, by the instant's id."""
        self._has_sets = False

    def restored(self) -> Any:
        return self.read(self._payload.json, self._payload.types)

    def validated(self, validate: Callable[[Any], Any]) -> Any:
        """A field that refuses an instant of Node.js gets its text. A field that takes any value gets a set."""
        value = _retried(validate, self.restored(), lambda fault: self._texts.get(id(fault["input"]), (0, None))[1])
        return _with_sets(value) if self._has_sets else value

    def _named(self, value: Any, name: str, inner: Any = None, *details: Any) -> Any:
        restored = super()._named(value, name, inner, *details[: 1 if name == "object" else None])
        if name in INSTANTS:
            self._texts[id(restored)] = restored, value
        elif type(restored) is Decimal and restored.is_finite() and abs(restored.adjusted()) > DIGITS_MAX:
            return value  # For an `int` or a `Fraction`, pydantic would compute all its digits.
        return restored

    def _node_set(self, members: list[Any]) -> Any:
        self._has_sets = True
        return _SetMembers(members)


def _with_sets(value: Any) -> Any:
    """Replaces each `_SetMembers` that validation has passed through."""
    if type(value) is _SetMembers:
        return set_of(value, "a field")
    if type(value) in (tuple, frozendict):
        return type(value)(_with_sets(list(value) if type(value) is tuple else dict(value)))
    if is_record(value):
        _with_sets(getattr(value, "__pydantic_extra__", None))
        for name, each in values_of(value).items():
            if (made := _with_sets(each)) is not each:
                object.__setattr__(value, name, made)
    elif isinstance(value, dict):
        value.update({key: made for key, each in value.items() if (made := _with_sets(each)) is not each})
    elif isinstance(value, list):
        value[:] = map(_with_sets, value)
    return value


def _with_bytes(validate: Callable[..., Any], value: Any, **options: bool) -> Any:
    """Decodes bytes that have come without types."""

    def decoded(fault: Any) -> bytes | None:
        if fault["type"] == "bytes_type" and isinstance(fault["input"], dict) and list(fault["input"]) == ["base64"]:
            with contextlib.suppress(TypeError, ValueError):
                return base64.b64decode(fault["input"]["base64"], validate=True)
        return None

    return _retried(functools.partial(validate, **options), value, decoded)


def _retried(validate: Callable[[Any], Any], value: Any, replacement: Callable[[Any], Any]) -> Any:
    """Validates again while `replacement` has another input for a part that pydantic refuses."""
    import pydantic

    while True:
        try:
            return validate(value)
        except pydantic.ValidationError as error:
            others = {id(it["input"]): other for it in error.errors() if (other := replacement(it)) is not None}
            if not others or (replaced := _replaced(value, others)) == value:
                raise
        value = replaced


def _replaced(value: Any, others: dict[int, Any]) -> Any:
    if id(value) in others:
        return others[id(value)]
    if type(value) is dict:
        return {others.get(id(key), key): _replaced(each, others) for key, each in value.items()}
    return type(value)(_replaced(each, others) for each in value) if isinstance(value, list) else value


def with_marks(model: Any, payload: Payload, field: str) -> Any:
    """Applies what the sender's own round trip has found. A path that the class no longer has is skipped."""
    if payload.types is None:
        return model
    if (missing := payload.missing()) and is_record(model):
        for name, each in fields_of(model).items():
            for key in read_keys(name, each):
                if key in missing and key not in payload.json:
                    _lose(model, name, Lost(not_arrived(f"{field}.{name}", missing[key])))
    form = _form_of(payload)
    if not (marks := {it: form[it] for it in ("unset", "unloaded", "lost") if isinstance(form.get(it), list)}):
        return model
    # The items of an array may share their marks. A private attribute has a mark, but no JSON.
    room, listed = _MARKS_PER_BYTE * (len(json.dumps(payload.json)) + 32), dict[int, list[Any]]()

    def member(value: Any, key: str | int) -> Any:
        if isinstance(key, str):
            return values_of(value)[key]
        if isinstance(value, MAPPINGS) and id(value) not in listed:
            listed[id(value)] = list(value.values())
        return listed.get(id(value), value)[key]

    for mark, paths in marks.items():
        for path in paths:
            if (room := room - 1 - (len(path) if isinstance(path, list | str | dict) else 0)) < 0:
                raise InvalidRequest(f"{field} doesn't fit its types, which mark too many fields: send plain data")
            with contextlib.suppress(AttributeError, LookupError, TypeError, ValueError):
                *outer, name = path
                record = functools.reduce(member, outer, model)
                if mark == "lost":
                    cause = f"the field {label(name)!r} of {type(record).__name__} in {field} has not arrived"
                    _lose(record, name, Lost(f"{cause}, because its JSON lacks or changes it: send it beside"))
                elif mark == "unloaded" and name in relationships_of(record.__class__):
                    detach(record)
                elif mark == "unset" and is_model(record):
                    record.__pydantic_fields_set__.discard(name)
    return model


def _lose(record: Any, name: str, lost: Lost) -> None:
    for own in (getattr(record, "__pydantic_private__", None), getattr(record, "__pydantic_extra__", None)):
        if own is not None and (name in own or name in getattr(record, "__private_attributes__", ())):
            own[name] = lost
            return
    if name in relationships_of(record.__class__) or (is_model(record) and name in fields_of(record)):
        vars(record)[name] = lost
    elif is_record(record) and not is_model(record):
        object.__setattr__(record, name, lost)


def misfit(field: str, value: Any, annotation: Any, why: str) -> InvalidRequest:
    name = annotation if get_origin(annotation) else getattr(annotation, "__name__", annotation)
    return InvalidRequest(f"{field} is {brief(value)}, which doesn't fit the annotation {name}: {why}")
