"""Keeps the steps and calls that have an undo, as the server does in src/model/marks.ts and child-work.ts."""

import json
from collections import Counter
from collections.abc import Mapping
from typing import Literal

from .._errors import TaskdError
from .._model import Json

Problem = Literal["failed", "unreached", "unknown", "refused", "kept"]

_SENTENCES: dict[Problem, str] = {
    "failed": "the undo of {} has failed",
    "unreached": "the code no longer reaches the undo of {}",
    "unknown": "the outcome of {} is unknown",
    "refused": "{} was refused after the cancel: if it undoes work, give it cancellable=False",
    "kept": "the child of {} is not undone: give the call an undo, or keep=True",
}


class UndoIncomplete(TaskdError):
    """A real run would end with `is_undo_incomplete`. `__cause__` is the error that has begun the undoing."""

    def __init__(self, steps: Mapping[str, Problem]) -> None:
        super().__init__(steps)
        self.steps = steps
        """Why the work of each of these steps may be left."""

    def __str__(self) -> str:
        names = {kind: [json.dumps(name) for name, each in self.steps.items() if each == kind] for kind in _SENTENCES}
        parts = (_SENTENCES[kind].format(", ".join(each)) for kind, each in names.items() if each)
        return f"the undoing is incomplete: {'; '.join(parts)}"


class MemoryMarks:
    def __init__(self) -> None:
        self.names: set[str] = set()
        self._trying: set[str] = set()
        self._unknown: set[str] = set()
        self._late: Counter[str] = Counter()
        self._left_calls: dict[str, Problem] = {}
        """The calls without an undo whose children have left work behind."""

    def begin(self, name: str) -> None:
        self.names.add(name)
        self._trying.add(name)

    def end(self, name: str, *, is_unknown: bool) -> None:
        self._trying.discard(name)
        if is_unknown and name in self.names:
            self._unknown.add(name)

    def ended(self, name: str, body: Json) -> None:
        """Takes a request that ends a try, or the function of a late one."""
        if body.get("endsLateTry"):
            self._late[name] -= 1
        else:
            self._late[name] += body.get("isLate", False)
            self.end(name, is_unknown=body.get("isUnknown", False))

    def child_ended(self, name: str, *, is_incomplete: bool, has_undos: bool, has_succeeded: bool) -> None:
        """`has_undos`: see `has_undos` of the child. It is False if the call keeps that work."""
        self.end(name, is_unknown=is_incomplete or (has_undos and not has_succeeded))
        if name not in self.names and (is_incomplete or has_undos):
            self._left_calls[name] = "unknown" if is_incomplete else "kept"

    def has_undos(self, steps: Mapping[str, Json]) -> bool:
        """True if the run leaves the work of steps that have an undo, its own or those of its children."""
        return bool(self.undos(steps)) or "kept" in self._left_calls.values()

    def execution_ended(self) -> None:
        self._unknown |= self._trying
        self._trying.clear()

    def undos(self, steps: Mapping[str, Json]) -> list[Json]:
        """`steps` are in the order of their last entries."""
        done = [name for name in reversed(list(steps)) if name in self.names and _state(steps, name) == "succeeded"]
        return [{"step": each, "name": _undo_of(each)} for each in done if _state(steps, _undo_of(each)) == "waiting"]

    def problems(self, steps: Mapping[str, Json]) -> dict[str, Problem]:
        found: dict[str, Problem] = {each["step"]: "unreached" for each in self.undos(steps)}
        for name in sorted(self.names):
            if _state(steps, _undo_of(name)) == "failed":
                found[name] = "failed"
            elif self._late[name] or (name in self._unknown and _state(steps, name) != "succeeded"):
                found[name] = "unknown"
        # A run that declares no undo keeps the work of its children, as it keeps its own.
        return found | {name: each for name, each in self._left_calls.items() if self.names or each == "unknown"}


def _undo_of(name: str) -> str:
    return f"taskd.undo {name}"


def _state(steps: Mapping[str, Json], name: str) -> str:
    return str(steps.get(name, {}).get("state", "waiting"))
