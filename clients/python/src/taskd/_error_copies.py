"""Makes an exception from what `_error_fields` has stored.

A copy is made without importing a module, and without calling the `__new__` or `__init__` that a class has in Python,
whose parameters need not match its `args`.
"""

import contextlib
import json
from collections.abc import Iterator
from functools import reduce
from types import BuiltinFunctionType, FunctionType, GetSetDescriptorType, MemberDescriptorType, TracebackType
from typing import Any

from . import _validation_errors
from ._error_classes import ErrorClasses, Kind
from ._error_fields import RESERVED, has_message
from ._error_values import FieldReader
from ._model import Json
from ._payloads import Lost, Payload, imported, not_arrived
from ._stand_ins import REMEDY, Namespace
from ._values import converted

_LEAVES_MAX = 200_000
"""Groups share their members, so a short copy could otherwise describe a huge one."""
_LINKS = ("__cause__", "__context__", "__suppress_context__")
"""In this order, because setting the first also sets the last."""


def error_from(fields: Json, classes: ErrorClasses | None = None) -> Exception:
    """If this process lacks an error's class, the copy has the bases that it has, and still the error's name."""
    try:
        error = _Reader(fields, classes or ErrorClasses()).error_at(0)
    except RecursionError:
        error = None
    if not isinstance(error, Exception):
        error = Exception(fields.get("message", ""))
    with contextlib.suppress(TypeError, ValueError):
        BaseException.with_traceback(error, _traceback_of(_python_of(fields).get("stack", [])))
    return error


def _python_of(fields: Json) -> Json:
    return fields["python"] if isinstance(fields.get("python"), dict) else {}


def _list_in(python: Json, name: str) -> list[Any]:
    return python[name] if isinstance(python.get(name), list) else []


class _Reader:
    def __init__(self, fields: Json, classes: ErrorClasses) -> None:
        self._classes, self._is_old = classes, "errors" not in _python_of(fields)
        self._entries = [fields]
        while isinstance(cause := self._entries[-1].get("cause"), dict):
            self._entries.append(cause)
        self._chain_length = len(self._entries)
        self._entries += (each if isinstance(each, dict) else {} for each in _list_in(_python_of(fields), "errors"))
        self._made: dict[int, BaseException | None] = {}
        """None while an error is needed to make itself."""
        self._leaves: dict[int, int] = {}
        self._leaves_left = _LEAVES_MAX

    def error_at(self, number: Any) -> BaseException | None:
        if type(number) is not int or not 0 <= number < len(self._entries):
            return None
        if number not in self._made:
            self._made[number] = None
            self._made[number] = self._error(number)
        return self._made[number]

    def _error(self, number: int) -> BaseException:
        entry = self._entries[number]
        name, lineage = str(entry.get("name", "Error")), self._lineage(entry)
        members = self._members(number)
        own = self._classes.named(lineage[0], name) if lineage else []
        # The caller raises the first error, and expects `except Exception` to catch it.
        root = Exception if number == 0 or self._is_old else BaseException
        error = self._instance(number, [each for each in own if issubclass(each, root)], members)
        if error is None:
            bases = [each for path in lineage[1:] for each in self._classes.named(path) if issubclass(each, root)]
            while (error := self._instance(number, bases or [Exception], members)) is None and bases:
                del bases[0]
        if error is None:
            error = Exception(name)
        if lineage:  # After the errors in its fields, because the code most likely tests the outermost class.
            self._classes.note_copy(lineage[0], name, type(error))
        return error

    def _lineage(self, entry: Json) -> list[str]:
        if type(earlier := _python_of(entry).get("classes")) is int and 0 <= earlier < len(self._entries):
            entry = self._entries[earlier]
        return [each for each in _list_in(_python_of(entry), "classes") if isinstance(each, str)]

    def _members(self, number: int) -> list[BaseException]:
        members: list[BaseException] = []
        for run in _list_in(_python_of(self._entries[number]), "members"):
            match run if isinstance(run, list) else [run, 1]:
                case [at, int(count)] if count > 0 and (member := self.error_at(at)) is not None:
                    if (leaves := count * self._leaves.get(at, 1)) <= self._leaves_left:
                        self._leaves_left -= leaves
                        self._leaves[number] = self._leaves.get(number, 0) + leaves
                        members += [member] * count
        return members

    def _instance(self, number: int, bases: list[Kind], members: list[BaseException]) -> BaseException | None:
        """Returns an instance of all `bases`, or None. It gets a subclass only where its own class would differ."""
        entry, error = self._entries[number], None
        name, lineage = str(entry.get("name", "Error")), self._lineage(entry)
        with contextlib.suppress(Exception):
            error, overrides = self._filled(number, bases[0], members)
            if "message" not in entry and not self._is_old:
                overrides["__str__"] = _too_large(f"the message of the {name}")
            elif not has_message(error, message := str(entry.get("message", ""))):
                overrides["__str__"] = lambda _: message
            nearest = [each for each in bases if not any(it is not each and issubclass(it, each) for it in bases)]
            if overrides or len(nearest) > 1 or type(error).__name__ != name:
                overrides |= {"_taskd_classes": lineage, "__module__": lineage[0].partition(":")[0]} if lineage else {}
                error, _ = self._filled(number, type(name, tuple(nearest), overrides), members)
        return error

    def _filled(self, number: int, kind: Kind, members: list[BaseException]) -> tuple[BaseException, Json]:
        """Returns an instance, and the attributes that it has refused."""
        error = self._made[number] = self._blank(number, kind, members)
        values = self._values(number)
        refused = {name: each for name, each in values.items() if not _set(error, name, each)}
        if number + 1 < self._chain_length:
            values["__cause__"] = self.error_at(number + 1)
        for name in filter(values.__contains__, _LINKS):
            with contextlib.suppress(TypeError):  # It is lost.
                vars(BaseException)[name].__set__(error, values[name])
        return error, refused

    def _blank(self, number: int, kind: Kind, members: list[BaseException]) -> BaseException:
        if _validation_errors.is_validation_class(kind):
            return _validation_errors.validation_error(kind, self._values(number)[_validation_errors.FIELD])
        error: BaseException
        if issubclass(kind, BaseExceptionGroup):
            message = _python_of(self._entries[number]).get("fields", {}).get("message")
            error = BaseExceptionGroup.__new__(kind, message if isinstance(message, str) else "", members)
        else:
            new = _allocator_of(kind)
            try:
                error = new(kind)
            except TypeError:  # A class of an extension module takes its arguments here.
                error = new(kind, *self._values(number)["args"])
        return error

    def _values(self, number: int) -> Json:
        entry = self._entries[number]
        python = _python_of(entry)
        stored = {name: each for name, each in entry.items() if name not in RESERVED}
        with contextlib.suppress(KeyError, TypeError, ValueError):
            stored.update(python["fields"])
        values: Json = json.loads(json.dumps(stored))
        with contextlib.suppress(KeyError, TypeError, ValueError, AttributeError):
            for key, types in json.loads(python["fieldTypes"]).items():
                place = f"the field {key!r} of the error"
                reader = FieldReader(place, "lost", False, [], True, error_at=self.error_at, is_old=self._is_old)
                values[key] = reader.read(values[key], types)
        for each in _list_in(python, "types"):
            with contextlib.suppress(Exception):  # The value was shortened or redacted, or its class has changed.
                kind, *path, last = each
                parent = reduce(lambda it, key: it[key], path, values)
                parent[last] = _as_in_0_5(parent[last], kind)
        values |= {name: _too_large(f"the field {name!r} of the error") for name in str(python.get("lost", "")).split()}
        if isinstance(values.setdefault("args", (str(entry.get("message", "")),)), Lost) and self._is_old:
            values["args"] = (values["args"],)
        return values


def _too_large(place: str) -> Lost:
    return Lost(not_arrived(place, "too large for the copy of an error", REMEDY))


def _allocator_of(kind: Any) -> Any:
    """Returns the nearest `__new__` that is not written in Python."""
    return new if isinstance(new := vars(kind).get("__new__"), BuiltinFunctionType) else _allocator_of(kind.__base__)


def _set(error: BaseException, name: str, value: Any) -> bool:
    """Calls no setter of the class. Returns False if the attribute is read-only, or can't hold the value."""
    if name.startswith("__") and name != "__notes__":
        return True
    slot = next((vars(each)[name] for each in type(error).__mro__ if name in vars(each)), None)
    if not isinstance(slot, MemberDescriptorType | GetSetDescriptorType):
        if name != "__notes__" or not isinstance(value, Lost):  # Printing the error must not raise.
            vars(error)[name] = value
        return True
    with contextlib.suppress(Exception):
        slot.__set__(error, value)
        return True
    with contextlib.suppress(Exception):
        return bool(slot.__get__(error) == value)
    return False


def _as_in_0_5(value: Any, name: str) -> Any:
    """Release 0.5.0 has stored the class and the path of each value that isn't JSON."""
    if name in ("tuple", "object"):
        return tuple(value) if name == "tuple" else Namespace(**value)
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
