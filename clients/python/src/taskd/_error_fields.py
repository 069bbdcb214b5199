"""Turns an exception into the `errorFields` of the HTTP API, and back. The server removes credentials from them.

Workers in all languages read the plain fields. The field `python` has the classes. A copy is made without importing a
module, and without calling the exception's `__init__`, whose parameters need not match its `args`.
"""

import contextlib
import dataclasses
import json
import traceback
from collections import deque
from collections.abc import Iterable, Iterator
from enum import Enum
from functools import reduce
from types import FunctionType, MemberDescriptorType, SimpleNamespace, TracebackType
from typing import Any

from ._errors import InvalidRequest
from ._model import Json
from ._models import is_instance
from ._packing import Packer, json_text
from ._payloads import Lost, Payload, Reader, imported, path_of
from ._records import is_record
from ._values import converted

# The server would cut what exceeds these four.
_COPY_LENGTH_MAX = 7_800
_TEXT_LENGTH_MAX = 4_000
_KEYS_MAX = 200
_NESTING_MAX = 8
_LENGTHS = (_TEXT_LENGTH_MAX, 2_000, 1_000, 400, 100)
"""The limits for one value that are tried, until the whole copy fits."""
_FRAMES_MAX = 8
_CAUSES_MAX = 4
_RESERVED = ("name", "message", "cause", "python", "errorClass")


class _Object(SimpleNamespace):
    """The copy of any other object in an error. It is most often the response of an HTTP client."""

    def json(self) -> Any:
        return json.loads(str(self.text))


class _FieldPacker(Packer):
    """Packs as for a result, but never raises, and marks what is too large as lost."""

    def __init__(self, length_max: int) -> None:
        super().__init__("result")
        self._length_max = length_max

    def pack(self, value: Any) -> tuple[Any, Any]:
        too_large = None, ["lost", None, "too large for the copy of an error", "return it from the step"]
        is_long = isinstance(value, str | bytes | list | tuple | set | deque | dict) and len(value) > self._length_max
        if is_long or len(self._outer) > _NESTING_MAX:
            return too_large
        try:
            plain, types = super().pack(value)
        except Exception:  # such as for a cycle, or a lazy object
            return None, ["lost", None, f"an instance of {type(value).__name__}"]
        if isinstance(value, float):  # The server would write 1.0 as 1.
            return plain, "number" if value.is_integer() else types
        if is_record(value) and is_instance(Payload(plain, types), type(value)):
            types = ["class", types, path_of(type(value))]
        elif isinstance(types, list) and types[0] in ("lost", "object") and _has_attributes(value):
            plain, types = super().pack(_harmless_attributes(value))
            types = ["attributes", types]
        # The members of an object have been limited one by one.
        is_object = isinstance(plain, dict) and not isinstance(value, bytes | bytearray)
        if len(json_text(plain)) > self._length_max * (4 if is_object else 1) or (is_object and len(plain) > _KEYS_MAX):
            return too_large
        return plain, types

    def fields(self, members: Iterable[tuple[str, Any]]) -> tuple[Json, Json]:
        packed = {name: self.pack(each) for name, each in members}
        return {name: it[0] for name, it in packed.items()}, {name: it[1] for name, it in packed.items() if it[1]}

    def _members(self, members: Iterable[tuple[Any, Any]], form: str) -> tuple[Any, Any]:
        values, types = self.fields(members)
        return values, types or None


class _FieldReader(Reader):
    def read(self, value: Any, types: Any) -> Any:
        try:
            return super().read(value, types)
        except InvalidRequest:  # The server has removed a credential, or the class has changed.
            return value

    def _named(self, value: Any, name: str, inner: Any = None, *details: Any) -> Any:
        if name == "attributes":
            return _Object(**self.read(value, inner))
        kind = imported(details[0]) if name == "class" else None
        if dataclasses.is_dataclass(kind) or hasattr(kind, "model_fields"):
            return converted(Payload(value, inner, "lost"), kind, self._place)
        return super()._named(value, name, inner, *details)


def error_fields(error: BaseException) -> Json:
    frames = [[at.f_code.co_filename, line, at.f_code.co_name] for at, line in traceback.walk_tb(error.__traceback__)]
    for length_max in _LENGTHS:
        fields = _fields_of(error, length_max, _CAUSES_MAX)
        fields["errorClass"] = class_path(error)
        fields["python"]["stack"] = frames[-_FRAMES_MAX:]
        if len(json_text(fields).encode("utf-16-le", "replace")) <= 2 * _COPY_LENGTH_MAX:
            break
    return fields


def _fields_of(error: BaseException, length_max: int, causes_left: int) -> Json:
    kinds = type(error).__mro__
    slots = [name for kind in kinds for name, each in vars(kind).items() if isinstance(each, MemberDescriptorType)]
    # `obj` is the whole object that lacks an attribute.
    own = _attributes(error, [each for each in slots if each != "obj" and getattr(error, each, None) is not None])
    given = {**own, **vars(error), "args": list(error.args)}
    fields, types = _FieldPacker(length_max).fields(
        it for it in given.items() if not it[0].startswith(("__", "_taskd"))
    )
    hidden = {name: fields.pop(name) for name in (*_RESERVED, "args") if name in fields}
    fields["python"] = {"classes": [path_of(kind) for kind in kinds[:-2]], "fields": hidden}
    if types:  # As a text, because the server would take the types of a field "password" for a credential.
        fields["python"]["fieldTypes"] = json_text(types)
    fields |= {"name": type(error).__name__, "message": _message_of(error)[: 4 * length_max]}
    if error.__cause__ is not None and causes_left:
        fields["cause"] = _fields_of(error.__cause__, length_max, causes_left - 1)
    return fields


def class_path(error: BaseException) -> str:
    return path_of(type(error)).replace(":", ".")


def error_from(fields: Json) -> Exception:
    """If this process lacks the error's class, the copy has the nearest base class, and still the error's name."""
    python = fields["python"] if isinstance(fields.get("python"), dict) else {}
    values = {name: value for name, value in fields.items() if name not in _RESERVED} | python.get("fields", {})
    values = json.loads(json.dumps(values))
    with contextlib.suppress(KeyError, TypeError, ValueError):
        for key, types in json.loads(python["fieldTypes"]).items():
            values[key] = _FieldReader(f"the field {key!r} of the error", "lost", False, [], True).read(
                values[key], types
            )
    for entry in python.get("types", ()):
        with contextlib.suppress(Exception):  # The value was shortened or redacted, or its class has changed.
            kind, *path, last = entry
            parent = reduce(lambda each, key: each[key], path, values)
            parent[last] = _as_in_0_5(parent[last], kind)
    name, message = str(fields.get("name", "Error")), str(fields.get("message", ""))
    if isinstance(values.setdefault("args", (message,)), Lost):
        values["args"] = (values["args"],)
    error, loaded = Exception(message), _subclasses(Exception)
    for wanted in (*python.get("classes", ()), path_of(Exception)):
        # A class that is defined in a function exists once for each call. The copy must match each `except`.
        bases = tuple(each for each in loaded if path_of(each) == wanted)
        with contextlib.suppress(Exception):
            error = _instance(bases[0], values)
            if len(bases) > 1 or (type(error).__name__, _message_of(error)) != (name, message):
                error = _instance(type(name, bases, {"__str__": lambda _: message}), values)
            break
    if isinstance(fields.get("cause"), dict):
        error.__cause__ = error_from(fields["cause"])
    with contextlib.suppress(TypeError, ValueError):
        BaseException.with_traceback(error, _traceback_of(python.get("stack", [])))
    return error


def _instance(kind: type[Exception], values: Json) -> Exception:
    error = kind.__new__(kind)
    for name, value in values.items():
        if not name.startswith("__"):
            with contextlib.suppress(Exception):
                BaseException.__setattr__(error, name, value)
    return error


def _has_attributes(value: Any) -> bool:
    return not isinstance(value, Enum) and not callable(value) and bool(_attributes(value, ["__dict__"]))


def _harmless_attributes(value: Any) -> Json:
    """An object may lead into the internals of a library, so don't follow its references. A request has credentials."""
    own = vars(value)
    if "status_code" in own:
        return _attributes(value, ["status_code", "reason", "reason_phrase", "text", "headers"])
    if "headers" in own:
        return _attributes(value, ["method"])
    return {key: each for key, each in own.items() if key[:1] != "_" and isinstance(each, str | int | float | None)}


def _as_in_0_5(value: Any, name: str) -> Any:
    """Release 0.5.0 has stored the class and the path of each value that isn't JSON."""
    if name in ("tuple", "object"):
        return tuple(value) if name == "tuple" else _Object(**value)
    return converted(Payload(value), imported(name) or Any)


def _traceback_of(stack: list[Any]) -> TracebackType | None:
    """Makes frames that show where the original was raised, which may have been in another process."""

    def frame() -> Iterator[None]:
        yield

    made = None
    for file, line, name in reversed(stack):
        code = frame.__code__.replace(co_filename=file, co_name=name, co_firstlineno=line)
        made = TracebackType(made, FunctionType(code, {})().gi_frame, -1, line)
    return made


def _attributes(value: object, names: list[str]) -> Json:
    found = {}
    for name in names:
        with contextlib.suppress(Exception):
            found[name] = getattr(value, name)
    return found


def _message_of(error: BaseException) -> str:
    try:
        return str(error)[:_TEXT_LENGTH_MAX]
    except Exception:
        return type(error).__name__


def _subclasses(kind: type[Exception]) -> set[type[Exception]]:
    return {kind}.union(*map(_subclasses, type.__subclasses__(kind)))
