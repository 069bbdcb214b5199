"""The outbox of a backend, on Django's connections."""

import contextlib
import functools
import json
import re
import time
from collections.abc import Callable, Iterator, Sequence
from datetime import UTC, datetime
from typing import Any, NamedTuple

from django import db
from django.apps import apps
from django.core import checks
from django.core.exceptions import ImproperlyConfigured

from .._client import Client
from .._http import Request
from .._model import Json
from .._outbox.database import Database, Source
from .._outbox.table import DIALECTS, Execute, RefusedRow, Table, check_id
from ._schedules import ProjectClient
from ._transactions import open_transactions

_APP = "taskd.django.outbox"
_TABLE = "taskd_outbox_tasks"
_POLL_SECONDS = 0.05


class Stored(NamedTuple):
    """A task whose row is not submitted."""

    processor: str
    run: Json
    """As in the HTTP API."""
    created: datetime
    refusal: str | None


def database_of(option: object) -> object:
    return db.DEFAULT_DB_ALIAS if option is True else option


def problem_of(backend: str, option: object) -> checks.Error | None:
    """Says what is wrong with a backend's option `outbox`, which is set."""
    subject, alias = f"The option outbox of TASKS[{backend!r}]", database_of(option)
    if not apps.is_installed(_APP):
        hint = f'Add "{_APP}" to INSTALLED_APPS, and run "manage.py migrate".'
        return checks.Error(f"{subject} needs the app {_APP}.", hint=hint, id="taskd.E001")
    if not isinstance(alias, str) or alias not in db.connections:
        return checks.Error(f"{subject} is {option!r}.", hint="Give True, or an alias in DATABASES.", id="taskd.E002")
    if db.connections[alias].vendor not in DIALECTS:
        text = f"{subject} needs PostgreSQL or SQLite, but DATABASES[{alias!r}] is neither."
        return checks.Error(text, hint='Replace it with "on_commit": True.', id="taskd.E003")
    return None


class Outbox(Source):
    """The value of `TaskdBackend.outbox`."""

    def __init__(self, backend: str, option: object, app: str) -> None:
        if problem := problem_of(backend, option):
            raise ImproperlyConfigured(f"{problem.msg} {problem.hint}")
        self._alias = str(database_of(option))
        self._table = Table(_TABLE, db.connections[self._alias].vendor)
        self._only_app = app  # Another backend may use the same table for another server.

    def refused(self) -> list[RefusedRow]:
        """Returns the oldest 1,000 rows that taskd has refused. They stay until you retry or delete them."""
        return self._table.refused(self._execute)

    def retry(self, id: int | None = None) -> int:
        """Gives the refused row with this id back to the relays, or without an id all. Returns their number."""
        check_id(id)
        return self._table.retry(self._execute, id)

    def _must_wait(self) -> bool:
        """True if only other databases have a transaction. A row would then commit before it."""
        own, found = db.connections[self._alias], open_transactions()
        return bool(found) and own not in found and (own.in_atomic_block or own.get_autocommit())

    def _insert(self, row: Json, committed: Callable[[], None]) -> None:
        self._execute(self._table.insert(row), row)
        own = db.connections[self._alias]
        # With autocommit off, Django doesn't tell of the commit.
        own.on_commit(committed) if own.in_atomic_block and own.commit_on_exit else committed()

    def _find(self, result_id: str, execute: Execute | None = None) -> Stored | None:
        """Of several rows with one idempotency key, the oldest that waits is the one that can get a run."""
        statement = f"""SELECT processor, run, {self._table.created_ms}, error FROM {_TABLE}
            WHERE result_id = :result_id AND app = :app AND NOT is_submitted ORDER BY error IS NOT NULL, id LIMIT 1"""
        values = {"result_id": result_id, "app": self._only_app}
        for processor, run, ms, error in (execute or self._execute)(statement, values):
            return Stored(processor, json.loads(run), datetime.fromtimestamp(ms / 1000, UTC), error)
        return None

    def _waiting_id(self, prefix: str) -> str | None:
        """The oldest waiting row's result id among those that start with `prefix`.

        This read must not make the caller's transaction fail. So on SQLite it first waits for the write lock, and in a
        serializable transaction of PostgreSQL it finds nothing.
        """
        waiting = "result_id BETWEEN :prefix AND :end AND error IS NULL AND NOT is_submitted"
        if self._table.vendor == "sqlite":
            self._execute(f"DELETE FROM {_TABLE} WHERE false", {})
        else:
            waiting += " AND current_setting('transaction_isolation') <> 'serializable'"
        # The sum keeps the planner from walking the primary key.
        statement = f"SELECT result_id FROM {_TABLE} WHERE {waiting} ORDER BY id + 0 LIMIT 1"
        return next((each for (each,) in self._execute(statement, {"prefix": prefix, "end": f"{prefix}g"})), None)

    def _wait_for_relay(self, result_id: str, seconds: float) -> None:
        """It uses another connection, so it doesn't wait for a row of the caller's open transaction."""
        end = time.monotonic() + seconds
        with contextlib.closing(Database(self)) as database:
            while (row := self._find(result_id, database.execute)) and row.refusal is None and time.monotonic() < end:
                time.sleep(_POLL_SECONDS)

    def _execute(self, statement: str, values: Json) -> Sequence[Sequence[Any]]:
        return _execute(db.connections[self._alias], statement, values)

    @contextlib.contextmanager
    def _connect(self) -> Iterator[Execute]:
        with contextlib.closing(db.connections[self._alias]) as connection:  # This thread has its own.
            connection.set_autocommit(True)
            yield functools.partial(_execute, connection)


class OutboxClient(ProjectClient):
    """If the task of a result's id is still in the outbox, a call waits up to `retry_for` for a relay."""

    def __init__(self, client: Client, outbox: Outbox) -> None:
        super().__init__(client)
        self._outbox = outbox

    def _send(self, request: Request) -> Any:
        answer = super()._send(request)
        if request.early_id is None or answer["runs"]:
            return answer
        self._outbox._wait_for_relay(request.early_id, self._retry_for)
        return super()._send(request)


def _execute(connection: Any, statement: str, values: Json) -> Sequence[Sequence[Any]]:
    with connection.cursor() as cursor:
        cursor.execute(_in_django_style(statement), values)
        return cursor.fetchall() if cursor.description else ()


@functools.lru_cache(64)
def _in_django_style(statement: str) -> str:
    return re.sub(r":(\w+)", r"%(\1)s", statement.replace("%", "%%"))
