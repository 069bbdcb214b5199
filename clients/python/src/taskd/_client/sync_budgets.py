# Don't edit this file: "clients/python/write_sync.py" generates it from async_budgets.py.
"""`client.budgets`: named limits that runs share."""

from __future__ import annotations  # Otherwise `list[…]` in a class would mean its method `list`.

from collections.abc import Callable, Iterator
from types import EllipsisType
from typing import Any
from urllib.parse import quote, urlencode

from .._answers import Budget, budget_of
from .._errors import InvalidRequest
from .._http import Request, path_of
from .._model import Duration, Json, fields_of
from .requests import delete_request


class Budgets:
    """A run names the budgets that it needs, and its cost for each, with `uses={"model": 500}`."""

    def __init__(self, send: Callable[[Request], Any]) -> None:
        self._send = send

    def put(
        self,
        app: str,
        name: str,
        *,
        rate: tuple[int, Duration] | None = None,
        concurrency: int | None = None,
        per: str | None = None,
        for_: str | EllipsisType = ...,
        expected_version: int | None = None,
    ) -> None:
        """Creates a budget, or replaces both its limits. Give at least one. Returns when all workers apply them.

        With `per`, the limits apply to each value of that label separately. With `for_`, the call instead replaces the
        limits of that one value, also for its waiting runs. For a limit that it omits, the value uses the budget's.

        With `expected_version`, raises `Conflict` if the stored `version` differs. 0: nothing must be stored yet.
        """
        self._send(_put(app, name, for_, expected_version, rate=rate, concurrency=concurrency, per=per))

    def get(self, app: str, name: str, *, for_: str | EllipsisType = ...) -> Budget:
        return budget_of(self._send(_get(_path(app, name, for_))))

    def list(self, app: str) -> list[Budget]:
        answer = self._send(_get(path_of("apps", app, "budgets")))
        return [budget_of(each) for each in answer["budgets"]]

    def values(self, app: str, name: str, *, waiting: bool = False) -> Iterator[Budget]:
        """Yields the values that have limits of their own, in order. Fetches them in pages.

        With `waiting`, yields those that wait because the budget has no room for them.
        """
        after = ""
        while after is not None:
            page = self._send(_values(app, name, after, waiting))
            for each in page["values"]:
                yield budget_of(each)
            after = page["next"]

    def remove(
        self, app: str, name: str, *, for_: str | EllipsisType = ..., expected_version: int | None = None
    ) -> None:
        """Raises `Conflict` while a job or an unfinished run uses the budget, or if `expected_version` differs.

        With `for_`, removes only the limits that were set for that value. That works even while it has runs.
        """
        self._send(delete_request(_path(app, name, for_), expected_version))


def _path(app: str, name: str, value: str | EllipsisType) -> str:
    path = path_of("apps", app, "budgets", name)
    if value is ...:
        return path
    if not isinstance(value, str) or not value:  # A missing tenant must not stand for all tenants.
        raise InvalidRequest(f"for_ is {value!r}: give a value of the label, or leave it out to mean the whole budget")
    return f"{path}?{_query({'for': value})}"


def _query(fields: Json) -> str:
    return urlencode(fields, quote_via=quote)


def _put(app: str, name: str, value: str | EllipsisType, expected_version: int | None, **options: object) -> Request:
    options["expected_version"] = expected_version
    fields = fields_of({key: each for key, each in options.items() if each is not None})
    return Request("PUT", _path(app, name, value), fields, repeatable=expected_version is None)


def _get(path: str) -> Request:
    return Request("GET", path, repeatable=True)


def _values(app: str, name: str, after: str, waiting: bool) -> Request:
    query = {"after": after, "limit": 1_000, **({"waiting": "true"} if waiting else {})}
    return _get(f"{path_of('apps', app, 'budgets', name, 'values')}?{_query(query)}")
