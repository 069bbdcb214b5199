"""`client.budgets`: named limits that runs share."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import Any

from ._http import Request, path_of
from ._model import Duration, Json, fields_of, time_of


@dataclass(frozen=True)
class Budget:
    """A budget, as it was when the server answered. `raw` has all fields of the answer."""

    name: str
    rate: tuple[int, timedelta] | None
    concurrency: int | None
    spent: int
    """The cost of the attempts that have started within the window of `rate`."""
    in_use: int
    """The cost of the runs that are executing."""
    waiting: int
    """The number of runs that wait for it."""
    throttled_until: datetime | None
    raw: Json = field(repr=False)


class Budgets:
    """A run names the budgets that it needs, and its cost for each, with `uses={"model": 500}`."""

    def __init__(self, send: Callable[[Request], Any]) -> None:
        self._send = send

    def put(
        self, app: str, name: str, *, rate: tuple[int, Duration] | None = None, concurrency: int | None = None
    ) -> None:
        """Creates a budget, or replaces both its limits. Give at least one. They hold at all workers on return."""
        self._send(_put(app, name, rate, concurrency))

    def get(self, app: str, name: str) -> Budget:
        return _budget_of(self._send(_get(app, name)))

    def list(self, app: str) -> list[Budget]:
        return [_budget_of(each) for each in self._send(_get(app))["budgets"]]

    def remove(self, app: str, name: str) -> None:
        """Raises `Conflict` while a job or an unfinished run uses the budget."""
        self._send(_remove(app, name))


class AsyncBudgets:
    """Like `Budgets`, for `async` code."""

    def __init__(self, send: Callable[[Request], Awaitable[Any]]) -> None:
        self._send = send

    async def put(
        self, app: str, name: str, *, rate: tuple[int, Duration] | None = None, concurrency: int | None = None
    ) -> None:
        await self._send(_put(app, name, rate, concurrency))

    async def get(self, app: str, name: str) -> Budget:
        return _budget_of(await self._send(_get(app, name)))

    async def list(self, app: str) -> list[Budget]:
        return [_budget_of(each) for each in (await self._send(_get(app)))["budgets"]]

    async def remove(self, app: str, name: str) -> None:
        await self._send(_remove(app, name))


def _put(app: str, name: str, rate: tuple[int, Duration] | None, concurrency: int | None) -> Request:
    limits = {key: each for key, each in {"rate": rate, "concurrency": concurrency}.items() if each is not None}
    return Request("PUT", path_of("apps", app, "budgets", name), fields_of(limits), repeatable=True, is_recent=True)


def _get(app: str, *name: str) -> Request:
    return Request("GET", path_of("apps", app, "budgets", *name), repeatable=True, is_recent=True)


def _remove(app: str, name: str) -> Request:
    return Request("DELETE", path_of("apps", app, "budgets", name), is_recent=True)


def _budget_of(raw: Json) -> Budget:
    rate = raw.get("rate")
    return Budget(
        name=raw["name"],
        rate=(rate["count"], timedelta(milliseconds=rate["perMs"])) if rate else None,
        concurrency=raw.get("concurrency"),
        spent=raw["spent"],
        in_use=raw["inUse"],
        waiting=raw["waiting"],
        throttled_until=time_of(raw.get("throttledUntil")),
        raw=raw,
    )
