"""A relay's connection through SQLAlchemy. Each statement has a transaction, and relies on no state of the session."""

import asyncio
import contextlib
import functools
from collections.abc import Callable, Iterator, Sequence
from typing import Any

import sqlalchemy as sa

from .._model import Json
from .first_use import relay_connecting
from .table import DIALECTS, Execute, is_write
from .turns import Turns

text = functools.lru_cache(256)(sa.text)


@contextlib.contextmanager
def connect(given: sa.Engine, table_name: str, turns: Turns | None) -> Iterator[Execute]:
    """Connects with the settings and the pool's listeners of the application's engine, but outside its pool.

    That pool may be used up, share one connection, or belong to another event loop. The engine's own listeners, such as
    `begin`, are left out of the relay's transactions: they may need a request, or take a write lock.
    """
    if given.dialect.name == "sqlite" and given.url.database in (None, "", ":memory:"):
        raise ValueError("a second connection can't read an SQLite database in memory: give the engine a file")
    engine = sa.Engine(given.pool.recreate(), given.dialect, given.url, hide_parameters=True)
    with contextlib.ExitStack() as stack:
        with relay_connecting(engine):
            call = stack.enter_context(_open_async(engine) if given.dialect.is_async else _open(engine))
        path = call(_prepare, given, table_name)
        first = [] if path is None else [("SELECT set_config('search_path', :path, true)", {"path": path})]

        def execute(statement: str, values: Json) -> Any:
            with turns.writing() if turns and is_write(statement) else contextlib.nullcontext():
                return call(_execute, [*first, (statement, values)])

        yield execute


def is_table_missing(error: Exception) -> bool:
    """True for PostgreSQL's `undefined_table`, from any of its drivers."""
    cause = getattr(error, "orig", error)
    return "42P01" in (getattr(cause, "sqlstate", None), getattr(cause, "pgcode", None))


@contextlib.contextmanager
def _open(engine: sa.Engine) -> Iterator[Callable[..., Any]]:
    """Yields a function that calls its first argument with the connection and its other arguments."""
    try:
        with engine.connect() as connection:
            yield lambda function, *arguments: function(connection, *arguments)
    finally:
        engine.dispose()


@contextlib.contextmanager
def _open_async(plain: sa.Engine) -> Iterator[Callable[..., Any]]:
    """Like `_open`, with an event loop in this thread."""
    from sqlalchemy.ext.asyncio import AsyncEngine  # It needs greenlet, which a sync application may lack.

    engine = AsyncEngine(plain)
    with contextlib.closing(asyncio.new_event_loop()) as loop, contextlib.ExitStack() as stack:
        run = loop.run_until_complete
        stack.callback(lambda: run(engine.dispose()))
        connection = run(engine.connect().start())
        stack.callback(lambda: run(connection.close()))
        yield lambda function, *arguments: run(connection.run_sync(function, *arguments))


def _prepare(connection: sa.Connection, given: sa.Engine, table_name: str) -> str | None:
    """Returns the search path that each transaction must set, if any."""
    pooled: Any = connection.connection
    # This also commits a transaction that a listener has left open. A rollback would undo its settings.
    with connection.begin():
        connection.exec_driver_sql("SELECT 1")
    if connection.dialect.name != "postgresql":
        return None
    if connection.dialect.driver == "psycopg":
        pooled.driver_connection.prepare_threshold = None  # PgBouncer may not keep prepared statements.
    [(is_found,)] = _execute(connection, [("SELECT to_regclass(:name) IS NOT NULL", {"name": table_name})])
    path = None if is_found else _search_path_of(given, pooled)
    # At a stricter level, the relay could make the application's transactions fail.
    connection.execution_options(isolation_level="READ COMMITTED")
    return path


def _search_path_of(given: sa.Engine, pooled: sa.PoolProxiedConnection) -> str | None:
    """Has the engine's listeners begin one transaction on the relay's connection, and returns the path in it."""
    try:
        with (connection := sa.Connection(given, pooled)).begin():
            return str(connection.exec_driver_sql("SHOW search_path").scalar())
    except Exception:  # A listener may need a request. The next statement reports the missing table.
        pooled.rollback()
        return None


def _execute(connection: sa.Connection, statements: Sequence[tuple[str, Json]]) -> Sequence[Sequence[Any]]:
    """Executes the statements in one transaction, and returns the rows of the last."""
    pooled: Any = connection.connection
    if connection.dialect.driver == "asyncpg":
        compiled = [_compile(connection, *each) for each in statements]
        rows: list[Any] = pooled.dbapi_connection.run_async(functools.partial(_fetch_unnamed, compiled))
        return rows
    with connection.begin():
        if (last := statements[-1][0]) == DIALECTS["sqlite"].set_up and pooled.driver_connection.in_transaction:
            # SQLite refuses it in a transaction, and with autocommit=False there always is one.
            for each in ("COMMIT", last, "BEGIN"):
                connection.exec_driver_sql(each)
            return ()
        for statement, values in statements:
            result = connection.execute(text(statement), values)
        return result.all() if result.returns_rows else ()


def _compile(connection: sa.Connection, statement: str, values: Json) -> tuple[str, list[Any]]:
    compiled: Any = text(statement).compile(connection)
    return str(compiled), [values[name] for name in compiled.positiontup]


async def _fetch_unnamed(statements: Sequence[tuple[str, list[Any]]], asyncpg: Any) -> Any:
    """SQLAlchemy would name the prepared statement and reuse it, and has no switch for that on one connection."""
    async with asyncpg.transaction(isolation="read_committed"):
        for statement, values in statements:
            rows = await (await asyncpg.prepare(statement, name="")).fetch(*values)
        return rows
