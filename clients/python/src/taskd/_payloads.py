"""A payload is a value's JSON, and the types that restore the value from it. docs/internals/payloads.md has the format.

Only the classes that this module names are ever made from a payload's types. A result may also name an enum's member.
"""

import base64
import contextlib
import json
import reprlib
import sys
from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, replace
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from pathlib import Path, PurePosixPath, PureWindowsPath
from typing import Any, Literal, NoReturn
from uuid import UUID

from ._errors import InvalidRequest

Unannotated = Literal["json", "lost", "refused"]
"""What becomes of an instance of the user's class where no annotation names that class.

"lost" is for results. A record becomes the dict of its fields, an enum's member is restored if its class is imported,
and any other instance becomes `Lost`.
"""

FACTORIES = {each.__name__: each for each in (list, dict, set, int, float, str, bool, Decimal, Counter)}
"""Those of a `defaultdict` that a payload can name."""
RECORDS = ("model", "dataclass")
CLASSES = (*RECORDS, "object")
"""The types whose first detail is the name of a class."""

SECRET_REMEDY = "let the code that needs it read it from its settings, or send its get_secret_value()"

_WITH_MEMBERS = ("lostMembers", "hiddenMembers", "instance")
"""The types of Node.js whose details are the name of a class, and the members that the JSON lacks."""
_CONVERSIONS = ("toString", "valueOf")

_MISFITS = (TypeError, ValueError, ArithmeticError, LookupError, OSError, RecursionError)


class Lost:
    """Stands for a part of a result that has not arrived. Any use but `repr` raises `InvalidRequest`."""

    __slots__ = ("_why",)

    def __init__(self, why: str) -> None:
        self._why = why

    def __repr__(self) -> str:
        return f"<lost: {self._why}>"

    def _refuse(self, *_: object, **__: object) -> NoReturn:
        raise InvalidRequest(self._why)

    def __getattr__(self, name: str) -> NoReturn:
        if name.startswith("_"):  # Libraries probe for such names.
            raise AttributeError(name)
        self._refuse()

    __bool__ = __eq__ = __hash__ = __str__ = __format__ = __call__ = __getitem__ = __contains__ = _refuse
    __len__ = __int__ = __float__ = __lt__ = __le__ = __gt__ = __ge__ = _refuse
    __add__ = __radd__ = __sub__ = __rsub__ = __mul__ = __rmul__ = __truediv__ = __rtruediv__ = _refuse


class Partial(dict[Any, Any]):
    """A dict that lacks lost fields. Asking for one of them raises `InvalidRequest`, but iterating works."""

    def __init__(self, members: Any = (), field: str = "", lost: Mapping[str, str] | None = None) -> None:
        super().__init__(members)
        self._field, self.lost = field, dict(lost or {})
        """What each lost field was."""

    def __contains__(self, key: object) -> bool:
        if not (is_here := super().__contains__(key)) and key in self.lost:
            raise InvalidRequest(not_arrived(f"{self._field}[{key!r}]", self.lost[str(key)]))
        return is_here

    def __getitem__(self, key: Any) -> Any:
        self.__contains__(key)
        return super().__getitem__(key)

    def get(self, key: Any, default: Any = None) -> Any:
        return self[key] if key in self else default


def not_arrived(field: str, what: str = "a value", remedy: str = "return data in its place") -> str:
    return f"{field} has not arrived, because it was {what}: {remedy}"


def path_of(kind: type) -> str:
    return f"{str(kind.__module__).replace('__mp_main__', '__main__')}:{kind.__qualname__}"


def imported(path: str) -> Any:
    """Returns the class with this `path_of`, or None. It imports nothing, and executes no code."""
    module, _, names = _checked(path, str).partition(":")
    found = sys.modules.get(module)
    for name in names.split("."):
        found = getattr(found, "__dict__", {}).get(name)
    return found if issubclass(type(found), type) else None


@dataclass(slots=True)
class Payload:
    json: Any
    types: Any = None
    unannotated: Unannotated = "json"

    @staticmethod
    def of(fields: Mapping[str, Any], name: str) -> Payload:
        """Reads a payload field of the HTTP API."""
        return Payload(fields.get(name), fields.get(f"{name}Types"))

    def fields(self, name: str) -> dict[str, Any]:
        return {name: self.json} if self.types is None else {name: self.json, f"{name}Types": self.types}

    def where(self, unannotated: Unannotated) -> Payload:
        return Payload(self.json, self.types, unannotated)

    def copy(self) -> Payload:
        if not isinstance(self.json, dict | list):
            return self
        return Payload(json.loads(json.dumps(self.json)), self.types, self.unannotated)

    def value(self, field: str = "the value", *, maps: bool = False) -> Any:
        """Raises `InvalidRequest`, which names `field`. With `maps`, a `Map` of Node.js becomes a dict."""
        if self.types is None:
            return self.json
        return Reader(field, self.unannotated, maps, [], self.unannotated == "lost").read(self.json, self.types)

    def details(self, *names: str) -> list[Any] | None:
        """Returns the details of the outermost type that has one of these names."""
        types = self.types
        while isinstance(types, list) and len(types) > 1 and types[0] not in names:
            types = types[1]
        if isinstance(types, list):
            return types[2:] if len(types) > 1 else None
        return [] if types in names else None

    @property
    def class_name(self) -> object:
        """The name of the user's class of which the value was an instance."""
        return (self.details(*CLASSES) or [None])[0]

    @property
    def is_result(self) -> bool:
        """True if the work is done, so that the reader must not refuse what the sender's own classes have made."""
        return self.unannotated == "lost"

    @property
    def is_lost(self) -> bool:
        is_hollow = self.json == {} and bool(self.details("lostMembers", "lostSymbols"))
        return is_hollow or self.details("lost", "secret") is not None

    def missing(self) -> dict[str, str]:
        """Returns the lost fields that an object's JSON lacks, each with what it was."""
        types, lost = self.types, dict[str, str]()
        while isinstance(types, list) and len(types) > 1:
            lost |= _missing(self.json, types)
            types = types[1]
        return lost | _missing(self.json, types)

    def dict_of(self, members: dict[Any, Any], field: str) -> dict[Any, Any]:
        """Gives converted members the class of the dict that was sent."""
        for name in ("OrderedDict", "Counter", "defaultdict"):
            if (details := self.details(name)) is not None:
                members = Payload(members, [name, None, *details]).value(field)
        return Partial(members, field, lost) if (lost := self.missing()) else members

    def members(self, field: str) -> dict[Any, Payload]:
        """For an object or an array: its members, by their keys or indexes."""
        given = self.json.items() if isinstance(self.json, dict) else enumerate(self.json)
        members = {key: Payload(each, None, self.unannotated) for key, each in given}
        if (types := self.types) is not None:
            while isinstance(types, list) and len(types) > 1:
                types = types[1]
            try:
                for key, each in _typed_members(self.json, types) if isinstance(types, dict) else ():
                    members[key].types = each
            except _MISFITS as error:
                raise _misfit(field, self.json, types, error) from None
        return members

    def items(self, field: str) -> list[tuple[Payload, Payload]] | None:
        """Returns the keys and values of a dict or a `Map`. None if the JSON has another form."""
        if isinstance(self.json, dict):
            types = (self.details("keys") or [None])[0]
            try:
                return [(Payload(*_key(k, types), self.unannotated), v) for k, v in self.members(field).items()]
            except _MISFITS as error:
                raise _misfit(f"a key of {field}", list(self.json), types, error) from None
        if self.details("pairs", "Map") is None or not _are_pairs(self.json):
            return None
        return [(it[0], it[1]) for it in (each.members(field) for each in self.members(field).values())]

    def without_unset(self) -> Payload:
        """Leaves out the fields that the sender's models had not set. `value` must have accepted the types."""
        return Payload(*_without_unset(self.json, self.types), self.unannotated)


def shown_value(fields: Mapping[str, Any], name: str) -> Any:
    """For the attributes of an answer, where one bad payload must not hide all else."""
    if f"{name}Types" not in fields:
        return fields.get(name)
    try:
        return Payload.of(fields, name).value(f"the field {name}")
    except InvalidRequest as error:
        return Lost(str(error))


def _misfit(field: str, value: Any, types: Any, error: Exception) -> InvalidRequest:
    cause = f"{field} is {reprlib.repr(value)}, which doesn't fit its types {reprlib.repr(types)} ({error})"
    return InvalidRequest(f"{cause}: let the sender correct the types, or leave them out")


@dataclass(slots=True)
class Reader:
    field: str
    unannotated: Unannotated
    maps: bool
    path: list[str | int]
    has_enums: bool

    @property
    def _place(self) -> str:
        return self.field + "".join(f"[{key!r}]" for key in self.path)

    def read(self, value: Any, types: Any) -> Any:
        """Never changes `value`, because each conversion of a payload reads it again."""
        if types is None:
            return value
        try:
            if type(types) is str:
                return self._named(value, types)
            if type(types) is not dict:
                return self._named(value, *_checked(types, list))
            restored = _checked(value, dict | list).copy()
            for key, each in _typed_members(value, types):
                self.path.append(key)
                restored[key] = self.read(value[key], each)
                self.path.pop()
            return Partial(restored, self._place, lost) if (lost := _missing(value, types)) else restored
        except InvalidRequest:
            raise
        except _MISFITS as error:
            raise _misfit(self._place, value, types, error) from None

    def _named(self, value: Any, name: str, inner: Any = None, *details: Any) -> Any:
        if make := _SCALARS.get(_checked(name, str)):
            return make(value, *details)
        if name in CLASSES:
            return self._instance(value, name, inner, details[0])
        if name == "lost":
            return Lost(not_arrived(self._place, *details[:2]))
        if name == "secret":
            return Lost(not_arrived(self._place, "a secret", SECRET_REMEDY))
        value = self.read(value, inner)
        if name == "member" and self.has_enums and (kind := imported(details[0])) and issubclass(kind, Enum):
            with contextlib.suppress(ValueError):  # A deploy may have removed the member.
                return kind(value)
        if name == "lostMembers" and isinstance(value, dict) and not value:  # such as `Headers`
            return Lost(not_arrived(self._place, f"an instance of {details[0]}"))
        if name == "lostSymbols" and isinstance(value, dict) and not value:
            return Lost(
                not_arrived(self._place, "an object, and its keys were symbols", "send its content under names")
            )
        if lost := _missing(value, [name, inner, *details]):
            return Partial(value, self._place, getattr(value, "lost", {}) | lost)
        if name in _CONTAINERS:
            base, make = _CONTAINERS[name]
            # `_hashed` may have kept the pairs of a dict.
            return value if base is dict and isinstance(value, Lost | list) else make(_checked(value, base), *details)
        if name in ("set", "frozenset"):
            return self._hashed(set if name == "set" else frozenset, _checked(value, list), inner)
        if name == "keys":
            pairs = [[self.read(*_key(key, details[0])), each] for key, each in _checked(value, dict).items()]
            return self._hashed(dict, pairs, details[0])
        if name == "pairs" or (name == "Map" and self.maps):
            if not _are_pairs(value):
                raise ValueError("it has no pairs")
            return self._hashed(dict, value, inner)
        return value

    def _instance(self, value: Any, name: str, inner: Any, kind: str) -> Any:
        cause, remedy = f"an instance of {kind}, which needs an annotation", f"annotate it as {kind}"
        if self.unannotated == "refused":
            raise InvalidRequest(f"{self._place} is {cause}: {remedy}, or send plain data")
        value = replace(self, unannotated="json").read(value, inner)
        if self.unannotated == "json" or name in RECORDS or isinstance(value, Enum):
            return value
        why = f"{self._place} was {cause}: {remedy} in the function's return type, or in returns="
        if _name_of(inner) == "member" and not self.path:  # No placeholder can notice a test with `is`.
            raise InvalidRequest(why)
        return Lost(why)

    def _hashed(self, make: Callable[[Any], Any], members: list[Any], types: Any) -> Any:
        """An instance of the user's class has no hash once it has become a dict or `Lost`."""
        try:
            return make(members)
        except TypeError, InvalidRequest:
            if types is None:
                raise
        if self.unannotated == "json":
            return members
        return Lost(
            f"{self._place} had instances of your class as members or keys, so it needs an annotation: give it one"
        )


def _typed_members(value: Any, types: dict[str, Any]) -> Iterator[tuple[Any, Any]]:
    if isinstance(value, dict):
        for key, each in types.items():
            if key in value:
                yield key, each
            elif _name_of(each) not in ("undefined", "lost"):
                raise ValueError(f"it has no field {key!r}")
        return
    seen = set()  # Otherwise short types could cause endless work.
    for group, each in types.items():
        for index in range(len(value)) if group == "*" else map(int, group.split(",")):
            if index in seen or not 0 <= index < len(value):
                raise ValueError(f"item {index} is missing, or has types twice")
            seen.add(index)
            yield index, each


def _missing(value: Any, types: Any) -> dict[str, str]:
    if not isinstance(value, dict):
        return {}
    if isinstance(types, dict):
        if types.keys() <= value.keys():
            return {}
        absent = ((key, each) for key, each in types.items() if key not in value)
        return {key: str(each[2]) for key, each in absent if type(each) is list and each[2:] and each[0] == "lost"}
    match types:
        case [name, _, label, [*members]] if name in _WITH_MEMBERS:
            absent_names = (each for each in map(str, members) if each not in value.keys())  # noqa: SIM118
            return {each: f"a member of {label}" for each in absent_names if each not in _CONVERSIONS}
        case ["lostSymbols", _, *keys]:
            return {f"Symbol({key})": "under a symbol" for key in keys}
    return {}


def _name_of(types: Any) -> Any:
    return types[0] if isinstance(types, list) else types


def _key(text: str, all_types: Any) -> tuple[Any, Any]:
    """Returns the JSON and the types of a dict's key."""
    types = all_types.get(text) if isinstance(all_types, dict) else all_types
    if _name_of(types) != "literal":
        return text, types
    return json.loads(text), types[2] if isinstance(types, list) else None


def _without_unset(value: Any, types: Any) -> tuple[Any, Any]:
    if types == "secret":  # Validation gets the mask, and the model's form marks the field as lost.
        return value, None
    if isinstance(types, list) and len(types) > 1 and types[0] not in (*_SCALARS, "lost"):
        value, inner = _without_unset(value, types[1])
        return value, [types[0], inner, *types[2:]]
    if not isinstance(types, dict):
        return value, types
    kept, kept_types = value.copy(), {}
    for group, each in types.items():
        for key, _ in _typed_members(value, {group: each}):
            if _name_of(each) == "unset" and isinstance(value, dict):
                del kept[key]
            else:
                kept[key], kept_types[group] = _without_unset(value[key], each)
    return kept, {group: each for group, each in kept_types.items() if each is not None} or None


def _checked(value: Any, kind: Any) -> Any:
    if not isinstance(value, kind) or isinstance(value, bool):
        raise TypeError(f"{reprlib.repr(value)} has the wrong type")
    return value


def _are_pairs(value: Any) -> bool:
    return isinstance(value, list) and all(isinstance(each, list) and len(each) == 2 for each in value)


def _bytes(value: Any) -> bytes:
    if isinstance(value, str):  # The server shows a whole payload of UTF-8 as text.
        return value.encode()
    return base64.b64decode(_checked(_checked(value, dict)["base64"], str), validate=True)


def _number(value: Any) -> float:
    return float(value if value in ("NaN", "Infinity", "-Infinity") else _checked(value, int | float))


def _zone(key: str) -> Any:
    from zoneinfo import ZoneInfo  # Its import is slow.

    return ZoneInfo(_checked(key, str))


def _datetime(text: str, zone: str | None = None, fold: int = 0) -> datetime:
    given = datetime.fromisoformat(_checked(text, str))
    if zone is None:
        return given.replace(fold=fold) if fold else given
    local = given.replace(tzinfo=_zone(zone), fold=fold)
    # The sender may have other rules for the zone. The instant counts.
    return local if local.utcoffset() == given.utcoffset() else given.astimezone(local.tzinfo)


def _time(text: str, zone: str | None = None, fold: int = 0) -> time:
    given = time.fromisoformat(_checked(text, str))
    return given.replace(tzinfo=given.tzinfo if zone is None else _zone(zone), fold=fold)


def _timedelta(text: str) -> timedelta:
    import pydantic_core

    duration: timedelta = pydantic_core.SchemaValidator({"type": "timedelta"}).validate_python(_checked(text, str))
    return duration


def _from_text(make: Callable[[str], Any]) -> Callable[[Any], Any]:
    return lambda text: make(_checked(text, str))


_SCALARS: dict[str, Callable[..., Any]] = {
    **{each.__name__: _from_text(each) for each in (Decimal, UUID, Path, PurePosixPath, PureWindowsPath)},
    "bytes": _bytes,
    "bigint": lambda value: _checked(value, int),
    "number": _number,
    "date": _from_text(date.fromisoformat),
    "datetime": _datetime,
    "time": _time,
    "timedelta": _timedelta,
}

_CONTAINERS: dict[str, tuple[type, Callable[..., Any]]] = {
    "bytearray": (bytes, bytearray),
    "tuple": (list, tuple),
    "deque": (list, deque),
    "OrderedDict": (dict, OrderedDict),
    "Counter": (dict, Counter),
    "defaultdict": (dict, lambda items, factory: defaultdict(FACTORIES[factory], items)),
}
"""What each is made from, and how."""
