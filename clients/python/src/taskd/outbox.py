"""Submits runs within the transactions of SQLAlchemy 2, on PostgreSQL or SQLite."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Unpack, overload

try:
    import sqlalchemy as sa
except ModuleNotFoundError as error:
    raise ModuleNotFoundError("taskd.outbox needs SQLAlchemy 2: install taskd[sqlalchemy]", name=error.name) from error

from ._client import AsyncClient, Client
from ._client.requests import submission_of
from ._model import RunOptions
from ._outbox.database import Database, Source
from ._outbox.engine import connect, is_table_missing
from ._outbox.first_use import guard_first_use
from ._outbox.relay import Relay
from ._outbox.table import DIALECTS, Execute, RefusedRow, Table, check_id, new_row
from ._outbox.transaction import async_transaction, insert, sync_transaction
from ._outbox.turns import turns_of
from ._submittable import Submittable

if TYPE_CHECKING:
    from sqlalchemy.ext.asyncio import AsyncConnection, AsyncEngine, AsyncSession, async_scoped_session
    from sqlalchemy.orm import Session, scoped_session

    _Transaction = Session | scoped_session[Any] | sa.Connection
    _AsyncTransaction = AsyncSession | async_scoped_session[Any] | AsyncConnection

__all__ = ["Outbox", "RefusedRow", "Relay"]


class Outbox(Source):
    """A table of runs in your database. `submit` adds a row within your transaction, and a relay submits it once.

    `engine` is sync or async, and must lead to the primary server. Each relay opens one connection with its settings
    and `connect` listeners, outside its pool. If it doesn't find the table, it uses the `search_path` that the engine's
    `begin` listeners set. The table is added to `metadata`, so `create_all` and Alembic create it.

    On SQLite, a relay writes between this engine's transactions. It waits for them for up to 5 s.
    """

    table: sa.Table

    def __init__(
        self,
        engine: sa.Engine | AsyncEngine,
        *,
        metadata: sa.MetaData | None = None,
        table: str = "taskd_outbox_runs",
        schema: str | None = None,
    ) -> None:
        if not isinstance(plain := getattr(engine, "sync_engine", engine), sa.Engine):
            raise TypeError(f"the engine is {engine!r}: give the result of create_engine or create_async_engine")
        if plain.dialect.name not in DIALECTS:
            raise ValueError(f"the engine is for {plain.dialect.name}, but an outbox needs PostgreSQL or SQLite")
        self._engine = plain
        guard_first_use(plain)
        self._turns = turns_of(plain) if plain.dialect.name == "sqlite" else None
        self.table = _define(sa.MetaData() if metadata is None else metadata, table, schema)
        schema = plain.get_execution_options().get("schema_translate_map", {}).get(self.table.schema, self.table.schema)
        quoted = [plain.dialect.identifier_preparer.quote(each) for each in (schema, table) if each]
        self._table = Table(".".join(quoted), plain.dialect.name)

    @overload
    def submit(
        self,
        transaction: _Transaction,
        task: Submittable[Any],
        /,
        arguments: Any = None,
        *,
        idempotency_key: str | None = None,
        **options: Unpack[RunOptions],
    ) -> None: ...
    @overload
    def submit(
        self,
        transaction: _Transaction,
        app: str,
        processor: str,
        arguments: Any = None,
        *,
        idempotency_key: str | None = None,
        **options: Unpack[RunOptions],
    ) -> None: ...
    def submit(  # type: ignore[misc]
        self,
        transaction: Any,
        app: str | Submittable[Any],
        processor: Any = None,
        arguments: Any = None,
        *,
        idempotency_key: str | None = None,
        **options: Unpack[RunOptions],
    ) -> None:
        """Like `Client.submit`, but only inserts a row, so the run exists if and only if the transaction commits.

        `transaction` is a session or a connection. No taskd server is needed. Bad input raises `InvalidRequest` before
        the transaction is used. A connection that commits each statement, as with `AUTOCOMMIT`, is refused too.

        The rows of one transaction and app are submitted in the order of these calls. `delay`, `start_within` and
        `finish_within` count from this call. The run has no id yet: to find it later, give it an `idempotency_key`,
        and pass a `RunKey` to `Client.get`.
        """
        checked = sync_transaction(transaction)
        row = new_row(*submission_of(app, processor, arguments, idempotency_key, options))
        insert(checked, self.table, self._table, row)

    @overload
    async def asubmit(
        self,
        transaction: _AsyncTransaction,
        task: Submittable[Any],
        /,
        arguments: Any = None,
        *,
        idempotency_key: str | None = None,
        **options: Unpack[RunOptions],
    ) -> None: ...
    @overload
    async def asubmit(
        self,
        transaction: _AsyncTransaction,
        app: str,
        processor: str,
        arguments: Any = None,
        *,
        idempotency_key: str | None = None,
        **options: Unpack[RunOptions],
    ) -> None: ...
    async def asubmit(  # type: ignore[misc]
        self,
        transaction: Any,
        app: str | Submittable[Any],
        processor: Any = None,
        arguments: Any = None,
        *,
        idempotency_key: str | None = None,
        **options: Unpack[RunOptions],
    ) -> None:
        """Like `submit`, for an `AsyncSession` or an `AsyncConnection`."""
        checked = async_transaction(transaction)
        row = new_row(*submission_of(app, processor, arguments, idempotency_key, options))
        await checked.run_sync(insert, self.table, self._table, row)

    def relay(self, client: Client | AsyncClient) -> Relay:
        """Starts a relay, for a program without `Worker(outbox=…)`. Close it, or use it in `with` or `async with`.

        It looks for rows ten times a second. After an error, it logs a warning and tries again. Any number may run.
        """
        if not isinstance(client, Client | AsyncClient):
            raise TypeError(f"the client is {client!r}: give a taskd.Client or a taskd.AsyncClient")
        return Relay(self, client._http.server)

    def refused(self) -> list[RefusedRow]:
        """Returns the oldest 1,000 rows that taskd has refused. They stay until you retry or delete them."""
        return self._once(self._table.refused)

    async def arefused(self) -> list[RefusedRow]:
        """Like `refused`, for `async` code."""
        return await asyncio.to_thread(self.refused)

    def retry(self, id: int | None = None) -> int:
        """Gives the refused row with this id back to the relays, or without an id all. Returns their number."""
        check_id(id)
        return self._once(lambda execute: self._table.retry(execute, id))

    async def aretry(self, id: int | None = None) -> int:
        """Like `retry`, for `async` code."""
        return await asyncio.to_thread(self.retry, id)

    def _once[T](self, work: Callable[[Execute], T]) -> T:
        with contextlib.closing(Database(self)) as database:
            return work(database.execute)

    def _connect(self) -> contextlib.AbstractContextManager[Execute]:
        return connect(self._engine, self._table.name, self._turns)

    def _remedy(self, error: Exception) -> str | None:
        return "create the table, or name its schema with Outbox(schema=...)" if is_table_missing(error) else None


def _define(metadata: sa.MetaData, name: str, schema: str | None) -> sa.Table:
    is_pending = sa.text("error IS NULL")
    return sa.Table(
        name,
        metadata,
        sa.Column("id", sa.BigInteger().with_variant(sa.Integer(), "sqlite"), primary_key=True),
        sa.Column("key", sa.Text, nullable=False),
        sa.Column("app", sa.Text, nullable=False),
        sa.Column("processor", sa.Text, nullable=False),
        sa.Column("created_at", sa.DateTime(timezone=True), nullable=False),
        sa.Column("claimed_ms", sa.BigInteger),
        sa.Column("is_submitted", sa.Boolean, nullable=False),
        sa.Column("error", sa.Text),
        sa.Column("traceparent", sa.Text),
        sa.Column("size", sa.Integer, nullable=False),
        sa.Column("run", sa.Text, nullable=False),
        sa.Index(f"{name}_pending", "app", "id", postgresql_where=is_pending, sqlite_where=is_pending),
        schema=schema,
        sqlite_autoincrement=True,
    )
