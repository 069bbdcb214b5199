"""A payload is a value's JSON, and the types that restore the value from it. docs/internals/payloads.md has the format.

Only the classes that this module names are ever made from a payload's types. A result may also name an enum's member.
"""

import base64
import contextlib
import dataclasses
import itertools
import json
import reprlib
import sys
from collections import ChainMap, Counter, OrderedDict, defaultdict, deque
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass
from datetime import date
from decimal import Decimal
from enum import Enum
from pathlib import Path, PurePosixPath, PureWindowsPath
from types import MappingProxyType
from typing import Any, Literal, NoReturn
from uuid import UUID

from ._answer_json import gap_in
from ._clocks import OutOfReach, read_datetime, read_instant, read_time, read_timedelta
from ._errors import InvalidRequest
from ._type_trees import (
    INSTANTS,
    LENGTH_MAX,
    NAMES_MAX,
    Memo,
    as_in_0_6,
    indexes,
    label,
    layers,
    listed_dates,
    lost_fields,
    name_of,
    typed_members,
)

Unannotated = Literal["json", "lost", "refused"]
"""What becomes of an instance of the user's class where no annotation names that class.

"lost" is for results. A record becomes the dict of its fields, an enum's member is restored if its class is imported,
and any other instance becomes `Lost`.
"""

FACTORIES = {each.__name__: each for each in (list, dict, set, int, float, str, bool, Decimal, Counter)}
"""Those of a `defaultdict` that a payload can name."""
DICTS = (OrderedDict, Counter, defaultdict)
OTHER_MAPPINGS = (frozendict, MappingProxyType, ChainMap)
"""Like `DICTS`, they keep their class."""
RECORDS = ("model", "dataclass")
CLASSES = (*RECORDS, "object")
"""The types whose first detail is the name of a class."""

SECRET_REMEDY = "let the code that needs it read it from its settings, or send its get_secret_value()"

SET_REMEDY = "annotate it as a list"

_SAME_HASH_MAX = 256
_PATH_ENDS = 6
"""A message has this many keys from each end of a long path."""
_KEY_LENGTH_MAX = 100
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
        self._field, self.lost = field, lost or {}
        """What each lost field was. A field that the dict has is not lost."""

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


class _Brief(reprlib.Repr):
    def repr_dict(self, members: dict[Any, Any], level: int) -> str:
        """The base class would sort all keys."""
        return super().repr_dict(dict(itertools.islice(members.items(), self.maxdict + 1)), level)


brief = _Brief(maxlevel=3).repr


def key_text(key: Any) -> str:
    """A key in a path. It is short, because each member below it has a copy."""
    if isinstance(key, str):
        return f"[{key[:_KEY_LENGTH_MAX]!r}]"
    return f"[{key}]" if type(key) is int and key.bit_length() < 64 else f"[{brief(key)[:_KEY_LENGTH_MAX]}]"


def check_hashes(keys: Collection[Any]) -> None:
    """The hash of a number is predictable, and a set or dict takes quadratic time for keys with the same hash."""
    if len(keys) <= _SAME_HASH_MAX:
        return
    crowds = {each: set[Any]() for each, count in Counter(map(hash, keys)).items() if count > _SAME_HASH_MAX}
    for key in keys if crowds else ():
        if (crowd := crowds.get(hash(key))) is not None:
            crowd.add(key)
            if len(crowd) > _SAME_HASH_MAX:
                raise ValueError(f"more than {_SAME_HASH_MAX} of its keys have the same hash, so send them as a list")


def path_of(kind: type) -> str:
    return f"{str(kind.__module__).replace('__mp_main__', '__main__')}:{kind.__qualname__}"


def imported(path: str) -> Any:
    """Returns the class with this `path_of`, or None. It imports nothing, and executes no code."""
    module, _, names = label(_checked(path, str)).partition(":")
    found = sys.modules.get(module)
    for name in names.split("."):
        found = getattr(found, "__dict__", {}).get(name)
    return found if issubclass(type(found), type) else None


@dataclass(slots=True)
class Payload:
    json: Any
    types: Any = None
    unannotated: Unannotated = "json"
    memo: Memo = dataclasses.field(default_factory=dict, compare=False, repr=False)
    """Shared with the payloads of its members."""
    given: Payload | None = dataclasses.field(default=None, compare=False, repr=False)
    """What the caller has given, if this payload also has generated fields."""

    @staticmethod
    def of(fields: Mapping[str, Any], name: str) -> Payload:
        """Reads a payload field of the HTTP API. Raises `InvalidRequest` if Python couldn't parse it."""
        value, types = fields.get(name), fields.get(f"{name}Types")
        if gap := gap_in(value) or gap_in(types):
            raise InvalidRequest(f"the field {name} has {gap}")
        try:
            if types is not None and fields.get(f"{name}TypesAreOld"):
                types = as_in_0_6(types)
            return Payload(value, listed_dates(value) if types == "dates" else types)
        except RecursionError:
            raise InvalidRequest(f"the field {name} is nested too deeply: flatten it") from None

    def fields(self, name: str) -> dict[str, Any]:
        return {name: self.json} if self.types is None else {name: self.json, f"{name}Types": self.types}

    def where(self, unannotated: Unannotated) -> Payload:
        return Payload(self.json, self.types, unannotated, self.memo)

    def copy(self) -> Payload:
        if not isinstance(self.json, dict | list):
            return self
        return Payload(json.loads(json.dumps(self.json)), self.types, self.unannotated, self.memo)

    def value(self, field: str = "the value") -> Any:
        """Raises `InvalidRequest`, which names `field`."""
        if self.types is None:
            return self.json
        return Reader(field, self.unannotated, False, [], self.is_result, self.memo).read(self.json, self.types)

    def details(self, *names: str) -> list[Any] | None:
        """Returns the details of the outermost type that has one of these names."""
        types, names_left = self.types, NAMES_MAX
        while isinstance(types, list) and len(types) > 1 and names_left:
            if types[0] in names:
                return types[2:LENGTH_MAX]
            types, names_left = types[1], names_left - 1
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
        is_invalid = self.json is None and self.details("Date") is not None
        return is_hollow or is_invalid or self.details("lost", "secret") is not None

    def missing(self) -> Mapping[str, str]:
        """Returns the lost fields of an object, each with what it was. Those that its JSON has are not lost."""
        found: list[Any] = [lost for each in layers(self.types) if (lost := lost_fields(self.json, each, self.memo))]
        return ChainMap(*found) if found else {}

    def dict_of(self, members: dict[Any, Any], field: str, kinds: tuple[type, ...] = DICTS) -> Any:
        """Gives converted members the class of the mapping that was sent, if that is one of `kinds`."""
        if self.types is None:
            return members
        for kind in kinds:
            if (details := self.details(kind.__name__)) is not None:
                return Payload(members, [kind.__name__, None, *details]).value(field)
        return Partial(members, field, lost) if (lost := self.missing()) else members

    def members(self, field: str) -> dict[Any, Payload]:
        """For an object or an array: its members, by their keys or indexes."""
        given = self.json.items() if isinstance(self.json, dict) else enumerate(self.json)
        members = {key: Payload(each, None, self.unannotated, self.memo) for key, each in given}
        if self.types is not None:
            *_, types = layers(self.types)
            try:
                for key, each in typed_members(self.json, types, self.memo) if isinstance(types, dict) else ():
                    members[key].types = each
            except _MISFITS as error:
                raise _misfit(field, self.json, types, error) from None
        return members

    def items(self, field: str) -> list[tuple[Payload, Payload]] | None:
        """Returns the keys and values of a dict or a `Map`. None if the JSON has another form."""
        if isinstance(self.json, dict):
            types, members = (self.details("keys") or [None])[0], self.members(field)
            try:
                return [(Payload(*_key(k, types), self.unannotated, self.memo), v) for k, v in members.items()]
            except _MISFITS as error:
                raise _misfit(f"a key of {field}", list(self.json), types, error) from None
        if self.details("pairs", "Map") is None or not _are_pairs(self.json):
            return None
        return [(it[0], it[1]) for it in (each.members(field) for each in self.members(field).values())]

    def without_unset(self) -> Payload:
        """Leaves out the fields that the sender's models had not set. `value` must have accepted the types."""
        return Payload(*_without_unset(self.json, self.types, self.memo), self.unannotated, self.memo)


def shown_value(fields: Mapping[str, Any], name: str) -> Any:
    """For the attributes of an answer, where one bad payload must not hide all else."""
    if f"{name}Types" not in fields and not gap_in(fields.get(name)):
        return fields.get(name)
    try:
        return Payload.of(fields, name).value(f"the field {name}")
    except InvalidRequest as error:
        return Lost(str(error))


def _misfit(field: str, value: Any, types: Any, error: Exception) -> InvalidRequest:
    cause = f"{field} is {brief(value)}, which doesn't fit its types {brief(types)} ({label(str(error))})"
    return InvalidRequest(f"{cause}: let the sender correct the types, or leave them out")


@dataclass(slots=True)
class Reader:
    field: str
    unannotated: Unannotated
    maps: bool
    """Whether a `Map` of Node.js becomes a dict."""
    path: list[str | int]
    has_enums: bool
    memo: Memo = dataclasses.field(default_factory=dict)
    _names: int = 0
    """The number of names around the types that are being applied to one value."""

    @property
    def _place(self) -> str:
        if len(self.path) <= 2 * _PATH_ENDS:
            return self.field + "".join(map(key_text, self.path))
        ends = self.path[:_PATH_ENDS], self.path[-_PATH_ENDS:]
        return self.field + "…".join("".join(map(key_text, each)) for each in ends)

    def read(self, value: Any, types: Any) -> Any:
        """Never changes `value`, because each conversion of a payload reads it again."""
        if types is None:
            return value
        names = self._names
        try:
            if type(types) is str:
                return self._named(value, types)
            if type(types) is dict:
                self._names = 0
                restored = _checked(value, dict | list).copy()
                for key, each in typed_members(value, types, self.memo):
                    self.path.append(key)
                    restored[key] = self.read(value[key], each)
                    self.path.pop()
            elif names < NAMES_MAX:
                self._names += 1
                restored = self._named(value, *_checked(types, list)[:LENGTH_MAX])
            else:
                raise ValueError("too many names are nested")
            if type(value) is dict and (lost := lost_fields(restored, types, self.memo)):
                layered: list[Any] = [lost, getattr(restored, "lost", {})]
                return Partial(restored, self._place, ChainMap(*layered))
            return restored
        except InvalidRequest:
            raise
        except _MISFITS as error:
            raise _misfit(self._place, value, types, error) from None
        finally:
            self._names = names

    def _named(self, value: Any, name: str, inner: Any = None, *details: Any) -> Any:
        if make := _SCALARS.get(_checked(name, str)):
            return make(value, *details)
        if name in INSTANTS:
            try:
                return read_instant(None if value is None and name == "Date" else _checked(value, str))
            except OutOfReach as error:
                return self._lost(*error.args)
        if name in CLASSES:
            return self._instance(value, name, inner, label(details[0]), details[1:] == (True,))
        if name == "lost":
            return self._lost(*map(label, details[:2]))
        if name == "secret":
            return self._lost("a secret", SECRET_REMEDY)
        value = self.read(value, inner)
        if name == "member" and self.has_enums and (kind := imported(details[0])) and issubclass(kind, Enum):
            with contextlib.suppress(ValueError):  # A deploy may have removed the member.
                return kind(value)
        if name == "lostMembers" and isinstance(value, dict) and not value:  # such as `Headers`
            return self._lost(f"an instance of {label(details[0])}")
        if name == "lostSymbols" and isinstance(value, dict) and not value:
            return self._lost("an object, and its keys were symbols", "send its content under names")
        if name in _CONTAINERS:
            base, make = _CONTAINERS[name]
            # `_hashed` may have kept the pairs of a dict.
            return value if base is dict and isinstance(value, Lost | list) else make(_checked(value, base), *details)
        if name == "Set":
            return self._node_set(_checked(value, list))
        if name in ("set", "frozenset"):
            return self._hashed(set if name == "set" else frozenset, _checked(value, list), value, inner)
        if name == "keys":
            pairs = [[self.read(*_key(key, details[0])), each] for key, each in _checked(value, dict).items()]
            return self._hashed(dict, pairs, [key for key, _ in pairs], details[0])
        if name == "pairs" or (name == "Map" and self.maps):
            if not _are_pairs(value):
                raise ValueError("it has no pairs")
            return self._hashed(dict, value, [key for key, _ in value], inner)
        return value

    def _lost(self, *what_and_remedy: str) -> Lost:
        return Lost(not_arrived(self._place, *what_and_remedy))

    def _instance(self, value: Any, name: str, inner: Any, kind: str, is_opaque: bool) -> Any:
        """With `is_opaque`, the JSON alone must not pass for the instance."""
        cause, remedy = f"an instance of {kind}, which needs an annotation", f"annotate it as {kind}"
        if (unannotated := self.unannotated) == "refused":
            raise InvalidRequest(f"{self._place} is {cause}: {remedy}, or send plain data")
        self.unannotated = "json"
        try:
            value = self.read(value, inner)
        finally:
            self.unannotated = unannotated
        if unannotated == "json" and is_opaque:
            return Lost(f"{self._place} was {cause}: {remedy}, or send plain data")
        if unannotated == "json" or name in RECORDS or isinstance(value, Enum):
            return value
        why = f"{self._place} was {cause}: {remedy} in the function's return type, or in returns="
        if name_of(inner) == "member" and not self.path:  # No placeholder can notice a test with `is`.
            raise InvalidRequest(why)
        return Lost(why)

    def _node_set(self, members: list[Any]) -> Any:
        return set_of(members, self._place)

    def _hashed(self, make: Callable[[Any], Any], members: list[Any], keys: list[Any], types: Any) -> Any:
        """An instance of the user's class has no hash once it has become a dict or `Lost`."""
        try:
            check_hashes(keys)
            return make(members)
        except InvalidRequest as error:
            return Lost(f"{self._place} had a member or key that is lost: {label(str(error))}")
        except TypeError:
            if types is None:
                raise
        if self.unannotated == "json":
            return members
        return Lost(
            f"{self._place} had instances of your class as members or keys, so it needs an annotation: give it one"
        )


def set_of(members: list[Any], field: str) -> set[Any] | Lost:
    """Makes a `Set` of Node.js, which may have objects as members, or both 1 and `true`."""
    with contextlib.suppress(TypeError, ValueError, InvalidRequest):
        check_hashes(members)
        if len(made := set(members)) == len(members):
            return made
    return Lost(not_arrived(field, "a Set whose members a set of Python can't hold", SET_REMEDY))


def _key(text: str, all_types: Any) -> tuple[Any, Any]:
    """Returns the JSON and the types of a dict's key."""
    types = all_types.get(text) if isinstance(all_types, dict) else all_types
    if name_of(types) != "literal":
        return text, types
    return json.loads(text), types[2] if isinstance(types, list) else None


def _without_unset(value: Any, types: Any, memo: Memo) -> tuple[Any, Any]:
    if types == "secret":  # Validation gets the mask, and the model's form marks the field as lost.
        return value, None
    if isinstance(types, list) and len(types) > 1 and types[0] not in (*_SCALARS, *INSTANTS, "lost", "secret"):
        value, inner = _without_unset(value, types[1], memo)
        return value, [types[0], inner, *types[2:LENGTH_MAX]]
    if not isinstance(types, dict):
        return value, types
    kept, kept_types = value.copy(), {}
    if isinstance(value, dict):
        for key, each in typed_members(value, types, memo):
            if name_of(each) == "unset":
                del kept[key]
            else:
                kept[key], kept_types[key] = _without_unset(value[key], each, memo)
    else:
        for group, each in types.items():
            for index in indexes(group, len(value)):
                kept[index], kept_types[group] = _without_unset(value[index], each, memo)
    return kept, {group: each for group, each in kept_types.items() if each is not None} or None


def _checked(value: Any, kind: Any) -> Any:
    if not isinstance(value, kind) or isinstance(value, bool):
        raise TypeError(f"{brief(value)} has the wrong type")
    return value


def _are_pairs(value: Any) -> bool:
    return isinstance(value, list) and all(isinstance(each, list) and len(each) == 2 for each in value)


def _bytes(value: Any) -> bytes:
    if isinstance(value, str):  # The server shows a whole payload of UTF-8 as text.
        return value.encode()
    return base64.b64decode(_checked(_checked(value, dict)["base64"], str), validate=True)


def _number(value: Any) -> float:
    return float(value if value in ("NaN", "Infinity", "-Infinity") else _checked(value, int | float))


def _from_text(make: Callable[..., Any], details_max: int = 0) -> Callable[..., Any]:
    return lambda text, *details: make(_checked(text, str), *details[:details_max])


_SCALARS: dict[str, Callable[..., Any]] = {
    **{each.__name__: _from_text(each) for each in (complex, Decimal, UUID, Path, PurePosixPath, PureWindowsPath)},
    "bytes": _bytes,
    "bigint": lambda value: _checked(value, int),
    "number": _number,
    "date": _from_text(date.fromisoformat),
    "datetime": _from_text(read_datetime, 2),
    "time": _from_text(read_time, 2),
    "timedelta": _from_text(read_timedelta),
}

_CONTAINERS: dict[str, tuple[type, Callable[..., Any]]] = {
    "bytearray": (bytes, bytearray),
    "memoryview": (bytes, memoryview),
    "tuple": (list, tuple),
    "deque": (list, deque),
    **{each.__name__: (dict, each) for each in (OrderedDict, Counter, frozendict, MappingProxyType)},
    "ChainMap": (dict, lambda items: ChainMap(items)),
    "defaultdict": (dict, lambda items, factory: defaultdict(FACTORIES[factory], items)),
}
"""What each is made from, and how."""
