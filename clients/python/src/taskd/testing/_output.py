"""Stands in for the scheduler's ledger of a run's output: skips what is repeated, and warns if that differs."""

import logging
from typing import Any

from .._model import Json
from .._packing import json_text
from .._payloads import Payload

_WARNING = (
    "code outside steps has not repeated the values that it emitted before. Watchers keep the earlier ones, so the "
    "output may be outdated, or mix two answers: move the code that makes and emits these values into a step"
)


class MemoryOutput:
    def __init__(self) -> None:
        self.kept: list[Json] = []
        """The values that a watcher would keep, since the latest restart."""
        self._earlier: list[Json] = []
        self._expected: list[Json] = []
        """The kept values from outside steps, until this execution has repeated them."""
        self._skipped: list[Json] = []
        self._has_warned = False

    @property
    def values(self) -> list[Any]:
        return [Payload.of(each, "value").value() for each in self._earlier + self.kept]

    def restarted(self) -> None:
        self._earlier += self.kept
        self.kept = []

    def leased(self) -> None:
        self._expected, self._skipped = [each for each in self.kept if "step" not in each], []

    def add(self, emitted: Json) -> None:
        if emitted.get("isNew"):
            self.end_repeats()
        if "step" in emitted or not self._expected:
            self.kept.append(emitted)
            return
        self._skipped.append(emitted)
        if len(self._skipped) == len(self._expected):
            self.end_repeats()

    def discard(self, step: str) -> None:
        self.kept = [each for each in self.kept if each.get("step") != step]

    def end_repeats(self) -> None:
        """Call this also when the run succeeds."""
        expected, skipped = self._expected, self._skipped
        self._expected, self._skipped = [], []
        if self._has_warned or _texts(expected) == _texts(skipped):
            return
        if len(skipped) == len(expected) or not any(each.get("isBesideStep") for each in expected):
            self._has_warned = True
            logging.getLogger("taskd.run").warning(_WARNING)


def _texts(values: list[Json]) -> list[str]:
    return sorted(json_text(each["value"]) for each in values)
