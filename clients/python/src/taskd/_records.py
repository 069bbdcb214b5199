"""Reads and compares *records*, which are dataclasses and pydantic's models."""

import dataclasses
import functools
from collections import deque
from collections.abc import Iterator
from datetime import datetime, time, timedelta
from decimal import Decimal
from types import CodeType, FunctionType
from typing import Any, Literal, NamedTuple, get_args, get_origin

from ._payloads import SECRET_REMEDY, Lost
from ._rows import blank, has_changed, is_stored, relationships_of

SCALARS = frozenset((str, int, float, bool, type(None)))
SEQUENCES = (list, tuple, deque)
MAPPINGS = (dict, frozendict)

_CONSTANT_FACTORIES = (str, bytes, int, float, bool, Decimal, timedelta)
_CHANGED = "will arrive with another value, because it changes when its model is dumped and validated again"
_BESIDE = "so its value won't arrive: send it beside the model"
_EXCLUDED = f"is excluded from the model's JSON, {_BESIDE}"
_UNDECLARED = "is no field of its dataclass, so its value won't arrive: declare it, for example with field(init=False)"
_RELATED = "is a relationship, so its rows won't arrive: send ids, and load the rows"
SECRET = f"is a secret, so its value won't arrive: {SECRET_REMEDY}"


@functools.lru_cache(maxsize=1024)
def _kind_of(kind: type) -> str | None:
    """Cached, because looking up an attribute of a model's class is slow."""
    if hasattr(kind, "model_fields"):
        return "wrapper" if getattr(kind, "__pydantic_root_model__", False) else "model"
    return "dataclass" if dataclasses.is_dataclass(kind) else None


def is_model(value: Any) -> bool:
    return _kind_of(value.__class__) in ("model", "wrapper")


def is_wrapper(value: Any) -> bool:
    """True for a `RootModel`, whose JSON is that of its only field."""
    return _kind_of(value.__class__) == "wrapper"


def is_record(value: Any) -> bool:
    return _kind_of(value.__class__) is not None


def is_secret(value: Any) -> bool:
    return hasattr(type(value), "get_secret_value")


def class_of(value: Any) -> type:
    """Returns `Page` for an instance of the model `Page[Order]`."""
    return generic_class(type(value))


def generic_class(kind: type) -> type:
    return getattr(kind, "__pydantic_generic_metadata__", {}).get("origin") or kind


def fields_of(record: Any) -> dict[str, Any]:
    """Returns pydantic's `FieldInfo` or the `Field` of a dataclass, by name."""
    fields = getattr(record, "__pydantic_fields__", None)
    return _dataclass_fields(record if isinstance(record, type) else type(record)) if fields is None else fields


@functools.lru_cache(maxsize=1024)
def _dataclass_fields(kind: Any) -> dict[str, Any]:
    return {each.name: each for each in dataclasses.fields(kind) if each.name not in relationships_of(kind)}


def dataclass_from(kind: Any, given: dict[str, Any], *, calls_init: bool = True) -> Any:
    fields = kind.__dataclass_fields__
    passed = {name: each for name, each in given.items() if calls_init and name in fields and fields[name].init}
    record = kind(**passed) if calls_init else blank(kind)
    for name, each in given.items():
        if name in fields and name not in passed:
            object.__setattr__(record, name, each)
    return record


def attributes_of(record: Any) -> dict[str, Any]:
    """Returns the state outside the fields: a model's private attributes, or what a dataclass has set on itself."""
    if is_model(record):
        return record.__pydantic_private__ or {}
    kind = type(record)
    return {
        name: each
        for name, each in getattr(record, "__dict__", {}).items()
        if name not in kind.__dataclass_fields__
        and name not in relationships_of(kind)
        and not name.startswith(("__", "_sa_"))
        and not isinstance(getattr(kind, name, None), functools.cached_property)
    }


def values_of(record: Any) -> dict[str, Any]:
    """Reads a model's `__dict__`, because the attribute of a deprecated field warns."""
    if is_model(record):
        own = vars(record)
        return {name: own[name] for name in fields_of(record) if name in own} | (record.model_extra or {})
    return {name: getattr(record, name) for name in fields_of(record) if hasattr(record, name)}


def read_keys(name: str, field: Any) -> list[str]:
    """Returns the keys under which pydantic reads a field by default."""
    alias = getattr(field, "validation_alias", None) or name
    return [each for each in getattr(alias, "choices", (alias,)) if isinstance(each, str)]


def has_factory(field: Any) -> bool:
    return field.default_factory not in (None, dataclasses.MISSING)


def _is_constant(factory: Any) -> bool:
    """True for a type such as `int`, and for a function that reads nothing, such as `lambda: ["user"]`."""
    if not isinstance(factory, FunctionType):
        return factory in _CONSTANT_FACTORIES
    code = factory.__code__
    has_inputs = code.co_names or code.co_freevars or code.co_argcount or code.co_kwonlyargcount
    return not has_inputs and not any(isinstance(each, CodeType) for each in code.co_consts)


def is_default(value: Any, field: Any) -> bool:
    """True for a default that is the same at any time. Of a factory that may vary, only an empty value counts."""
    if not has_factory(field):
        return is_same(value, field.default) and getattr(value, "model_fields_set", None) == getattr(
            field.default, "model_fields_set", None
        )
    if _is_constant(field.default_factory):
        return is_same(value, field.default_factory())
    if not is_record(value):
        return isinstance(value, (*SEQUENCES, *MAPPINGS, set, frozenset)) and not value
    fields = fields_of(value)
    is_untouched = not getattr(value, "model_fields_set", None)
    return is_untouched and all(is_default(each, fields[name]) for name, each in values_of(value).items())


def is_unset(record: Any, name: str, value: Any, field: Any) -> bool:
    """True if the field should arrive unset. One with a single `Literal` tells the classes of a union apart."""
    if name in getattr(record, "__pydantic_fields_set__", (name,)) or field is None:
        return False
    is_tag = get_origin(field.annotation) is Literal and len(get_args(field.annotation)) == 1
    return not is_tag and is_default(value, field)


class Step(NamedTuple):
    key: str | int
    """The name of a record's field, or the position of an item or of a dict's value."""
    text: str


class Change(NamedTuple):
    path: tuple[Step, ...]
    kind: Literal["coerced", "set", "unloaded", "dict", "changed", "hidden"]
    """Only the last three are losses. A record that arrives as a "dict" has at least its data."""
    problem: str = ""

    @property
    def place(self) -> str:
        return "".join(each.text for each in self.path)


def is_same(one: Any, other: Any) -> bool:
    """Unlike `==`, it also compares types."""
    return one is other or all(each.kind in ("set", "unloaded") for each in changes(one, other))


def changes(sent: Any, arrived: Any, path: tuple[Step, ...] = ()) -> Iterator[Change]:
    kind, other = type(sent), type(arrived)
    if Lost in (kind, other):
        yield Change(path, "changed", _CHANGED)
    elif is_record(sent):
        if class_of(sent) is class_of(arrived):
            yield from _changes_of_record(sent, arrived, path)
            return
        yield Change(path, "dict" if isinstance(arrived, dict) else "changed", other_class(sent, arrived))
        if isinstance(arrived, dict) and len(arrived) < len(fields_of(sent)):
            yield Change(path, "coerced")
    elif isinstance(sent, MAPPINGS) and isinstance(arrived, MAPPINGS) and sent.keys() == arrived.keys():
        if isinstance(sent, dict) != isinstance(arrived, dict):
            yield Change(path, "coerced")
        for index, (key, each) in enumerate(arrived.items()):
            if not _is_same_scalar(sent[key], each):
                yield from changes(sent[key], each, (*path, Step(index, f"[{key!r}]")))
    elif isinstance(sent, SEQUENCES) and isinstance(arrived, SEQUENCES) and len(sent) == len(arrived):
        if kind is not other:
            yield Change(path, "coerced")
        for index, (one, each) in enumerate(zip(sent, arrived, strict=True)):
            if not _is_same_scalar(one, each):
                yield from changes(one, each, (*path, Step(index, f"[{index}]")))
    elif kind is other:
        if not is_equal(sent, arrived):
            yield Change(path, "changed", SECRET if is_secret(sent) else _CHANGED)
    elif is_equal(sent, arrived) or (_is_json(sent) and not _is_json(arrived)):  # A field was never validated.
        yield Change(path, "coerced")
    else:
        yield Change(path, "changed", other_class(sent, arrived))


def other_class(sent: Any, arrived: Any) -> str:
    kind, other = type(sent).__name__, type(arrived).__name__
    return f"is sent as {kind}, but will arrive as {other}: annotate it as {kind}, or pass a value of the type {other}"


def _changes_of_record(sent: Any, arrived: Any, path: tuple[Step, ...]) -> Iterator[Change]:
    fields, got = fields_of(sent), values_of(arrived)
    now_set = getattr(arrived, "__pydantic_fields_set__", ())

    def at(name: str) -> tuple[Step, ...]:
        return (*path, Step(name, f".{name}"))

    for name, value in values_of(sent).items():
        if name in now_set and is_unset(sent, name, value, fields.get(name)):
            yield Change(at(name), "set")
        if name not in got:
            yield Change(at(name), "changed", _CHANGED)
        elif _is_same_scalar(value, got[name]):
            continue
        elif not getattr(fields.get(name), "exclude", False):
            yield from changes(value, got[name], at(name))
        elif not is_same(value, got[name]):
            yield Change(at(name), "hidden", _EXCLUDED)
    yield from changes_beside_fields(sent, attributes_of(arrived), path)


def changes_beside_fields(sent: Any, attributes: dict[str, Any], path: tuple[Step, ...] = ()) -> Iterator[Change]:
    """`attributes` are those of the record that arrives."""
    for name, value in attributes_of(sent).items():
        # A lock or a client that each instance makes for itself is never equal to another.
        hash_of: object = type(value).__hash__
        is_own = type(value) is type(attributes.get(name)) and hash_of is object.__hash__
        if name not in attributes or not (is_own or is_same(value, attributes[name])):
            problem = f"is private, {_BESIDE}" if is_model(sent) else _UNDECLARED
            yield Change((*path, Step(name, f".{name}")), "hidden", problem)
    for name in relationships_of(sent.__class__):
        at, related = (*path, Step(name, f".{name}")), vars(sent).get(name)
        if type(related) is Lost or (has_changed(sent, name) if is_stored(sent) else related):
            yield Change(at, "hidden", _RELATED)
        elif is_stored(sent):
            yield Change(at, "unloaded", _RELATED if related else "")


def excluded_in(model: Any) -> Iterator[Change]:
    """For a model that can't read its own JSON, so that there is nothing to compare."""
    fields = fields_of(model)
    for name, value in values_of(model).items():
        if getattr(fields.get(name), "exclude", False) and not is_default(value, fields[name]):
            yield Change((Step(name, f".{name}"),), "hidden", _EXCLUDED)


def _is_same_scalar(one: Any, other: Any) -> bool:
    return type(one) is type(other) and type(one) in SCALARS and one == other


def _is_json(value: Any) -> bool:
    return type(value) in SCALARS or type(value) in (list, dict)


def is_equal(one: Any, other: Any) -> bool:
    if isinstance(one, float | Decimal) and str(one) == str(other) and type(one) is type(other):  # also NaN
        return True
    if isinstance(one, datetime | time) and isinstance(other, datetime | time):
        # Times in a repeated hour are never equal across zones.
        return _clock_of(one) == _clock_of(other)
    try:
        return bool(one == other)
    except Exception:  # such as for an array of NumPy, which has no truth value
        return True


def _clock_of(value: datetime | time) -> object:
    return value.isoformat(), value.fold, getattr(value.tzinfo, "key", None)
