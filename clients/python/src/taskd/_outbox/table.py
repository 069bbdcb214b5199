"""All SQL of the outbox, for PostgreSQL and SQLite. Parameters have the form `:name`."""

import uuid
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, NamedTuple, TypeAlias

from .._errors import InvalidRequest
from .._model import Json, encode
from .._submissions import Submission, body_of
from .._tracing import active_traceparent
from .checks import check_run

Execute: TypeAlias = Callable[[str, Json], Sequence[Sequence[Any]]]
"""Executes a statement, and returns its rows, if it has any."""

_BATCH_ROWS_MAX = 500
_BATCH_BYTES_MAX = 1_000_000
"""A larger row is sent alone."""
_CLAIM_MS = 3_000
_PAUSE_MS_MAX = 5_000
"""PostgreSQL ends the connection of a relay that pauses this long between a write and its commit."""


@dataclass(frozen=True)
class RefusedRow:
    """A row whose run taskd has refused. `error` has the cause."""

    id: int
    app: str
    processor: str
    created: datetime
    error: str


class Row(NamedTuple):
    id: int
    key: str
    age_ms: int
    processor: str
    traceparent: str | None
    run: str | None
    """The JSON of the run. None if the row is marked as submitted."""


@dataclass(frozen=True)
class _Dialect:
    now: str
    ms_of: str
    """Converts the time in `{}` to milliseconds since 1970."""
    among: str
    """Follows a column, to test whether the query in `{}` has its value."""
    ids: str
    keys: str
    """These two queries split the parameters of `_ids_and_keys`."""
    skip_locked: str = ""
    no_wait: str = ""
    brief: str = ""
    """A condition that frees the statement's locks unless the commit follows within `{}` ms."""
    durable: str = ""
    """A condition that makes the statement's commit survive a crash, whatever the session's setting."""
    set_up: str = ""


DIALECTS = {
    "postgresql": _Dialect(
        now="clock_timestamp()",
        ms_of="CAST(extract(epoch FROM {}) * 1000 AS bigint)",
        among="= ANY (ARRAY({}))",  # With IN, the planner may scan the whole table for each batch.
        ids="SELECT CAST(unnest(string_to_array(:ids, ',')) AS bigint)",
        keys="SELECT unnest(string_to_array(:keys, ','))",
        skip_locked="FOR UPDATE SKIP LOCKED",
        no_wait="FOR UPDATE NOWAIT",
        brief="AND (SELECT set_config('idle_in_transaction_session_timeout', '{}', true) IS NOT NULL)",
        durable="AND (SELECT CASE current_setting('synchronous_commit') "
        "WHEN 'off' THEN set_config('synchronous_commit', 'on', true) = 'on' ELSE true END)",
    ),
    "sqlite": _Dialect(
        now="strftime('%Y-%m-%d %H:%M:%f', 'now')",
        ms_of="CAST(round((julianday({}) - 2440587.5) * 86400000) AS integer)",
        among="IN ({})",
        ids="SELECT value FROM json_each('[' || :ids || ']')",
        keys="""SELECT value FROM json_each('["' || replace(:keys, ',', '","') || '"]')""",
        set_up="PRAGMA synchronous = FULL",
    ),
}


def new_row(app: str, run: Submission) -> Json:
    """Returns the parameters of `Table.insert`. Raises `InvalidRequest`."""
    check_run(app, run)
    body = encode(body_of(run, app))
    row = {"key": uuid.uuid4().hex, "app": app, "processor": run["processor"], "size": len(body), "run": body.decode()}
    return {**row, "traceparent": active_traceparent() or None}


def check_id(row_id: object) -> None:
    if row_id is not None and (type(row_id) is not int or not 0 <= row_id < 2**63):
        raise InvalidRequest(f"id is {row_id!r}: give the id of a refused row, or none for all rows")


def is_write(statement: str) -> bool:
    """For the statements that `Table` executes."""
    return statement.startswith(("UPDATE", "DELETE"))


class Table:
    """Each method but `insert` needs an `Execute` that commits each statement, so a relay holds locks only briefly."""

    def __init__(self, quoted_name: str, vendor: str) -> None:
        self.name, self.vendor, self._dialect = quoted_name, vendor, DIALECTS[vendor]
        self.created_ms = self._dialect.ms_of.format("created_at")
        self._now_ms = self._dialect.ms_of.format(self._dialect.now)
        self._is_unclaimed = f"(claimed_ms IS NULL OR abs(claimed_ms - {self._now_ms}) > {_CLAIM_MS})"
        self._brief = self._dialect.brief.format(_PAUSE_MS_MAX)
        # A restored or emptied table uses ids again, so a row is identified by its key too.
        among = self._dialect.among.format
        given = f"id {among(self._dialect.ids)} AND key {among(self._dialect.keys)} {self._brief}"
        # The statement fails at once if another transaction has locked one of the rows.
        self._is_among = "id " + among(f"SELECT id FROM {self.name} WHERE {given} {self._dialect.no_wait}")

    def insert(self, row: Json) -> str:
        """Returns the statement that has `row` as its parameters."""
        columns, values = ", ".join(row), ", ".join(f":{name}" for name in row)
        return (
            f"INSERT INTO {self.name} ({columns}, created_at, is_submitted) "
            f"VALUES ({values}, {self._dialect.now}, false)"
        )

    def set_up(self, execute: Execute) -> None:
        """Prepares a connection that the relay doesn't share."""
        if self._dialect.set_up:
            execute(self._dialect.set_up, {})

    def unclaimed_apps(self, execute: Execute) -> list[str]:
        """The apps that need a relay. It only reads, and only one index entry for each app, however many rows wait."""
        first = f"SELECT app FROM {self.name} WHERE error IS NULL {{}} ORDER BY app, id LIMIT 1"
        statement = f"""WITH RECURSIVE apps (name) AS (
                SELECT ({first.format("")})
                UNION ALL SELECT ({first.format("AND app > apps.name")}) FROM apps WHERE name IS NOT NULL
            ) SELECT name FROM apps WHERE (
                SELECT {self._is_unclaimed} FROM {self.name} WHERE id = ({self._oldest("id", "apps.name", 1)})
            )"""
        return [name for (name,) in execute(statement, {})]

    def claim(self, execute: Execute, app: str) -> bool:
        """Claims the app's oldest row for a short time. Returns False if there is none, or if it is claimed or locked.

        Claims only keep relays from doing the same work: no guarantee depends on them.
        """
        free = f"SELECT id FROM {self.name} WHERE id = ({self._oldest('id', ':app', 1)}) AND {self._is_unclaimed}"
        # SQLite takes its write lock even for an update that finds no row.
        if self.vendor == "sqlite" and not execute(free, {"app": app}):
            return False
        locked = f"{free} {self._brief} {self._dialect.skip_locked}"
        statement = f"UPDATE {self.name} SET claimed_ms = {self._now_ms} WHERE id = ({locked}) RETURNING id"
        return bool(execute(statement, {"app": app}))

    def batch(self, execute: Execute, app: str) -> list[Row]:
        """The app's oldest rows."""
        oldest = self._oldest("id, size", ":app", _BATCH_ROWS_MAX)
        sized = f"SELECT id, size, sum(size) OVER (ORDER BY id) AS total FROM ({oldest}) oldest"
        fitting = f"SELECT id FROM ({sized}) sized WHERE total <= {_BATCH_BYTES_MAX} OR total = size"
        age = f"{self._now_ms} - {self.created_ms}"
        columns = f"id, key, {age}, processor, traceparent, CASE WHEN NOT is_submitted THEN run END"
        statement = f"SELECT {columns} FROM {self.name} WHERE id {self._dialect.among.format(fitting)} ORDER BY id"
        return [Row(*each) for each in execute(statement, {"app": app})]

    def mark_submitted(self, execute: Execute, rows: Sequence[Row]) -> None:
        change = f"UPDATE {self.name} SET is_submitted = true, error = NULL"
        execute(f"{change} WHERE {self._is_among} {self._dialect.durable}", _ids_and_keys(rows))

    def mark_refused(self, execute: Execute, rows: Sequence[Row], error: str) -> None:
        change = f"UPDATE {self.name} SET error = :error, claimed_ms = NULL"
        text = error.replace("\0", "").encode(errors="backslashreplace").decode()
        execute(f"{change} WHERE {self._is_among} AND NOT is_submitted", {**_ids_and_keys(rows), "error": text})

    def delete(self, execute: Execute, rows: Sequence[Row]) -> None:
        execute(f"DELETE FROM {self.name} WHERE {self._is_among}", _ids_and_keys(rows))

    def last_id(self, execute: Execute) -> int:
        return int(execute(f"SELECT coalesce(max(id), 0) FROM {self.name}", {})[0][0])

    def has_unsubmitted(self, execute: Execute, last_id: int) -> bool:
        """True if a row up to `last_id` is neither submitted nor refused."""
        # The sum keeps SQLite from reading all these rows by their primary key.
        waiting = f"SELECT id FROM {self.name} WHERE id + 0 <= :id AND error IS NULL AND NOT is_submitted"
        return bool(execute(f"{waiting} ORDER BY app DESC, id DESC LIMIT 1", {"id": last_id}))

    def refused(self, execute: Execute) -> list[RefusedRow]:
        columns = f"id, app, processor, {self.created_ms}, error"
        rows = execute(f"SELECT {columns} FROM {self.name} WHERE error IS NOT NULL ORDER BY id LIMIT 1000", {})
        return [
            RefusedRow(row_id, app, processor, datetime.fromtimestamp(ms / 1000, UTC), error)
            for row_id, app, processor, ms, error in rows
        ]

    def retry(self, execute: Execute, row_id: int | None) -> int:
        only, values = ("", {}) if row_id is None else ("AND id = :id", {"id": row_id})
        return len(execute(f"UPDATE {self.name} SET error = NULL WHERE error IS NOT NULL {only} RETURNING id", values))

    def _oldest(self, columns: str, app: str, count: int) -> str:
        """Makes PostgreSQL read the first entries of the index, whatever its statistics say.

        With `app =` inside, it may walk the primary key past the rows of other apps. With a limit that it can see, it
        may sort the whole backlog.
        """
        pending = f"SELECT app, {columns} FROM {self.name} WHERE app >= {app} AND error IS NULL"
        return f"SELECT {columns} FROM ({pending} ORDER BY app, id LIMIT (SELECT {count})) pending WHERE app = {app}"


def _ids_and_keys(rows: Sequence[Row]) -> Json:
    return {"ids": ",".join(str(row.id) for row in rows), "keys": ",".join(row.key for row in rows)}
