"""Checks signals against the option `signals` of a task, for both the client and the worker.

The rules are those of src/model/task-signals.ts.
"""

import contextlib
import difflib
import reprlib
from collections.abc import Callable, Mapping
from typing import Any, get_origin

from ._annotations import evaluated, locals_around
from ._errors import InvalidRequest
from ._payloads import Payload
from ._values import Converter

_NAME_LENGTH_MAX = 256
_EXAMPLE = 'as in signals={"add": Item, "checkout": None}'


def is_signal_name(name: object) -> bool:
    return isinstance(name, str) and 0 < len(name) <= _NAME_LENGTH_MAX


def check_signal_name(name: object) -> None:
    if not is_signal_name(name):
        remedy = f"give a text of 1 to {_NAME_LENGTH_MAX} characters"
        raise InvalidRequest(f"the name of a signal is {reprlib.repr(name)}: {remedy}")


class SignalTypes:
    """A type may be text, as an annotation of `function` may. It is evaluated at its first use."""

    def __init__(self, task: str, declared: object, function: Callable[..., Any]) -> None:
        if not isinstance(declared, Mapping):
            raise TypeError(f"task {task!r}: signals is {declared!r}: give a type for each name, {_EXAMPLE}")
        for name, written in declared.items():
            if not is_signal_name(name):
                remedy = f"give texts of 1 to {_NAME_LENGTH_MAX} characters"
                raise TypeError(f"task {task!r}: signals has the name {reprlib.repr(name)}: {remedy}")
            if not _is_annotation(written):
                raise TypeError(
                    f"task {task!r}: signal {name!r} has {written!r} instead of a type: give one, {_EXAMPLE}"
                )
        self._task, self._written, self._function = task, dict(declared), function
        self._names = locals_around(function)
        self._converter = Converter(self._names, checks_plain=True)
        self._types: dict[str, Any] = {}

    @property
    def names(self) -> list[str]:
        return sorted(self._written)

    def annotations(self) -> dict[str, Any]:
        """Leaves out a type that can't be evaluated yet. The first use of its signal reports that."""
        found = {}
        for name in self.names:
            with contextlib.suppress(Exception):
                found[name] = evaluated(self._written[name], self._function, self._names)
        return found

    def check_name(self, name: str) -> None:
        if name not in self._written:
            similar = [f"did you mean {each!r}?" for each in difflib.get_close_matches(name, self._written, 1)]
            remedy = "".join(similar) or "add it to the option signals of the task"
            raise InvalidRequest(f"task {self._task!r} has no signal {name!r}: {remedy}")

    def convert(self, name: str, payload: Payload) -> Any:
        """Converts a payload to the signal's type. Raises `InvalidRequest` for an unknown name or a wrong value."""
        self.check_name(name)
        if name not in self._types:
            self._types[name] = evaluated(self._written[name], self._function, self._names)
        try:
            return self._converter.convert(payload, self._types[name], f"the value of signal {name!r}")
        except InvalidRequest as error:
            raise InvalidRequest(f"task {self._task!r}: {error}") from None


def _is_annotation(written: object) -> bool:
    is_special = type(written).__module__ in ("typing", "typing_extensions") or get_origin(written) is not None
    return is_special or isinstance(written, type | str | None)
