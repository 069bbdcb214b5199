"""Records the payments of a test. Each budget exists and has room."""

from collections.abc import Mapping
from typing import Any

from .._model import Json


class MemoryPayments:
    def __init__(self, made: list[Any], batch_uses: Mapping[str, int] | None) -> None:
        self._made = made
        self._of_batch = self._add({"by": "batch"}, batch_uses) if batch_uses else {}
        self._of_steps: dict[str, Json] = {}
        self._of_runs: dict[str, Json] = {}

    def pay(self, step: str, uses: Json) -> None:
        self._of_steps[step] = self._add({"by": "step", "step": step}, uses)

    def change(self, run_id: str, body: Json) -> None:
        for budget, total in body.get("used", {}).items():
            if "name" in body:
                self._of_steps[body["name"]][budget] = total
            elif budget in self._of_batch:
                self._of_batch[budget] = total
            elif run_id in self._of_runs:
                self._of_runs[run_id][budget] = total
            else:
                self._of_runs[run_id] = self._add({"by": "run"}, {budget: total})

    def _add(self, payer: Json, uses: Mapping[str, int]) -> Json:
        costs = dict(uses)
        self._made.append({**payer, "costs": costs})
        return costs
