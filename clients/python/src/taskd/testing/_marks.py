"""Keeps the steps and calls that have an undo, as the server does in src/model/marks.ts."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Literal

from .._errors import TaskdError
from .._model import Json

Problem = Literal["failed", "unreached", "unknown"]

_SENTENCES: dict[Problem, str] = {
    "failed": "the undo of {} has failed",
    "unreached": "the code no longer reaches the undo of {}",
    "unknown": "the outcome of {} is unknown",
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

    def begin(self, name: str) -> None:
        self.names.add(name)
        self._trying.add(name)

    def end(self, name: str, *, is_unknown: bool) -> None:
        self._trying.discard(name)
        if is_unknown and name in self.names:
            self._unknown.add(name)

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
            elif name in self._unknown and _state(steps, name) != "succeeded":
                found[name] = "unknown"
        return found


def _undo_of(name: str) -> str:
    return f"taskd.undo {name}"


def _state(steps: Mapping[str, Json], name: str) -> str:
    return str(steps.get(name, {}).get("state", "waiting"))
