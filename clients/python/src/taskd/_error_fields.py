"""Turns an exception into the `errorFields` of the HTTP API. The server removes credentials from them.

Workers in all languages read the plain fields. The field `python` has what `_error_copies` needs beyond these.
"""

import contextlib
import itertools
import traceback
from types import GetSetDescriptorType, MemberDescriptorType
from typing import Any, NamedTuple

from . import _validation_errors
from ._error_classes import class_path, keep, lineage_of
from ._error_values import KEYS_MAX, FieldPacker, attributes, left_out
from ._model import Json
from ._packing import is_lazy_plural, json_text
from ._payloads import imported

RESERVED = ("name", "message", "cause", "python", "errorClass")
"""An attribute with such a name is stored inside `python`."""

# The server would cut what exceeds these.
_COPY_LENGTH_MAX = 7_800
_TEXT_LENGTH_MAX = 4_000
_NESTING_MAX = 8

_FRAMES_MAX = 8
_CAUSES_MAX = 4
_RUNS_MAX = 300


class _Limits(NamedTuple):
    value: int
    message: int
    errors: int
    """The number of errors that keep their fields and messages. The others keep only their classes."""


_LIMITS = (
    _Limits(_TEXT_LENGTH_MAX, _TEXT_LENGTH_MAX, 50),
    _Limits(2_000, _TEXT_LENGTH_MAX, 50),
    _Limits(1_000, _TEXT_LENGTH_MAX, 50),
    _Limits(400, 1_600, 50),
    *(_Limits(100, 400, errors) for errors in (50, 25, 12, 5, 1, 0)),
)
"""These are tried until the whole copy fits."""


def error_fields(error: BaseException) -> Json:
    frames = [[at.f_code.co_filename, line, at.f_code.co_name] for at, line in traceback.walk_tb(error.__traceback__)]
    for limits in _LIMITS:
        fields = _Writer(limits).write(error)
        fields["errorClass"] = class_path(error)
        fields["python"]["stack"] = frames[-_FRAMES_MAX:]
        if len(json_text(fields).encode("utf-16-le", "replace")) <= 2 * _COPY_LENGTH_MAX:
            break
    return fields


class _Writer:
    """Numbers the errors that an error leads to, and stores each once: first itself and its causes, then the others."""

    def __init__(self, limits: _Limits) -> None:
        self._limits = limits
        self._errors: list[BaseException] = []
        self._numbers: dict[int | str, int] = {}
        """By an error's identity. Also by its JSON if it has no fields, so that similar errors share a number."""
        self._entries: dict[int, Json] = {}

    def write(self, error: BaseException) -> Json:
        cause: BaseException | None = error
        while cause is not None and id(cause) not in self._numbers and len(self._errors) <= _CAUSES_MAX:
            self._add(cause)
            cause = cause.__cause__
        count = len(self._errors)
        for number, each in enumerate(self._errors):  # The list grows meanwhile.
            if number not in self._entries:
                self._entries[number] = self._entry(each, number, count)
        entries = [self._entries[number] for number in range(len(self._errors))]
        for outer, inner in itertools.pairwise(entries[:count]):
            outer["cause"] = inner
        first: dict[str, int] = {}
        for number, entry in enumerate(entries):
            if (earlier := first.setdefault(repr(entry["python"]["classes"]), number)) < number >= count:
                entry["python"]["classes"] = earlier
        entries[0]["python"]["errors"] = entries[count:]
        return entries[0]

    def _add(self, error: BaseException) -> int:
        self._errors.append(error)
        return self._numbers.setdefault(id(error), len(self._errors) - 1)

    def _refer(self, error: BaseException) -> int:
        if id(error) in self._numbers:
            return self._numbers[id(error)]
        if len(self._errors) < self._limits.errors:
            return self._add(error)
        entry = self._entry(error, self._limits.errors + 1, 0)
        if (text := json_text(entry)) not in self._numbers:
            self._numbers[text] = self._add(error)
            self._entries[self._numbers[text]] = entry
        return self._numbers[text]

    def _entry(self, error: BaseException, number: int, chain_length: int) -> Json:
        """`chain_length` is the number of errors that are stored as `cause` of one another."""
        kind, is_whole, is_in_chain = type(error), number < self._limits.errors, number < chain_length
        keep(kind)
        python: Json = {"classes": lineage_of(kind)}
        if isinstance(error, BaseExceptionGroup):
            python["members"] = _runs([*map(self._refer, error.exceptions)])
        packer = FieldPacker(self._limits.value, _NESTING_MAX - (3 if number else 0), self._refer)
        given = _attributes_of(error)
        names = list(given)[: KEYS_MAX if is_whole else 0]
        if lost := [name for name in given if name not in names]:
            python["lost"] = " ".join(lost)
        given = {name: given[name] for name in names}
        if is_whole:
            if type(error.args) is tuple:  # One that is too large must not lose the others.
                given["args"] = packer.items(error.args)
            given |= _links_of(error, has_cause=number + 1 < chain_length)
        if _validation_errors.is_validation_class(kind):
            given[_validation_errors.FIELD] = _validation_errors.validation_fields(error, packer, has_lines=is_whole)
        fields, types = packer.fields(given.items())
        # The server takes any other object with `headers` and `url` for a request.
        reserved = (*RESERVED, "args", *(() if is_in_chain else ("headers",)))
        if hidden := {name: fields.pop(name) for name in [*fields] if name in reserved or name.startswith("__")}:
            python["fields"] = hidden
        if types:  # As a text, because the server would take the types of a field "password" for a credential.
            python["fieldTypes"] = json_text(types)
        message = {"message": _message_of(error)[: self._limits.message]} if is_whole or is_in_chain else {}
        return fields | {"name": kind.__name__, **message, "python": python}


def _attributes_of(error: BaseException) -> Json:
    slots = {
        name: "__slots__" in vars(kind)
        for kind in type(error).__mro__
        for name, each in vars(kind).items()
        if isinstance(each, MemberDescriptorType | GetSetDescriptorType)
    }
    # A slot of a built-in class gives None while it is not set.
    own = {name: each for name, each in attributes(error, slots).items() if each is not None or slots[name]}
    own = {"args": error.args} | own | vars(error)
    if isinstance(error, AttributeError) and "obj" in own:  # It is the whole object that lacks an attribute.
        own["obj"] = left_out(own["obj"])
    if isinstance(error, BaseExceptionGroup):
        del own["exceptions"]
    with contextlib.suppress(Exception):  # The field is then lost.
        own |= _forms_to_store(error, own)
    return {
        name: each
        for name, each in own.items()
        if isinstance(name, str) and (name == "__notes__" or not name.startswith(("__", "_taskd")))
    }


def _forms_to_store(error: BaseException, own: Json) -> Json:
    """Replaces the fields that would be lost, but that the documented attributes of a library's error need."""
    if is_lazy_plural(own.get("message")) and isinstance(own.get("params"), dict):
        # Django's `ValidationError` formats its message each time that it is read.
        return {"message": (own["message"] % own["params"]).replace("%", "%%")}
    if isinstance(error, imported("psycopg.errors:Error") or ()) and hasattr(result := own["_info"], "error_field"):
        # `diag` also reads such a dict. The server can't find credentials in bytes, so keep only names and codes.
        fields = {each: result.error_field(each) for each in imported("psycopg.errors:DiagnosticField")}
        return {
            "_info": {
                int(key): each if key.name.endswith(("_NAME", "SQLSTATE", "SEVERITY")) else left_out(each)
                for key, each in fields.items()
                if each is not None
            }
        }
    return {}


def _links_of(error: BaseException, *, has_cause: bool) -> Json:
    """Returns the links to other errors that differ from those after `raise error`, or `raise error from cause`."""
    # `raise … from` may hide the context because it has a credential.
    is_hidden = error.__suppress_context__ and error.__context__ is not error.__cause__
    links: Json = {
        "__cause__": None if has_cause else error.__cause__,
        "__context__": None if is_hidden else error.__context__,
    }
    if error.__suppress_context__ != (error.__cause__ is not None):
        links["__suppress_context__"] = error.__suppress_context__
    return {name: each for name, each in links.items() if each is not None}


def _runs(numbers: list[int]) -> list[Any]:
    """Writes `[number, count]` for repeats. Gives up the order if that would take too much room."""
    for ordered in (numbers, sorted(numbers)):
        runs = [(number, len([*repeats])) for number, repeats in itertools.groupby(ordered)]
        if len(runs) <= _RUNS_MAX:
            break
    return [number if count == 1 else [number, count] for number, count in runs]


def has_message(error: BaseException, stored: str) -> bool:
    """A long message is stored without its end."""
    return _message_of(error).startswith(stored) if len(stored) >= _LIMITS[-1].message else _message_of(error) == stored


def _message_of(error: BaseException) -> str:
    try:
        return str(error)[:_TEXT_LENGTH_MAX]
    except Exception:
        return type(error).__name__
