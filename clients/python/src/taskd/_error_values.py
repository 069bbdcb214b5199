"""Packs and reads the values in the fields of an error. docs/internals/payloads.md has their types."""

import contextlib
import dataclasses
import functools
import inspect
import json
import re
from collections import deque
from collections.abc import Callable, Iterable, Mapping
from enum import Enum
from typing import Any

from ._errors import InvalidRequest
from ._model import Json
from ._models import is_instance
from ._packing import Packer, json_text
from ._payloads import Lost, Payload, Reader, imported, not_arrived, path_of
from ._records import is_record
from ._stand_ins import REMEDY, Headers, Namespace, StandIn, is_message, stored_form
from ._values import converted

KEYS_MAX = 190
"""The server keeps 200 keys of an object, and an error has some of its own."""
_USEFUL_HEADER = re.compile(r"^(retry-after|content-type$|location$|(x-)?rate-?limit)|request-?id$", re.IGNORECASE)
"""The server keeps no other header: see src/base/credentials.ts."""
_RESPONSE = ("status_code", "ok", "reason", "reason_phrase", "encoding", "headers", "text", "content", "json")
_TOO_LARGE = "too large for the copy of an error"

_Packed = tuple[Any, Any]


class FieldPacker(Packer):
    """Packs as for a result, but never raises, and marks what is too large as lost."""

    def __init__(self, length_max: int, nesting_max: int, refer: Callable[[BaseException], int]) -> None:
        """`refer` returns the number under which an error is stored."""
        super().__init__("result")
        self._length_max, self._nesting_max, self._refer = length_max, nesting_max, refer

    def pack(self, value: Any) -> _Packed:
        kind = type(value)
        if issubclass(kind, BaseException):
            return kind.__name__, ["error", "lost", self._refer(value)]
        if issubclass(kind, type) and imported(path_of(value)) is value:
            return value.__name__, ["type", "lost", path_of(value)]
        is_long = issubclass(kind, str | bytes | list | tuple | set | deque | dict) and len(value) > self._length_max
        if is_long or len(self._outer) > self._nesting_max:
            return _left_out(value, "tooLarge")
        try:
            plain, types = self._whole(value)
        except Exception:  # such as for a cycle, or a lazy object
            return _left_out(value)
        # The members of an object have been limited one by one.
        is_object = isinstance(plain, dict) and not issubclass(kind, bytes | bytearray)
        if len(json_text(plain)) > self._length_max * (4 if is_object else 1) or (is_object and len(plain) > KEYS_MAX):
            return _left_out(value, "tooLarge")
        return plain, types

    def _whole(self, value: Any) -> _Packed:
        if type(value) is StandIn:
            return self._object(value, *stored_form(value))
        if type(value) is Headers or is_message(value):
            return self._headers(value)
        if isinstance(value, dict) and _is_request(value):
            return self._some(value, lambda name: name == "method")
        plain, types = super().pack(value)
        if isinstance(value, float):  # The server would write 1.0 as 1.
            return plain, "number" if value.is_integer() else types
        if is_record(value) and is_instance(Payload(plain, types), type(value)):
            return plain, ["class", types, path_of(type(value))]
        if isinstance(value, tuple) and hasattr(value, "_fields"):
            return plain, ["namedTuple", types, path_of(type(value))]
        if isinstance(types, list) and types[0] in ("lost", "object") and not isinstance(value, Enum):
            kept = _harmless_attributes(value)
            shadowed = [
                name for name in getattr(value, "__dict__", ()) if name not in kept and hasattr(type(value), name)
            ]
            return self._object(value, path_of(type(value)), kept, shadowed)
        return plain, types

    def _object(self, value: Any, path: str, kept: Json, shadowed: list[str]) -> _Packed:
        if not kept:
            return _left_out(value)
        from_text = []
        if "status_code" in kept:  # The body is stored once, as text, in which the server can find credentials.
            from_text = _given_by_text(kept)
            kept = {name: each for name, each in kept.items() if name not in ("content", "json")}
        plain, types = super().pack(kept)
        return plain, ["attributes", types, path, shadowed, from_text]

    def _headers(self, value: Any) -> _Packed:
        if not (isinstance(value, Mapping) or is_message(value)):
            return _left_out(value)
        return self._some(value, _USEFUL_HEADER.search)

    def _some(self, value: Any, is_kept: Callable[[str], object]) -> _Packed:
        """Keeps all keys, but only some of the values."""
        names = list(value.keys())
        if len(names) > KEYS_MAX or not all(type(name) is str for name in names):
            return _left_out(value)
        plain, types = super().pack({name: value[name] for name in names if is_kept(name)})
        ignores_case = any(name.swapcase() in value for name in names if name.swapcase() not in names)
        return plain, ["someValues", types, names, *([path_of(value.__class__)] if ignores_case else [])]

    def items(self, items: Iterable[Any]) -> Payload:
        """Limits each item, but not their list."""
        return Payload(*self._list(items))

    def fields(self, members: Iterable[tuple[str, Any]]) -> tuple[Json, Json]:
        packed = {name: self._field(str(name), each) for name, each in members}
        return {name: it[0] for name, it in packed.items()}, {name: it[1] for name, it in packed.items() if it[1]}

    def _field(self, name: str, value: Any) -> _Packed:
        if type(value) is Payload:
            return value.json, value.types
        if name.lower().endswith("headers") and type(value) not in (int, bool, type(None), StandIn):
            with contextlib.suppress(Exception):
                return self._headers(value)
            return _left_out(value)
        return self.pack(value)

    def _members(self, members: Iterable[tuple[Any, Any]], form: str) -> _Packed:
        values, types = self.fields(members)
        return values, types or None


def left_out(value: Any) -> Payload:
    """For a value that must not be stored."""
    return Payload(*_left_out(value))


def _left_out(value: Any, why: str = "omitted") -> _Packed:
    return None, [why, "lost", stored_form(value)[0] if type(value) is StandIn else path_of(type(value))]


def _is_request(fields: Mapping[Any, Any]) -> bool:
    """The server would drop most keys of such a dict."""
    names = fields.keys()
    return "headers" in names and not names.isdisjoint(("method", "url")) and names.isdisjoint(("status", "statusCode"))


def _harmless_attributes(value: Any) -> Json:
    """An object may lead into the internals of a library, so don't follow its references. A request has credentials."""
    own = {} if callable(value) else getattr(value, "__dict__", {})
    if issubclass(type(value), imported("stripe._stripe_object:StripeObject") or ()):
        own = own.get("_data", {})
    elif "status_code" in own:
        return attributes(value, _RESPONSE)
    elif "headers" in own:
        return attributes(value, ["method"])
    return {key: each for key, each in own.items() if key[:1] != "_" and isinstance(each, str | int | float | None)}


def _given_by_text(response: Json) -> list[str]:
    """Returns those of `content` and `json` that the reader can make from `text`."""
    names = []
    with contextlib.suppress(Exception):
        if response["content"] == response["text"].encode():
            names.append("content")
    with contextlib.suppress(Exception):
        if not inspect.iscoroutinefunction(read := response["json"]) and read() == json.loads(response["text"]):
            names.append("json")
    return names


def attributes(value: object, names: Iterable[str]) -> Json:
    """Returns those that can be read."""
    found = {}
    for name in names:
        with contextlib.suppress(Exception):
            found[name] = getattr(value, name)
    return found


@dataclasses.dataclass(slots=True)
class FieldReader(Reader):
    error_at: Callable[[Any], BaseException | None] = dataclasses.field(kw_only=True)
    """Returns the error that is stored under a number."""
    is_old: bool = dataclasses.field(kw_only=True)
    """Release 0.6.0 or an earlier one has stored the error. A value that can't be restored arrives as its JSON."""

    def read(self, value: Any, types: Any) -> Any:
        depth = len(self.path)
        try:
            return super().read(value, types)
        except InvalidRequest:  # The server has removed a credential, or the class has changed.
            del self.path[depth:]
            return (
                value
                if self.is_old or value == "[redacted]"
                else self._lost("a value that no longer fits its class", REMEDY)
            )

    def _named(self, value: Any, name: str, inner: Any = None, *details: Any) -> Any:
        match name:
            case "error":
                error = self.error_at(details[0])
                return self._lost(_TOO_LARGE, REMEDY) if error is None else error
            case "type":
                return imported(details[0]) or self._lost("a class that this worker has not imported", REMEDY)
            case "omitted" | "tooLarge":
                return StandIn(self._place, details[0], _TOO_LARGE if name == "tooLarge" else "not stored")
            case "attributes" if not details:
                return Namespace(**self.read(value, inner))
            case "attributes":
                return self._object(dict(self.read(value, inner)), *details)
            case "someValues":
                return self._some(dict(self.read(value, inner)), *details)
            case "namedTuple" if (kind := imported(details[0])) and hasattr(kind, "_fields"):
                items = self.read(value, inner)
                if type(items) is tuple and len(items) == len(kind._fields):
                    return tuple.__new__(kind, items)
                raise ValueError("the class has changed")
            case "class":
                kind = imported(details[0])
                if dataclasses.is_dataclass(kind) or hasattr(kind, "model_fields"):
                    return converted(Payload(value, inner, "lost"), kind, self._place)
                if not self.is_old:
                    fields = self.read(value, inner)
                    what = f"an instance of {details[0]}, which this worker can't find"
                    return StandIn(self._place, details[0], what, fields if isinstance(fields, dict) else None)
        return super()._named(value, name, inner, *details)

    def _object(self, kept: Json, path: str, shadowed: list[str], from_text: list[str]) -> StandIn:
        if "content" in from_text:
            kept["content"] = text.encode() if type(text := kept["text"]) is str else text
        if "json" in from_text:
            kept["json"] = functools.partial(json.loads, kept["text"])
        return StandIn(self._place, path, "stored only in part", kept, shadowed)

    def _some(self, kept: Json, names: list[str], path: str | None = None) -> Mapping[str, Any]:
        what = "left out, as it may be a credential"
        values = {name: kept.get(name, Lost(not_arrived(f"{self._place}[{name!r}]", what, REMEDY))) for name in names}
        return values if path is None else Headers(values, StandIn(self._place, path, "stored only in part"))
