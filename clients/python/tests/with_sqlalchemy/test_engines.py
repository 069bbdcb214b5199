"""The outbox on engines and sessions as applications set them up."""

import asyncio
import contextlib
import multiprocessing
import os
import threading
import uuid
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
import sqlalchemy as sa
import sqlmodel
from conftest import until
from sqlalchemy.ext.asyncio import AsyncSession, async_scoped_session, async_sessionmaker, create_async_engine
from sqlalchemy.orm import Session, scoped_session, sessionmaker
from sqlmodel.ext.asyncio.session import AsyncSession as SqlModelAsyncSession

import taskd
from taskd._outbox import table as table_module
from taskd._outbox.database import Database
from taskd.outbox import Outbox

from .test_outbox import POSTGRES, add, submitted

POSTGRES_DRIVERS = ["psycopg", "psycopg2", "psycopg_async", "asyncpg"]
SQLITE_DRIVERS = ["pysqlite", "aiosqlite"]
DRIVERS = [*POSTGRES_DRIVERS, *SQLITE_DRIVERS]


class Shop:
    """An application with an engine. Its methods are sync, also for an async driver."""

    def __init__(self, url: sa.URL, app: str, **options: Any) -> None:
        self.is_async = url.get_dialect().is_async
        create: Any = create_async_engine if self.is_async else sa.create_engine
        self.given = create(url, **options)
        self.engine: sa.Engine = self.given.sync_engine if self.is_async else self.given
        self.outbox, self.app, self.loop = Outbox(self.given, table=app), app, asyncio.new_event_loop()

    def use(self, work: Callable[[sa.Connection], Any]) -> Any:
        async def use_async() -> Any:
            async with self.given.connect() as connection:
                return await connection.run_sync(work)

        if self.is_async:
            return self.loop.run_until_complete(use_async())
        with self.engine.connect() as connection:
            return work(connection)

    def create_schema(self) -> None:
        def create(connection: sa.Connection) -> None:
            connection.execute(sa.schema.CreateSchema(self.app))
            connection.commit()

        self.use(create)

    def create_table(self) -> None:
        def create(connection: sa.Connection) -> None:
            self.outbox.table.create(connection)
            connection.commit()

        self.use(create)

    def order(self, value: object, *, commits: bool = True, **options: Any) -> None:
        def work(connection: sa.Connection) -> None:
            self.outbox.submit(connection.execution_options(**options), self.app, "note", value)
            connection.commit() if commits else connection.rollback()

        self.use(work)

    def count_rows(self) -> int:
        return int(self.use(lambda each: each.scalar(sa.select(sa.func.count()).select_from(self.outbox.table))))

    def query_as_relay(self, *statements: str) -> list[Any]:
        with contextlib.closing(Database(self.outbox)) as database:
            return [database.execute(each, {})[0][0] for each in statements]

    def close(self) -> None:
        self.loop.run_until_complete(self.given.dispose()) if self.is_async else self.engine.dispose()
        self.loop.close()


Open = Callable[..., Shop]


@pytest.fixture
def open_shop(app: str, tmp_path: Path) -> Iterator[Open]:
    with contextlib.ExitStack() as stack:

        def open_one(driver: str, *, port: int | None = None, **options: Any) -> Shop:
            postgres = sa.make_url(POSTGRES).set(drivername=f"postgresql+{driver}", port=port)
            url = sa.make_url(f"sqlite+{driver}:///{tmp_path}/db") if driver in SQLITE_DRIVERS else postgres
            return stack.enter_context(contextlib.closing(Shop(url, app, **options)))

        yield open_one


@pytest.fixture
def check(client: taskd.Client, caplog: pytest.LogCaptureFixture) -> Callable[..., None]:
    def only_committed_orders_get_runs(shop: Shop, **options: Any) -> None:
        shop.create_table()
        shop.order("rolled back", commits=False, **options)
        shop.order("committed", **options)
        with shop.outbox.relay(client) as relay:
            for _ in range(4):  # psycopg prepares a statement when it has been executed five times.
                relay.flush(20)
                relay.flush(20)
        assert (submitted(client, shop.app), shop.outbox.refused(), caplog.text) == (["committed"], [], "")

    return only_committed_orders_get_runs


@pytest.mark.parametrize("driver", DRIVERS)
@pytest.mark.parametrize(
    "options",
    [
        {"pool_size": 1, "max_overflow": 0, "pool_pre_ping": True},
        {"poolclass": sa.NullPool},
        {"poolclass": sa.StaticPool},
    ],
    ids=["one", "null", "static"],
)
def test_pools(open_shop: Open, check: Any, driver: str, options: dict[str, Any]) -> None:
    check(open_shop(driver, **options))


@pytest.mark.parametrize("driver", ["psycopg", "pysqlite"])
def test_a_relay_leaves_the_transaction_of_a_static_pool_alone(open_shop: Open, driver: str) -> None:
    shop = open_shop(driver, poolclass=sa.StaticPool)
    shop.create_table()
    with shop.engine.begin() as connection:
        shop.outbox.submit(connection, shop.app, "note")
        assert shop.query_as_relay(f"SELECT count(*) FROM {shop.outbox._table.name}") == [0]
    assert shop.count_rows() == 1


@pytest.mark.parametrize("driver", SQLITE_DRIVERS)
@pytest.mark.parametrize("control", ["autocommit=False", "a listener emits BEGIN"])
def test_sqlite_without_legacy_transactions(open_shop: Open, check: Any, driver: str, control: str) -> None:
    if control == "autocommit=False":
        shop = open_shop(driver, connect_args={"autocommit": False})
    else:
        shop = open_shop(driver, connect_args={"isolation_level": None})
        sa.event.listen(shop.engine, "begin", lambda connection: connection.exec_driver_sql("BEGIN IMMEDIATE"))
    check(shop)


def test_the_relay_syncs_whatever_sqlite_was_told(open_shop: Open) -> None:
    shop = open_shop("pysqlite")

    @sa.event.listens_for(shop.engine, "connect")
    def tune(connection: Any, _: object) -> None:
        connection.execute("PRAGMA synchronous = OFF")
        connection.autocommit = False

    assert shop.query_as_relay("PRAGMA synchronous") == [2]
    assert shop.use(lambda connection: connection.exec_driver_sql("PRAGMA synchronous").scalar()) == 0


@pytest.mark.parametrize("driver", POSTGRES_DRIVERS)
def test_a_connect_listener_that_leaves_its_transaction_open(open_shop: Open, check: Any, driver: str) -> None:
    shop = open_shop(driver)

    @sa.event.listens_for(shop.engine, "connect")
    def choose_schema(connection: Any, _: object) -> None:
        connection.cursor().execute(f'SET search_path = "{shop.app}"')

    shop.create_schema()
    check(shop)


@pytest.mark.parametrize("driver", POSTGRES_DRIVERS)
@pytest.mark.parametrize("is_option", [False, True])
def test_the_relay_causes_no_serialization_failures(open_shop: Open, driver: str, is_option: bool) -> None:
    level = {"isolation_level": "SERIALIZABLE"}
    shop = open_shop(driver, **{"execution_options": level} if is_option else level)
    assert shop.query_as_relay("SHOW transaction_isolation") == ["read committed"]


@pytest.mark.parametrize("driver", DRIVERS)
def test_autocommit_is_refused_unless_a_transaction_is_open(open_shop: Open, check: Any, driver: str) -> None:
    shop = open_shop(driver, isolation_level="AUTOCOMMIT")
    check(shop, isolation_level="SERIALIZABLE")
    until(lambda: shop.count_rows() == 0)
    with pytest.raises(taskd.InvalidRequest, match="commits each statement"):
        shop.order("alone")

    def begin_by_hand(connection: sa.Connection) -> None:
        connection.exec_driver_sql("BEGIN")
        shop.outbox.submit(connection, shop.app, "note")
        connection.exec_driver_sql("ROLLBACK")

    shop.use(begin_by_hand)
    assert shop.count_rows() == 0


@pytest.mark.parametrize("driver", DRIVERS)
def test_the_autocommit_of_a_driver_is_refused(open_shop: Open, driver: str) -> None:
    shop = open_shop(driver, connect_args={"autocommit": True} if driver in SQLITE_DRIVERS else {})
    if driver in POSTGRES_DRIVERS:
        sa.event.listen(shop.engine, "connect", lambda connection, _: setattr(connection, "autocommit", True))
    shop.create_table()
    with pytest.raises(taskd.InvalidRequest, match="commits each statement"):
        shop.order("alone")
    assert shop.count_rows() == 0


@pytest.mark.parametrize("driver", POSTGRES_DRIVERS)
def test_pgbouncer_in_transaction_mode(open_shop: Open, check: Any, driver: str) -> None:
    # SQLAlchemy's manual gives this setup. The application's connections are too brief to reuse a prepared statement.
    names = {"prepared_statement_name_func": lambda: uuid.uuid4().hex} if driver == "asyncpg" else {}
    check(open_shop(driver, port=int(os.environ["PROBE_PGBOUNCER_PORT"]), poolclass=sa.NullPool, connect_args=names))


@pytest.mark.parametrize("driver", POSTGRES_DRIVERS)
def test_a_search_path_of_each_transaction(open_shop: Open, check: Any, driver: str) -> None:
    names = {"prepared_statement_name_func": lambda: uuid.uuid4().hex} if driver == "asyncpg" else {}
    shop = open_shop(driver, port=int(os.environ["PROBE_PGBOUNCER_PORT"]), poolclass=sa.NullPool, connect_args=names)
    sa.event.listen(shop.engine, "begin", lambda each: each.exec_driver_sql(f'SET LOCAL search_path = "{shop.app}"'))
    shop.create_schema()
    check(shop)


@pytest.mark.parametrize("driver", ["psycopg", "asyncpg"])
def test_a_begin_listener_that_needs_a_request(
    open_shop: Open, check: Any, client: taskd.Client, caplog: Any, driver: str
) -> None:
    shop, request = open_shop(driver), threading.local()
    request.user = "ann"
    sa.event.listen(shop.engine, "begin", lambda each: each.exec_driver_sql(f"SET LOCAL shop.name = {request.user}"))
    with shop.outbox.relay(client):
        until(lambda: caplog.text)
    assert "create the table, or name its schema with Outbox(schema=...)" in caplog.text
    caplog.clear()
    check(shop)


@pytest.mark.filterwarnings("error")
@pytest.mark.parametrize("kind", [Session, sqlmodel.Session, AsyncSession, SqlModelAsyncSession])
@pytest.mark.parametrize("is_scoped", [False, True])
def test_sessions(open_shop: Open, kind: Any, is_scoped: bool) -> None:
    shop = open_shop("aiosqlite" if issubclass(kind, AsyncSession) else "pysqlite")
    shop.create_table()
    outbox: Any = shop.outbox
    binds: Any = {outbox.table: shop.given}
    factory: Any = (async_sessionmaker if shop.is_async else sessionmaker)(class_=kind, binds=binds)
    scoped: Any = async_scoped_session(factory, asyncio.current_task) if shop.is_async else scoped_session(factory)

    async def order(end: str) -> None:
        session = scoped if is_scoped else factory()
        with pytest.raises(TypeError, match=r"await outbox\.asubmit" if shop.is_async else r"call outbox\.submit"):
            outbox.submit(session, "a", "note") if shop.is_async else await outbox.asubmit(session, "a", "note")
        if shop.is_async:
            await outbox.asubmit(session, "a", "note")
            await getattr(session, end)()
        else:
            outbox.submit(session, "a", "note")
            getattr(session, end)()

    shop.loop.run_until_complete(order("rollback"))
    shop.loop.run_until_complete(order("commit"))
    assert shop.count_rows() == 1


@pytest.mark.parametrize("driver", SQLITE_DRIVERS)
def test_what_is_no_transaction_is_refused(open_shop: Open, driver: str) -> None:
    shop = open_shop(driver)

    class Pool:
        def execute(self, *_: object) -> None: ...

    outbox: Any = shop.outbox
    for given in (shop.given, shop.engine.pool, sessionmaker(shop.engine), Pool()):
        with pytest.raises(TypeError, match="session or connection"):
            outbox.submit(given, "a", "note")
        with pytest.raises(TypeError, match="session or connection"):
            shop.loop.run_until_complete(outbox.asubmit(given, "a", "note"))


def test_a_submit_whose_row_is_dropped_raises(open_shop: Open) -> None:
    shop = open_shop("pysqlite")
    shop.create_table()
    trigger = f"CREATE TRIGGER dropping BEFORE INSERT ON {shop.outbox._table.name} BEGIN SELECT RAISE(IGNORE); END"
    shop.use(lambda connection: connection.exec_driver_sql(trigger))
    with pytest.raises(taskd.TaskdError, match="was not inserted"):
        shop.order(1)


@contextlib.contextmanager
def relay_that_connects_first(shop: Shop, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """The relay is slow to inspect the database, which SQLAlchemy does in an engine's first connection."""
    begun, ended, initialize = threading.Event(), threading.Event(), shop.engine.dialect.initialize

    def slowly(connection: sa.Connection) -> None:
        begun.set()
        ended.wait(0.3)  # If the application is later than this, the test passes without the race.
        initialize(connection)

    monkeypatch.setattr(shop.engine.dialect, "initialize", slowly)
    with ThreadPoolExecutor() as threads:
        answer = threads.submit(shop.query_as_relay, "SELECT 1")
        assert begun.wait(60)
        yield
        ended.set()
        assert answer.result() == [1]


def read_columns(shop: Shop) -> None:
    assert shop.use(lambda connection: sa.inspect(connection).get_columns("pg_description", schema="pg_catalog"))


@pytest.mark.parametrize("driver", POSTGRES_DRIVERS)
def test_the_first_use_beside_a_starting_relay(open_shop: Open, driver: str, monkeypatch: pytest.MonkeyPatch) -> None:
    shop = open_shop(driver)
    shop.engine.dispose(close=False)  # This replaces the pool.
    with relay_that_connects_first(shop, monkeypatch):
        read_columns(shop)


@pytest.mark.filterwarnings("ignore:.*multi-threaded:DeprecationWarning")
def test_a_fork_beside_a_starting_relay(open_shop: Open, monkeypatch: pytest.MonkeyPatch) -> None:
    shop = open_shop("psycopg")
    with relay_that_connects_first(shop, monkeypatch):
        (child := multiprocessing.get_context("fork").Process(target=read_columns, args=(shop,))).start()
    child.join()
    assert child.exitcode == 0


@pytest.mark.parametrize("write", ["SET claimed_ms", "SET is_submitted"])
def test_a_relay_that_is_paused_before_its_commit_loses_its_locks(
    open_shop: Open, client: taskd.Client, write: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(table_module, "_CLAIM_MS", 300)
    monkeypatch.setattr(table_module, "_PAUSE_MS_MAX", 300)
    shop, paused, resumed = open_shop("psycopg"), threading.Event(), threading.Event()
    shop.create_table()
    add(shop.outbox, shop.app, 1, 2)

    @sa.event.listens_for(shop.engine, "do_execute")
    def pause(cursor: Any, statement: str, values: Any, _: object) -> bool:
        cursor.execute(statement, values)
        if write in statement and not paused.is_set():
            paused.set()
            resumed.wait(60)
        return True

    with shop.outbox.relay(client):
        assert paused.wait(60)
        with shop.outbox.relay(client) as other:
            other.flush(20)
        resumed.set()
    assert submitted(client, shop.app) == [1, 2]
