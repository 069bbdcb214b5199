"""The `undo` that a step or a call declares."""

import inspect
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from ._annotations import signature_of
from ._errors import InvalidRequest
from ._payloads import Payload
from ._retry import Retry, checked_retry

UndoFunction = Callable[[Any], object] | Callable[[Any, str], object]


@dataclass(frozen=True)
class Undo:
    function: Callable[..., object]
    takes_key: bool
    retry: Retry
    timeout: float | None
    typed: Callable[[Payload], Any]
    """Converts the stored value to what the step has returned."""

    def __call__(self, value: Payload, idempotency_key: str) -> object:
        result = self.typed(value)
        return self.function(result, idempotency_key) if self.takes_key else self.function(result)


def declared_undo(
    name: str,
    function: UndoFunction | None,
    undo_retry: Retry | None,
    *,
    retry: Retry | None,
    timeout: float | None,
    typed: Callable[[Payload], Any],
) -> Undo | None:
    """Checks the options before the step begins, because a wrong undo would otherwise show only when it is needed."""
    if function is None:
        if undo_retry is not None:
            raise InvalidRequest(f"{name!r} has undo_retry, but no undo: add undo, or leave it out")
        return None
    if not callable(function):
        remedy = "give a function without calling it, such as lambda charge: refund(charge)"
        raise InvalidRequest(f"the undo of {name!r} is {function!r}: {remedy}")
    return Undo(function, _takes_key(name, function), checked_retry(undo_retry) or retry or Retry(), timeout, typed)


def _takes_key(name: str, function: Callable[..., object]) -> bool:
    """A second parameter with a default gets the key only by its name, so that `lambda room, item=item: …` works."""
    try:
        signature = signature_of(function)
    except ValueError:  # Some built-in functions have none.
        return False
    if _accepts(signature, 1):
        return list(signature.parameters)[1:2] == ["idempotency_key"] and _accepts(signature, 2)
    if _accepts(signature, 2):
        return True
    remedy = "let it take (result) or (result, idempotency_key)"
    raise InvalidRequest(f"the undo of {name!r} has the parameters {signature}: {remedy}")


def _accepts(signature: inspect.Signature, count: int) -> bool:
    try:
        signature.bind(*range(count))
    except TypeError:
        return False
    return True


class LoopVariables:
    """Finds an undo that reads a variable of a loop. It is called after the loop, and so would get the last value."""

    def __init__(self) -> None:
        self._first: dict[tuple[object, int], tuple[object, object]] = {}
        """For each function's code and each variable around it: the variable's cell, and its first value."""
        self._has_found = False

    def changed_in(self, function: Callable[..., object]) -> str | None:
        """Returns a variable whose value has changed since the same code was declared as an earlier undo, once."""
        if self._has_found or not inspect.isfunction(function):
            return None
        for name, cell in zip(function.__code__.co_freevars, function.__closure__ or (), strict=True):
            try:
                value = cell.cell_contents
            except ValueError:  # It has no value yet.
                value = None
            if self._first.setdefault((function.__code__, id(cell)), (cell, value))[1] is not value:
                self._has_found = True
                return name
        return None
