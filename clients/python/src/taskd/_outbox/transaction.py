"""Inserts a row within the application's transaction of SQLAlchemy, or raises."""

import sys
from typing import Any

import sqlalchemy as sa
from sqlalchemy.orm import Session, scoped_session

from .._errors import InvalidRequest, TaskdError
from .._model import Json
from .engine import text
from .table import Table


def sync_transaction(given: object) -> Session | sa.Connection:
    if isinstance(given, Session | sa.Connection):
        return given
    if isinstance(given, scoped_session):
        session: Session = given()
        return session
    raise _mistake(given)


def async_transaction(given: Any) -> Any:
    """Returns an `AsyncSession` or an `AsyncConnection`."""
    if not _is_async(given):
        raise _mistake(given)
    return given if hasattr(given, "run_sync") else given()


def insert(transaction: Session | sa.Connection, model: sa.Table, table: Table, row: Json) -> None:
    # A session with several databases chooses one by the clause.
    connection = transaction.connection({"clause": model.insert()}) if isinstance(transaction, Session) else transaction
    if not _has_transaction(connection, table):
        raise InvalidRequest(
            "the connection commits each statement, so a rollback would not remove the run: turn autocommit off for "
            'this transaction, for example with engine.execution_options(isolation_level="SERIALIZABLE")'
        )
    if connection.execute(text(table.insert(row)), row).rowcount != 1:
        raise TaskdError(f"the row was not inserted into {table.name}: remove the trigger or listener that drops it")


def _is_async(given: object) -> bool:
    # The import needs greenlet, which a sync application may lack.
    if (module := sys.modules.get("sqlalchemy.ext.asyncio")) is None:
        return False
    return isinstance(given, module.AsyncSession | module.async_scoped_session | module.AsyncConnection)


def _mistake(given: object) -> TypeError:
    if _is_async(given):
        return TypeError(f"the {type(given).__name__} is async: await outbox.asubmit")
    if isinstance(given, Session | scoped_session | sa.Connection):
        return TypeError(f"the {type(given).__name__} is not async: call outbox.submit")
    return TypeError(f"the first argument is {given!r}: give the session or connection of your transaction")


def _has_transaction(connection: sa.Connection, table: Table) -> bool:
    """SQLAlchemy's `in_transaction` is also true with autocommit. And even then, a listener may have sent BEGIN."""
    pooled: Any = connection.connection
    if table.vendor == "sqlite":
        if not pooled.driver_connection.in_transaction:  # By default, the driver begins one at the first write.
            connection.execute(text(f"DELETE FROM {table.name} WHERE false"))
        return bool(pooled.driver_connection.in_transaction)
    if not getattr(pooled.dbapi_connection, "autocommit", True):
        return True
    first, second = (connection.scalar(text("SELECT txid_current()")) for _ in range(2))
    return bool(first == second)
