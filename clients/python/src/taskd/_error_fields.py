"""Turns an exception into the `errorFields` of the HTTP API, and back. The server removes credentials from them.

Workers in all languages read the plain fields. The field `python` has the classes. A copy is made without importing a
module, and without calling the exception's `__init__`, whose parameters need not match its `args`.
"""

from __future__ import annotations

import contextlib
import dataclasses
import itertools
import json
import math
import sys
import traceback
from collections.abc import Iterator, Mapping
from datetime import date, time, timedelta
from decimal import Decimal
from enum import Enum
from functools import reduce
from types import MemberDescriptorType, SimpleNamespace
from typing import Any
from uuid import UUID

from ._model import Json
from ._packing import to_json
from ._payloads import Payload
from ._values import converted

_TEXT_LENGTH_MAX = 4_000
_FRAMES_LENGTH_MAX = 1_200
_VALUES_MAX = 200
_DEPTH_MAX = 4
_RESERVED = ("name", "message", "cause", "python", "errorClass")
_CONVERTED = (Decimal, date, time, timedelta, UUID, Enum, bytes, set, frozenset)


class OriginalTraceback(Exception):
    """The context of a copy. It shows where the original was raised, which may have been in another process."""


class _Object(SimpleNamespace):
    """The copy of any other object in an error. It is most often the response of an HTTP client."""

    def json(self) -> Any:
        return json.loads(self.text)


def error_fields(error: BaseException, depth: int = 0) -> Json:
    kinds = type(error).__mro__
    slots = [name for kind in kinds for name, each in vars(kind).items() if isinstance(each, MemberDescriptorType)]
    # `obj` is the whole object that lacks an attribute.
    own = _attributes(error, [each for each in slots if each != "obj" and getattr(error, each, None) is not None])
    types: list[Any] = []
    fields: Json = {}
    for name, value in {**own, **vars(error), "args": error.args}.items():
        with contextlib.suppress(Exception):  # Reading a lazy object can fail.
            if not name.startswith(("__", "_taskd")):
                fields[name] = to_json(_plain(value, [name], types, itertools.count()))
    hidden = {name: fields.pop(name) for name in (*_RESERVED, "args") if name in fields}
    fields["python"] = {"classes": [_name_of(kind) for kind in kinds[:-2]], "fields": hidden, "types": types}
    fields |= {"name": type(error).__name__, "message": _message_of(error)}
    if depth == 0:
        fields["errorClass"] = class_path(error)
        fields["python"]["frames"] = "".join(traceback.format_tb(error.__traceback__))[-_FRAMES_LENGTH_MAX:].rstrip()
    if error.__cause__ is not None and depth < _DEPTH_MAX:
        fields["cause"] = error_fields(error.__cause__, depth + 1)
    return fields


def class_path(error: BaseException) -> str:
    return _name_of(type(error)).replace(":", ".")


def error_from(fields: Json) -> Exception:
    """If this process lacks the error's class, the copy has the nearest base class, and still the error's name."""
    python = fields["python"] if isinstance(fields.get("python"), dict) else {}
    values = {name: value for name, value in fields.items() if name not in _RESERVED} | python.get("fields", {})
    values = json.loads(json.dumps(values))
    for entry in python.get("types", ()):
        with contextlib.suppress(Exception):  # The value was shortened or redacted, or its class has changed.
            kind, *path, last = entry
            parent = reduce(lambda each, key: each[key], path, values)
            parent[last] = _restored(parent[last], kind)
    name, message = str(fields.get("name", "Error")), str(fields.get("message", ""))
    values.setdefault("args", (message,))
    error, loaded = Exception(message), _subclasses(Exception)
    for wanted in (*python.get("classes", ()), _name_of(Exception)):
        # A class that is defined in a function exists once for each call. The copy must match each `except`.
        bases = tuple(each for each in loaded if _name_of(each) == wanted)
        with contextlib.suppress(Exception):
            error = _instance(bases[0], values)
            if len(bases) > 1 or (type(error).__name__, _message_of(error)) != (name, message):
                error = _instance(type(name, bases, {"__str__": lambda _: message}), values)
            break
    if isinstance(fields.get("cause"), dict):
        error.__cause__ = error_from(fields["cause"])
    if frames := python.get("frames"):
        innermost: BaseException = error
        while innermost.__cause__ is not None:  # A traceback shows no context beside a cause.
            innermost = innermost.__cause__
        innermost.__context__ = OriginalTraceback(f"\n{frames}")
    return error


def _instance(kind: type[Exception], values: Json) -> Exception:
    error = kind.__new__(kind)
    for name, value in values.items():
        if not name.startswith("__"):
            with contextlib.suppress(Exception):
                BaseException.__setattr__(error, name, value)
    return error


def _plain(value: Any, path: list[str | int], types: list[Any], count: Iterator[int]) -> Any:
    """Returns JSON. Adds the class and the path of each converted value to `types`, inner values first."""
    if _is_converted(type(value)):
        with contextlib.suppress(Exception):
            plain = _plain(to_json(value), path, [], count)
            types.append([_name_of(type(value)), *path])
            return plain
    if isinstance(value, str):
        return str(value)[:_TEXT_LENGTH_MAX]
    if value is None or isinstance(value, int | float):
        return None if isinstance(value, float) and not math.isfinite(value) else value
    if len(path) > _DEPTH_MAX:
        return None

    def members(pairs: Any) -> Json:
        kept = itertools.takewhile(lambda _: next(count) < _VALUES_MAX, pairs)
        return {key: _plain(each, [*path, key], types, count) for key, each in kept}

    if isinstance(value, Mapping):
        return members((str(key), each) for key, each in value.items())
    if isinstance(value, list | tuple):
        items = list(members(enumerate(value)).values())
        if isinstance(value, tuple):
            types.append(["tuple", *path])
        return items
    # An object may lead into the internals of a library, so don't follow its references. A request has credentials.
    own = _attributes(value, ["__dict__"]).get("__dict__", {})
    simple = {key: each for key, each in own.items() if key[:1] != "_" and isinstance(each, str | int | float | None)}
    if "status_code" in own:
        simple = _attributes(value, ["status_code", "reason", "reason_phrase", "text", "headers"])
    elif "headers" in own:
        simple = _attributes(value, ["method"])
    copied = members(simple.items())
    types.append(["object", *path])
    return copied


def _restored(value: Any, name: str) -> Any:
    if name in ("tuple", "object"):
        return tuple(value) if name == "tuple" else _Object(**value)
    module, path = name.split(":")
    kind: Any = reduce(getattr, path.split("."), sys.modules[module])
    return converted(Payload(value), kind) if _is_converted(kind) else value


def _is_converted(kind: type) -> bool:
    return issubclass(kind, _CONVERTED) or dataclasses.is_dataclass(kind) or hasattr(kind, "model_fields")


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


def _name_of(kind: type) -> str:
    return f"{str(kind.__module__).replace('__mp_main__', '__main__')}:{kind.__qualname__}"


def _subclasses(kind: type[Exception]) -> set[type[Exception]]:
    return {kind}.union(*map(_subclasses, type.__subclasses__(kind)))
