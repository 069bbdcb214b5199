"""Converts a payload to the type of an annotation. Where that says nothing, as `Any` does, the payload's types decide.

pydantic converts single values and its models. This module descends into containers and dataclasses itself, because
pydantic would also check, change or drop their plain members.
"""

import contextlib
import dataclasses
import json
import types
import typing
from collections import Counter, OrderedDict, abc, deque
from contextvars import ContextVar
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from typing import Annotated, Any, Literal, get_args, get_origin
from uuid import UUID

from ._annotations import evaluated, field_types
from ._errors import InvalidRequest
from ._models import adapter_of, is_instance, misfit, validated, with_marks
from ._packing import to_json
from ._payloads import DICTS, OTHER_MAPPINGS, RECORDS, SET_REMEDY, Lost, Payload, check_hashes, key_text
from ._records import dataclass_from, fields_of, is_same, read_keys
from ._rows import is_mapped, mapper_of
from ._type_trees import INSTANTS, label

_PLAIN = (Any, object, str, int, float, bool, list, dict, None, type(None))
_LISTS = (list, abc.Sequence, abc.MutableSequence, abc.Collection, abc.Iterable)
_COLLECTIONS: dict[Any, Any] = {abc.Set: set, abc.MutableSet: set} | {it: it for it in (tuple, set, frozenset, deque)}
_MAPS: dict[Any, Any] = {abc.Mapping: dict, abc.MutableMapping: dict} | {
    it: it for it in (dict, OrderedDict, Counter, *OTHER_MAPPINGS)
}
_RESTORED = (Decimal, UUID, date, time, datetime, timedelta, bytes, bytearray, memoryview, complex)
_QUALIFIERS = ("Required", "NotRequired", "ReadOnly", "Final")
_DESCENDED = (*_LISTS, *_COLLECTIONS, *_MAPS, typing.Union, types.UnionType)
_CHECKED = frozenset((str, int, float, bool, list, dict, frozendict, *_COLLECTIONS.values(), *_RESTORED))
_MESSAGE_LENGTH_MAX = 2_000


class UnknownClass(InvalidRequest):
    """No value can be converted to this annotation."""


def converted(payload: Payload, annotation: Any, field: str = "the value") -> Any:
    """Raises `InvalidRequest`, which names `field`, if the value can't become that type."""
    return Converter({}).convert(payload, annotation, field)


class Converter:
    """Converts payloads to annotated types. `names` are the local variables that annotations of fields may use.

    With `checks_plain`, it also refuses a wrong value for a type that needs no conversion, such as "7" for `int`.
    """

    def __init__(self, names: abc.Mapping[str, Any], *, checks_plain: bool = False) -> None:
        self._names, self._checks_plain = names, checks_plain
        self._fields: dict[type, dict[str, Any]] = {}

    def convert(self, payload: Payload, annotation: Any, field: str) -> Any:
        converter = self if (kind := substitute.get()) is None else kind(self._names)
        if isinstance(payload.json, dict | list):  # The memo is for one conversion.
            payload = Payload(payload.json, payload.types, payload.unannotated)
        try:
            return converter._convert(payload, annotation, field, False)
        except RecursionError:
            raise InvalidRequest(f"{field} is nested too deeply: flatten it") from None

    def is_plain(self, annotation: Any, outer: tuple[Any, ...] = ()) -> bool:
        """Returns True if values for this annotation are passed on without a check."""
        if annotation in _PLAIN or annotation in outer:
            return True
        annotation, outer = self._bare(annotation), (*outer, annotation)
        kind, inner = get_origin(annotation) or annotation, get_args(annotation)
        if kind is Literal:
            return all(type(each) in _PLAIN for each in inner)
        if _is_typed_dict(kind):
            inner = (*self._fields_of(annotation).values(), self._extra_items(annotation))
        elif _MAPS.get(kind) is dict:
            if inner and self._bare(inner[0]) in (int, float, bool):
                return False
        elif kind not in (*_LISTS, *_PLAIN, typing.Union, types.UnionType):
            return _is_abstract(kind) and kind not in _COLLECTIONS
        return all(self.is_plain(each, outer) for each in inner)

    def _convert(self, payload: Payload, written: Any, field: str, is_trial: bool) -> Any:
        """With `is_trial`, also checks plain values and unknown fields, in order to choose the member of a union."""
        if written is Any or (payload.types is not None and payload.is_lost):
            return payload.value(field)
        if payload.types is None and type(payload.json) is written and written in (str, int, float, bool):
            return payload.json
        value = self._as_type(payload, written, field, is_trial)
        if self._checks_plain and type(value) in _CHECKED and written not in _PLAIN:
            rules: list[Any] = []
            bare = self._bare(written, rules)
            # pydantic has got any other type with its rules.
            if rules and (bare in _PLAIN or (get_origin(bare) or bare) in _DESCENDED):
                kinds = (bare, *get_args(bare))
                is_float = type(value) is int and float in kinds and int not in kinds
                return _checked(float(value) if is_float else value, rules, written, field)
        return value

    def _as_type(self, payload: Payload, written: Any, field: str, is_trial: bool) -> Any:
        value = payload.json
        if not (is_trial or self._checks_plain) and self.is_plain(written):
            if payload.types is not None:
                with contextlib.suppress(InvalidRequest):
                    return self._convert(payload, written, field, True)
            return payload.value(field)
        annotation = self._bare(written)
        if len(subclasses := _subclasses_for(payload, annotation)) > 1:
            return Lost(f"{field} has not arrived, because several classes are named {payload.class_name}: rename one")
        if subclasses:
            written = annotation = subclasses[0]
        kind, inner = get_origin(annotation) or annotation, get_args(annotation)

        def member(each: Payload, annotation: Any, place: str) -> Any:
            return self._convert(each, annotation, field + place, is_trial)

        def need(condition: bool, what: str) -> None:
            if not condition:
                raise misfit(field, value, annotation, f"it must be {what}")

        need(kind not in (typing.Never, typing.NoReturn), "left out, for an object without other fields")
        if kind in (str, int, float, bool, type(None)):
            restored = payload.where("json").value(field)
            value = restored if kind is float and isinstance(restored, float) else value
            need(isinstance(value, int | float if kind is float else kind), "of that type")
            return value
        if kind in (typing.Union, types.UnionType):
            return self._choose_once(payload, inner, field, is_trial)
        if kind is Literal:
            matches = [each for each in inner if to_json(each) == value]
            need(bool(matches), "one of these values")
            return matches[0]
        if (kind in _MAPS or _is_typed_dict(kind)) and payload.details(*RECORDS) is not None:
            payload = payload.where("json")  # The annotation asks for the record's data.
        if kind in _MAPS:
            keys, values = (*inner, Any, Any)[:2]
            need((pairs := payload.items(field)) is not None, "an object")
            entries = [(self._key(k, keys, field), member(v, values, key_text(k.json))) for k, v in pairs or ()]
            built = _built(lambda: _mapping(_MAPS[kind], entries), field, value, annotation)
            need(len(built) == len(entries) or payload.types is None, "a dict whose keys differ as that type")
            kinds = (*DICTS, *OTHER_MAPPINGS) if kind is abc.Mapping else DICTS
            return payload.dict_of(built, field, kinds) if type(built) is dict else built
        is_named_tuple = isinstance(kind, type) and issubclass(kind, tuple) and hasattr(kind, "_fields")
        if kind in _LISTS or kind in _COLLECTIONS:
            need(isinstance(value, list), "a list")
            items = inner if kind is tuple and inner and ... not in inner else (inner[:1] or (Any,)) * len(value)
            need(len(items) == len(value), f"a list of {len(items)} items")
            members = [member(each, items[i], f"[{i}]") for i, each in payload.members(field).items()]
            return _built(lambda: _collection(_COLLECTIONS.get(kind, list), members, payload), field, value, annotation)
        if is_named_tuple or _is_typed_dict(kind) or _is_dataclass(kind):
            if is_named_tuple and isinstance(value, list):
                need(len(value) <= len(kind._fields), f"a list of {len(kind._fields)} items")
                parts = dict(zip(kind._fields, payload.members(field).values(), strict=False))
            else:
                need(isinstance(value, dict), "an object")
                parts = payload.members(field)
            fields, others = self._fields_of(annotation), self._extra_items(annotation)
            fits = parts.keys() >= kind.__required_keys__ if _is_typed_dict(kind) else parts.keys() <= fields.keys()
            need(fits or not is_trial, "an object with its fields")

            def part(name: str) -> Any:
                each = parts[name].copy() if hasattr(kind, "__post_init__") else parts[name]
                is_none = each.json is each.types is getattr(kind, name, ...) is None
                return None if is_none else member(each, fields.get(name, others), f".{label(name)}")

            given = {name: part(name) for name in parts}
            record = _built(lambda: _record(kind, given, payload), field, value, annotation)
            if hasattr(kind, "__post_init__") and payload.class_name == kind.__name__:
                # The sender's `__post_init__` has made these values already.
                for name in parts.keys() & {each.name for each in dataclasses.fields(kind)}:
                    if not _has_json(getattr(record, name, None), parts[name].json):
                        object.__setattr__(record, name, part(name))
            return payload.dict_of(record, field) if _is_typed_dict(kind) else with_marks(record, payload, field)
        if self.is_plain(annotation):
            return payload.value(field)
        # A function has returned the value, not the input of its validators.
        exact = annotation if payload.is_result else written
        if exact in _RESTORED:
            restored = payload.where("json").value(field)
            if type(restored) is exact or (type(restored) is Lost and payload.details(*INSTANTS) is not None):
                return restored
        if payload.is_result and is_instance(payload, kind) and hasattr(kind, "__pydantic_fields__"):
            try:
                return _validated(payload, annotation, field)
            except InvalidRequest as error:  # The model can't read its own JSON.
                return Lost(str(error))
        if is_trial and isinstance(value, dict) and hasattr(kind, "model_fields") and not is_instance(payload, kind):
            known = {key for name, each in kind.model_fields.items() for key in (name, *read_keys(name, each))}
            need(value.keys() <= known, "without other fields")
        if is_trial and kind in (date, datetime):  # pydantic takes each of them for the other.
            need(isinstance(value, str) and (len(value) == len("2030-01-01")) == (kind is date), "of that type")
        return _validated(payload, written if get_origin(written) is Annotated else annotation, field)

    def _choose_once(self, payload: Payload, choices: tuple[Any, ...], field: str, is_trial: bool) -> Any:
        """Each choice of a recursive union converts the same members, which would double the work at each level."""
        if not isinstance(payload.json, dict | list):
            return self._choose(payload, choices, field, is_trial)
        key = (id(payload.json), id(payload.types), payload.unannotated, is_trial, *map(id, choices))
        if key not in payload.memo:
            try:
                payload.memo[key] = self._choose(payload, choices, field, is_trial), None, payload.json, choices
            except InvalidRequest as error:
                payload.memo[key] = None, (type(error), str(error)), payload.json, choices
        value, refusal, *_ = payload.memo[key]
        if refusal:
            raise refusal[0](refusal[1])
        return value

    def _choose(self, payload: Payload, choices: tuple[Any, ...], field: str, is_trial: bool) -> Any:
        """Prefers the member that gives the value as it was sent, then the first plain one, then the first other."""
        if payload.json is None and type(None) in choices:
            return None
        choices = tuple(each for each in choices if type(each) is not sentinel)  # It is never sent.
        own = [each for each in choices if is_instance(payload, self._bare(each))]
        if own := own or [each for each in choices if _subclasses_for(payload, self._bare(each))]:
            choices = tuple(own)
        plain = [each for each in choices if self.is_plain(each) and each is not type(None)]
        typed = [each for each in choices if not self.is_plain(each)]
        errors, fitting = {}, []
        for choice in plain + typed if is_trial or plain or len(typed) > 1 else ():
            try:
                fitting.append(self._convert(payload, choice, field, True))
            except InvalidRequest as error:
                errors[id(choice)] = type(error), str(error)
                continue
            if payload.types is None or is_same(payload.where("json").value(field), fitting[-1]):
                return fitting[-1]
        if fitting:
            return fitting[0]
        for choice in () if is_trial else typed:
            try:
                return self._convert(payload, choice, field, False)
            except InvalidRequest as error:
                errors[id(choice)] = type(error), str(error)
        kind = UnknownClass if any(each is UnknownClass for each, _ in errors.values()) else InvalidRequest
        raise kind("; ".join(dict.fromkeys(why for _, why in errors.values()))[:_MESSAGE_LENGTH_MAX])

    def _key(self, key: Payload, annotation: Any, field: str) -> Any:
        field, kind = f"a key of {field}", self._bare(annotation)
        if kind is str and isinstance(key.json, int | float | None):
            return json.dumps(key.json)
        if isinstance(kind, type) and issubclass(kind, Enum) and key.types is None:
            key = Payload(next((each.value for each in kind if str(each.value) == key.json), key.json))
        if kind in (int, float, bool) and type(key.json) is not kind:
            return _validated(key, kind, field)
        return self.convert(key, annotation, field)

    def _fields_of(self, annotation: Any) -> dict[str, Any]:
        kind = get_origin(annotation) or annotation
        if kind not in self._fields:
            self._fields[kind] = field_types(kind, self._names)
        return {name: _filled(each, annotation) for name, each in self._fields[kind].items()}

    def _extra_items(self, annotation: Any) -> Any:
        """Returns the type of the fields that a record doesn't declare. Only a `TypedDict` can limit it."""
        kind = get_origin(annotation) or annotation
        if not _is_typed_dict(kind):
            return Any
        if getattr(kind, "__closed__", None):
            return typing.Never
        if (written := getattr(kind, "__extra_items__", typing.NoExtraItems)) is not typing.NoExtraItems:
            return _filled(evaluated(written, kind, self._names), annotation)
        inherited = (self._extra_items(_filled(each, annotation)) for each in getattr(kind, "__orig_bases__", ()))
        return next((each for each in inherited if each is not Any), Any)

    def _bare(self, annotation: Any, rules: list[Any] | None = None) -> Any:
        """Removes aliases, `NewType`, and wrappers such as `Annotated`, whose metadata it adds to `rules`."""
        kind = get_origin(annotation) or annotation
        if kind is Annotated and rules is not None:
            rules[:0] = get_args(annotation)[1:]
        if kind is Annotated or is_mapped(kind) or getattr(kind, "_name", None) in _QUALIFIERS:
            return self._bare((*get_args(annotation), Any)[0], rules)
        if type(kind).__name__ == "TypeAliasType":
            try:
                return self._bare(_filled(evaluated(kind.__value__, kind, self._names), annotation), rules)
            except NameError:
                return Any
        return self._bare(annotation.__supertype__, rules) if hasattr(annotation, "__supertype__") else annotation


substitute: ContextVar[type[Converter] | None] = ContextVar("substitute", default=None)
"""While it is set, all conversions use this class. See `unvalidated`."""


def _filled(annotation: Any, generic: Any) -> Any:
    """Replaces the type variables in `annotation` with the arguments of `generic`, such as `Page[Order]`."""
    given = dict(zip(getattr(get_origin(generic), "__parameters__", ()), get_args(generic), strict=False))
    if isinstance(annotation, typing.TypeVar):
        return given.get(annotation, Any)
    variables = getattr(annotation, "__parameters__", ()) if given and get_origin(annotation) else ()
    return annotation[tuple(given.get(each, Any) for each in variables)] if variables else annotation


def _is_abstract(kind: Any) -> bool:
    """Returns True for a type variable, a protocol and the like, which a JSON value may satisfy."""
    if not isinstance(kind, type) or getattr(kind, "_is_protocol", False):
        return True
    return kind.__module__ in ("collections.abc", "numbers", "typing_extensions")


def _is_typed_dict(kind: Any) -> bool:
    return hasattr(kind, "__required_keys__")


def _is_dataclass(kind: Any) -> bool:
    return dataclasses.is_dataclass(kind) and not hasattr(kind, "__pydantic_validator__")


def _subclasses_for(payload: Payload, annotation: Any) -> list[type]:
    """For a result: the imported subclasses of the annotated class that have the name of the sender's class."""
    if not payload.is_result or payload.details(*RECORDS) is None or is_instance(payload, annotation):
        return []
    kind, found = get_origin(annotation) or annotation, {}
    kinds = [kind] if dataclasses.is_dataclass(kind) or hasattr(kind, "__pydantic_fields__") else []
    for each in kinds:
        kinds += type.__subclasses__(each)
        if each.__name__ == payload.class_name:
            found[each.__module__] = each  # The latest counts, because `slots=True` defines a class twice.
    return list(found.values())


def _mapping(kind: Any, entries: list[tuple[Any, Any]]) -> Any:
    check_hashes([key for key, _ in entries])
    return kind(dict(entries))


def _collection(kind: Any, members: list[Any], payload: Payload) -> Any:
    if kind is deque:
        return deque(members, *payload.details("deque") or ())
    if kind not in (set, frozenset):
        return kind(members)
    try:
        check_hashes(members)
        made = kind(members)
    except TypeError as error:
        raise TypeError(f"{error}, so {SET_REMEDY}") from None
    if len(made) < len(members) and payload.details("Set") is not None:
        raise ValueError(f"some of its members are equal in Python, so {SET_REMEDY}")
    return made


def _record(kind: Any, given: dict[str, Any], payload: Payload) -> Any:
    if not _is_dataclass(kind):
        return kind(**given)
    is_whole = is_instance(payload, kind) and given.keys() >= fields_of(kind).keys()
    try:  # The `__init__` of a row would make its relationships empty.
        return dataclass_from(kind, given, calls_init=not is_whole or mapper_of(kind) is None)
    except Exception:
        if not (is_whole and payload.is_result):
            raise
    return dataclass_from(kind, given, calls_init=False)  # For example, `__init__` needs an `InitVar`.


def _checked(value: Any, rules: list[Any], written: Any, field: str) -> Any:
    """Applies the constraints and validators of `Annotated` to a converted value, and not to its members."""
    import pydantic

    parts = (type(value), *rules)
    try:
        adapter = _adapter(Annotated[parts])
    except Exception:  # The rules are for a union, as a discriminator is.
        return value
    try:
        return adapter.validate_python(value) if adapter else value
    except pydantic.ValidationError as error:
        raise misfit(field, value, written, error.errors()[0]["msg"]) from None


def _adapter(annotation: Any) -> Any:
    try:
        return adapter_of(annotation)
    except TypeError:  # `Annotated` may hold values that have no hash.
        return adapter_of.__wrapped__(annotation)


def _built(build: abc.Callable[[], Any], field: str, value: Any, annotation: Any) -> Any:
    try:
        return build()
    except (TypeError, ValueError, AssertionError) as error:
        raise misfit(field, value, annotation, str(error)) from error


def _has_json(value: Any, expected: Any) -> bool:
    try:
        return bool(to_json(value) == expected)
    except InvalidRequest:  # It can't be what the sender had.
        return False


def _validated(payload: Payload, annotation: Any, field: str) -> Any:
    if annotation in (bytearray, memoryview):
        return annotation(_validated(payload, bytes, field))
    if annotation is Decimal and payload.json in ("NaN", "Infinity", "-Infinity"):  # pydantic would refuse it.
        return Decimal(payload.json)
    if (adapter := _adapter(annotation)) is not None:
        return validated(payload, annotation, adapter, field)
    value = payload.where("json").value(field)
    bases = (
        each for each in (value, payload.json) if isinstance(annotation, type) and issubclass(annotation, type(each))
    )
    for base in bases:
        # A constructor of its own may take other parameters, so such a class gets the value of its base class.
        is_inherited = all(getattr(annotation, it) is getattr(type(base), it) for it in ("__new__", "__init__"))
        return annotation(base) if is_inherited and isinstance(base, str | int | float | list | dict) else base
    raise UnknownClass(f"{field} can't become a {annotation}: use a dataclass or a pydantic model, or pass an id")
