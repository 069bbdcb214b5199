"""Makes the payload of a value."""

import base64
import contextlib
import copy
import dataclasses
import functools
import inspect
import itertools
import json
import math
import sys
from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from pathlib import Path, PurePath, PureWindowsPath
from typing import Any, Literal
from uuid import UUID

from ._answer_json import DIGITS_MAX
from ._errors import InvalidRequest
from ._models import Dump, Hashed, Unset, adapter_of, dumps_of, validated
from ._payloads import FACTORIES, OTHER_MAPPINGS, SECRET_REMEDY, Lost, Partial, Payload, path_of
from ._records import (
    Change,
    attributes_of,
    changes,
    changes_beside_fields,
    class_of,
    dataclass_from,
    excluded_in,
    fields_of,
    is_equal,
    is_secret,
    values_of,
)
from ._remedies import remedy_for
from ._rows import mapper_of

Purpose = Literal["input", "note", "result"]
"""An input, such as arguments or a signal, is refused unless all of it arrives. A note, such as a status, is refused
only if it has no JSON. After a result the work is done, so what can't arrive is marked as lost."""

_EXACT_MAX = 2**53 - 1
"""A reader that stores JSON's numbers as doubles rounds larger integers."""
_TOO_LONG = 10**DIGITS_MAX
_PATH_LENGTH_MAX = 200
_INVALID = (2**63, 0)
"""The score of a form that its model refuses."""
_MARKS = {"set": "unset", "unloaded": "unloaded", "changed": "lost", "hidden": "lost"}

_Packed = tuple[Any, Any]
"""JSON and its types."""


def pack(value: Any, field: str = "the value", purpose: Purpose = "input") -> Payload:
    """Raises `InvalidRequest`, which names `field` and the path. Plain data is not copied."""
    if type(value) is Payload:
        return value
    if is_plain(value):
        return Payload(value)
    try:
        return Payload(*Packer(purpose).pack(value))
    except _Refusal as refusal:
        raise InvalidRequest(f"{field}{refusal.path[:_PATH_LENGTH_MAX]} {refusal}") from None
    except RecursionError:
        raise InvalidRequest(f"{field} can't be sent as JSON: it is nested too deeply, so flatten it") from None


def json_text(value: Any) -> str:
    """For the body of a request. Values outside its payloads, such as a `UUID` as a key, lose their types."""
    try:
        return _encoder.encode(value)
    except (TypeError, ValueError, RecursionError) as error:
        raise InvalidRequest(f"the value can't be sent as JSON: {error}") from None


_encoder = json.JSONEncoder(
    ensure_ascii=False, allow_nan=False, separators=(",", ":"), default=lambda it: pack(it, purpose="note").json
)


def check_size(payload: Payload, bytes_max: int, subject: str, remedy: str) -> None:
    """`subject` begins the message, such as "the status has"."""
    if (size := len(json_text(payload.json).encode(errors="backslashreplace"))) > bytes_max:
        error = InvalidRequest(f"{subject} {size} bytes; at most {bytes_max} are allowed: {remedy}")
        error.code = "TOO_LARGE"
        raise error


def to_json(value: Any) -> Any:
    """Returns a copy of the value's JSON."""
    return json.loads(json_text(pack(value, purpose="note").json))


def is_plain(value: Any) -> bool:
    """True if the value is its own JSON."""
    try:
        return _are_plain((value,))
    except RecursionError:
        return False


def _are_plain(values: Iterable[Any]) -> bool:
    for each in values:
        kind = type(each)
        if kind is str or kind is bool or each is None:
            continue
        if kind is int:
            if not -_EXACT_MAX <= each <= _EXACT_MAX:
                return False
        elif kind is dict:
            for key in each:
                if type(key) is not str:
                    return False
            if not _are_plain(each.values()):
                return False
        elif not (math.isfinite(each) if kind is float else kind is list and _are_plain(each)):
            return False
    return True


class _Refusal(Exception):
    path = ""


@dataclasses.dataclass
class _Uncarried:
    what: str
    remedy: str


def _unsendable(remedy: str) -> _Refusal:
    return _Refusal(f"can't be sent as JSON: {remedy}")


def _named(name: str, inner: Any = None, *details: Any) -> Any:
    return name if inner is None and not details else [name, inner, *details]


class Packer:
    def __init__(self, purpose: Purpose) -> None:
        self._purpose = purpose
        self._outer: set[int] = set()
        self._is_in_model = False

    def pack(self, value: Any) -> _Packed:
        kind: Any = type(value)
        if kind is str or kind is bool or value is None:
            return value, None
        if kind in _SCALARS:
            return _SCALARS[kind](self, value)
        if id(value) in self._outer:
            raise _unsendable("it contains itself, so remove that circular reference")
        self._outer.add(id(value))
        try:
            return _method_for(kind)(self, value)
        finally:
            self._outer.remove(id(value))

    def _members(self, members: Iterable[tuple[Any, Any]], form: str) -> _Packed:
        values, types = {}, {}
        for key, each in members:
            if type(each) is str:
                values[key] = each
                continue
            try:
                values[key], own = self.pack(each)
            except _Refusal as refusal:
                refusal.path = form.format(key) + refusal.path
                raise
            if own is not None:
                types[key] = own
        return values, types or None

    def _list(self, items: Iterable[Any]) -> _Packed:
        values, types = self._members(enumerate(items), "[{}]")
        if types is None:
            return list(values.values()), None
        groups: dict[str, list[int]] = {}
        first = next(iter(types.values()))
        for index, each in types.items():
            groups.setdefault("" if each is first or each == first else repr(each), []).append(index)
        by_group = {"*" if len(it) == len(values) else ",".join(map(str, it)): types[it[0]] for it in groups.values()}
        return list(values.values()), by_group

    def _collection(self, name: str, items: Iterable[Any], *details: Any) -> _Packed:
        values, types = self._list(items)
        return values, _named(name, types, *details)

    def _set(self, items: Iterable[Any], name: str) -> _Packed:
        """All processes must store the same arguments for a job, so the order can't depend on hashes."""
        packed = sorted((Payload(*self.pack(each)) for each in items), key=lambda it: (repr(it.json), repr(it.types)))
        return self._collection(name, packed)

    def _multi_dict(self, value: Any, get_all: str) -> _Packed:
        """For a mapping such as Django's `QueryDict`, whose `items` has only one of a key's values."""
        members = dict(value.items())
        for key, one in members.items():
            if len(every := getattr(value, get_all)(key)) > 1 and one in every:
                members[key] = _Uncarried("one of several values of its key", f"send the list from {get_all}()")
        return self._dict(members)

    def _dict(self, value: Mapping[Any, Any]) -> _Packed:
        members = value if type(value) is dict else dict(value.items())
        if all(type(key) is str for key in members):
            values, types = self._members(members.items(), "[{!r}]")
        else:
            values, types = self._with_keys(members)
        if isinstance(value, Partial) and not isinstance(types, list):
            lost = {key: ["lost", None, what] for key, what in value.lost.items() if key not in values}
            types = lost | (types or {}) or None
        elif type(value) in (OrderedDict, Counter, *OTHER_MAPPINGS):
            types = _named(type(value).__name__, types)
        elif isinstance(value, frozendict):
            types = _named("frozendict", types)
        elif isinstance(value, defaultdict) and (factory := value.default_factory) and factory in FACTORIES.values():
            types = _named("defaultdict", types, factory.__name__)
        return values, types

    def _with_keys(self, value: Mapping[Any, Any]) -> _Packed:
        try:
            keys = [self.pack(key) for key in value]
        except _Refusal as refusal:
            raise _Refusal(f"has a key that {refusal}") from None
        members, own = self._members(value.items(), "[{!r}]")
        packed = [Payload(each, own and own.get(key)) for key, each in members.items()]
        texts = {_key_text(key): _key_types(key, types) for key, types in keys if not isinstance(key, dict | list)}
        if len(texts) < len(keys):
            return self._collection("pairs", [[Payload(*key), each] for key, each in zip(keys, packed, strict=True)])
        values, inner = self._members(zip(texts, packed, strict=True), "[{!r}]")
        first = next(iter(texts.values()))
        if any(each != first for each in texts.values()):
            return values, ["keys", inner, {text: each for text, each in texts.items() if each is not None}]
        return values, inner if first is None else ["keys", inner, first]

    def _int(self, value: int) -> _Packed:
        if -_EXACT_MAX <= value <= _EXACT_MAX:
            return value, None
        if abs(value) < _TOO_LONG:
            return value, "bigint"
        return self._lost(f"an integer of more than {DIGITS_MAX:,} digits", "send its hex()", tells_reader=True)

    def _float(self, value: float) -> _Packed:
        return (value, None) if math.isfinite(value) else (json.dumps(value), "number")

    def _bytes(self, value: bytes | bytearray | memoryview) -> _Packed:
        types = "bytes" if type(value) is bytes else [type(value).__name__, "bytes"]
        return {"base64": base64.b64encode(value).decode()}, types

    def _memoryview(self, view: memoryview) -> _Packed:
        with contextlib.suppress(ValueError):  # It is released.
            if (view.format, view.ndim) in (("B", 1), ("c", 1)):
                return self._bytes(memoryview(view.tobytes()))
        return self._other(view)

    def _subclass(self, value: Any, base: type) -> _Packed:
        """An instance of a subclass is sent as its built-in class, if it equals that copy."""
        if (plain := _equal_copy(value, base)) is not None:
            return _METHODS[base](self, plain)
        what = f"an instance of {type(value).__name__} that doesn't equal its copy as a {base.__name__}"
        return self._lost(what, remedy_for(value) or f"convert it to a plain {base.__name__}", tells_reader=True)

    def _clock(self, value: datetime | time) -> _Packed:
        name, text, zone = type(value).__name__, value.isoformat(), None
        if value.tzinfo is not None:
            text = text[:-6] + "Z" if text.endswith("+00:00") else text  # as schemas in Node.js expect it
            zone = getattr(value.tzinfo, "key", None) or getattr(value.tzinfo, "zone", None)  # ZoneInfo, or pytz
            if zone is None and self._purpose == "input" and value.tzinfo.utcoffset(None) is None:
                raise _Refusal("has a time zone without a name, which won't arrive: use a ZoneInfo, or UTC")
        return text, [name, None, zone, 1] if value.fold else name if zone is None else [name, None, zone]

    def _path(self, value: PurePath) -> _Packed:
        pure = "PureWindowsPath" if isinstance(value, PureWindowsPath) else "PurePosixPath"
        return str(value), "Path" if isinstance(value, Path) else pure

    def _unset(self, field: Unset) -> _Packed:
        value, types = self.pack(field.value)
        return value, _named("unset", types)

    def _enum(self, member: Enum) -> _Packed:
        value, types = self.pack(member.value)
        if self._purpose == "result":
            types = ["member", types, path_of(type(member))]
        return value, types if isinstance(member, str | int | float) else ["object", types, type(member).__name__]

    def _dataclass(self, record: Any) -> _Packed:
        try:
            fields = {name: getattr(record, name) for name in fields_of(record)}
        except Exception as error:
            return self._unreadable(record, error)
        if sentinel in map(type, fields.values()):
            fields = {name: each for name, each in fields.items() if not _is_left_out(record, name, each)}
        values, types = self._members(fields.items(), ".{}")
        made: dict[str, Any] = {}
        if attributes := attributes_of(record):
            with contextlib.suppress(Exception):  # Then the receiver can't make them either.
                made = attributes_of(dataclass_from(type(record), copy.deepcopy(fields)))
        types = ["dataclass", types, type(record).__name__]
        has_more = attributes or mapper_of(record.__class__) is not None
        return values, self._marked(types, {}, changes_beside_fields(record, made)) if has_more else types

    def _unreadable(self, record: Any, error: Exception) -> _Packed:
        """For example, for an expired row without a session."""
        cause = type(error).__name__
        return self._lost(f"an instance of {type(record).__name__} ({cause})", f"{cause}: {error}")

    def _model(self, model: Any) -> _Packed:
        try:
            first = next(dumps := dumps_of(model))
        except Exception as error:
            for name, each in values_of(model).items():  # pydantic fails for some times, such as the NaT of pandas.
                if isinstance(each, datetime) and _equal_copy(each, datetime) is None:
                    what = f"an instance of {type(model).__name__} whose field {name!r} is a {type(each).__name__}"
                    return self._lost(what, remedy_for(each) or "convert that to a plain datetime", tells_reader=True)
            return self._unreadable(model, error)
        return self._best_form(model, itertools.chain([first], dumps))

    def _best_form(self, model: Any, dumps: Iterable[Dump]) -> _Packed:
        """Takes the first form from which the model's own class restores it, or else the one that loses least."""
        best: tuple[tuple[int, int], Payload, list[Change]] | None = None
        for payload, has_own_json in self._payloads_of(model, dumps):
            if (found := _round_trip(model, payload)) is None:
                # The model may be only for output. A receiver that needs it will refuse it.
                best = best or (_INVALID, payload, list(excluded_in(model)))
                continue
            avoidable = [each.kind for each in found if each.kind not in ("hidden", "unloaded")]
            score = (avoidable.count("changed") + avoidable.count("dict"), len(avoidable))
            if best is None or score < best[0]:
                best = score, payload, found
                if has_own_json and _needs_types(model, payload, found):
                    payload.types[-1]["needsTypes"] = True
            if not avoidable:
                break
        assert best
        score, payload, found = best
        if score == _INVALID and self._purpose == "result":
            payload.types[-1]["unvalidated"] = True
            found = _round_trip(model, payload.where("lost")) or found
        return payload.json, self._marked(payload.types[:-1], payload.types[-1], found)

    def _marked(self, types: list[Any], form: dict[str, Any], found: Iterable[Change]) -> list[Any]:
        """Adds the form to a record's types, with what the receiver must know about its changes."""
        for change in found:
            if change.problem and self._purpose == "input":
                refusal = _Refusal(change.problem)
                refusal.path = change.place
                raise refusal
            if mark := _MARKS.get(change.kind):
                path = [each.key for each in change.path]
                while path and not isinstance(path[-1], str):
                    path.pop()
                form.setdefault(mark, []).append(path)
        return [*types, form] if form else types

    def _payloads_of(self, model: Any, dumps: Iterable[Dump]) -> Iterator[tuple[Payload, bool]]:
        seen = []
        for dump, form, has_own_json in dumps:
            was_in_model, self._is_in_model = self._is_in_model, True
            try:
                packed = self.pack(dump)
            finally:
                self._is_in_model = was_in_model
            if packed not in seen:
                seen.append(packed)
                for mode in ({}, {"asPython": True}):
                    yield Payload(packed[0], ["model", packed[1], class_of(model).__name__, form | mode]), has_own_json

    def _other(self, value: Any) -> _Packed:
        name = type(value).__name__
        if is_secret(value):  # pydantic would write asterisks.
            return self._lost("a secret", SECRET_REMEDY, tells_reader=True)
        if hasattr(type(value), "values_list"):
            return self._lost(f"a {name}", "send list(rows.values()), or the ids of the rows", tells_reader=True)
        if is_lazy_plural(value):
            return self._lost("a lazy plural without its number", "fill it in with % or format()", tells_reader=True)
        if issubclass(type(value), getattr(sys.modules.get("django.utils.functional"), "Promise", ())):
            with contextlib.suppress(TypeError):  # It is not a lazy string.
                return self.pack(value + "")
        if type(value) not in (object, Lost):
            with contextlib.suppress(Exception):
                dump = (adapter := adapter_of(value.__class__)).dump_python(value, mode="json", warnings=False)
                if not _is_changed_by(adapter, value, dump):
                    values, types = self.pack(dump)
                    # A reader without a model's class gets the model's JSON.
                    return values, ["object", types, name] if self._is_in_model else ["object", types, name, True]
        if inspect.isawaitable(value) or isinstance(value, Iterator):  # Its work is not done.
            raise _unsendable(f"await the {name}" if inspect.isawaitable(value) else f"make a list of the {name}")
        if isinstance(value, Lost):
            return self._lost("a lost value", repr(value))
        remedy = remedy_for(value) or f"convert the {name} to a string, number, list, dict or dataclass"
        return self._lost(f"an instance of {name}", remedy, tells_reader=True)

    def _lost(self, what: str, remedy: str, *, tells_reader: bool = False) -> _Packed:
        if self._purpose != "result":
            raise _unsendable(f"it is {what}, so {remedy}" if tells_reader else remedy)
        return None, ["lost", None, what, remedy] if tells_reader else ["lost", None, what]


def is_lazy_plural(value: Any) -> bool:
    """True for a text from Django's `ngettext_lazy` that is empty until it is formatted."""
    return hasattr(type(value), "_get_number_value") and type(value).__module__.startswith("django.")


def _equal_copy(value: Any, base: Any) -> Any:
    """Returns what to send for an instance of a subclass of `base`, or None if that differs from it."""
    with contextlib.suppress(Exception):
        if base not in _COPIES:  # Its method reads a subclass as well.
            return value if type(value).__eq__ is base.__eq__ or value == base(value) else None
        made = _COPIES[base](value)
        is_nan = made.is_nan() if base is Decimal else made != made
        return made if is_nan or value == made else None
    return None


def _is_left_out(record: Any, name: str, value: Any) -> bool:
    return type(value) is sentinel and value is fields_of(record)[name].default


def _is_changed_by(adapter: Any, value: Any, dump: Any) -> bool:
    """True if pydantic makes another value from its own JSON, as for a pattern with flags."""
    kind: Any = type(value)
    with contextlib.suppress(Exception):  # The receiver then gets an error, or has another annotation.
        return kind.__eq__ is not object.__eq__ and not is_equal(value, adapter.validate_python(dump))
    return False


def _round_trip(model: Any, payload: Payload) -> list[Change] | None:
    """None if the model's own class refuses the payload."""
    try:
        return list(changes(model, validated(payload, type(model), adapter_of(model.__class__), "")))
    except Exception:
        return None


def _needs_types(model: Any, payload: Payload, found: list[Change]) -> bool:
    """True if only JSON mode reverses the model's serializers. A library without types validates in Python mode."""
    untyped = None if payload.types[-1].get("asPython") else _round_trip(model, Payload(payload.json))
    return any(each.kind == "changed" and each not in found for each in untyped or ())


def _key_text(key: Any) -> str:
    return key if isinstance(key, str) else json.dumps(key)


def _key_types(key: Any, types: Any) -> Any:
    if isinstance(key, str):
        return types
    return "literal" if types in (None, "bigint") else ["literal", None, types]


_Method = Callable[[Packer, Any], _Packed]

_COPIES: dict[type, Callable[[Any], Any]] = {
    str: str.__str__,
    int: int.__int__,
    float: float.__float__,
    complex: complex.__complex__,
    datetime: lambda it: datetime.combine(datetime.date(it), datetime.timetz(it)),
    time: lambda it: time(it.hour, it.minute, it.second, it.microsecond, it.tzinfo, fold=it.fold),
    date: lambda it: date(it.year, it.month, it.day),
    timedelta: timedelta.__pos__,
    Decimal: Decimal,
    UUID: lambda it: UUID(int=it.int),
    bytes: lambda it: memoryview(it).tobytes(),
    bytearray: bytearray,
}
"""Each makes an instance of exactly that class from one of a subclass."""
_SCALARS: dict[type, _Method] = {
    str: lambda _, it: (it, None),
    int: Packer._int,
    float: Packer._float,
    complex: lambda _, it: (repr(it).strip("()"), "complex"),
    datetime: Packer._clock,
    time: Packer._clock,
    date: lambda _, it: (it.isoformat(), "date"),
    timedelta: lambda _, it: (adapter_of(timedelta).dump_python(it, mode="json"), "timedelta"),
    Decimal: lambda _, it: (str(it), "Decimal"),
    UUID: lambda _, it: (str(it), "UUID"),
    bytes: Packer._bytes,
    bytearray: Packer._bytes,
    memoryview: Packer._memoryview,
    Payload: lambda _, it: (it.json, it.types),
}
_METHODS: dict[type, _Method] = {
    **_SCALARS,
    dict: Packer._dict,
    frozendict: Packer._dict,
    list: Packer._list,
    tuple: lambda self, it: self._collection("tuple", it),
    deque: lambda self, it: self._collection("deque", it, *([] if it.maxlen is None else [it.maxlen])),
    set: lambda self, it: self._set(it, "set"),
    frozenset: lambda self, it: self._set(it, "frozenset"),
    Hashed: lambda self, it: self._set(it.members, it.name),
    PurePath: Packer._path,
    Unset: Packer._unset,
    _Uncarried: lambda self, it: self._lost(it.what, it.remedy, tells_reader=True),
}


@functools.lru_cache(maxsize=1024)
def _method_for(kind: type) -> _Method:
    if issubclass(kind, Enum):
        return Packer._enum
    if issubclass(kind, Mapping) and (names := [it for it in ("getlist", "getall", "get_list") if hasattr(kind, it)]):
        return lambda self, it: self._multi_dict(it, names[0])
    if issubclass(kind, Sequence) and hasattr(kind, "_asdict"):  # such as SQLAlchemy's `Row`
        return _METHODS[tuple]
    if issubclass(kind, getattr(sys.modules.get("http.cookies"), "Morsel", ())):  # Its items lack the cookie's value.
        return Packer._other
    if base := next((each for each in kind.__mro__ if each in _METHODS), None):
        return _METHODS[base] if base is kind else lambda self, it: self._subclass(it, base)
    if hasattr(kind, "__pydantic_fields__"):
        return Packer._model
    if dataclasses.is_dataclass(kind):
        return Packer._dataclass
    return Packer._dict if issubclass(kind, Mapping) else Packer._other
