"""A relay beside the application's own transactions, on SQLite."""

import asyncio
import contextlib
import sqlite3
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
import sqlalchemy as sa
from conftest import until

import taskd
from taskd._outbox import turns as turns_module
from taskd._outbox.table import is_write

from .test_engines import SQLITE_DRIVERS, Shop
from .test_outbox import submitted


@contextlib.contextmanager
def open_shop(folder: Path, app: str, driver: str, control: str, journal: str = "wal") -> Iterator[Shop]:
    with contextlib.closing(sqlite3.connect(folder / "db")) as plain:
        plain.execute(f"PRAGMA journal_mode = {journal}")
    settings: dict[str, Any] = {"default": {}, "autocommit=False": {"autocommit": False}}
    url = sa.make_url(f"sqlite+{driver}:///{folder}/db")
    with contextlib.closing(Shop(url, app, connect_args=settings.get(control, {"isolation_level": None}))) as shop:
        if control not in settings:
            sa.event.listen(shop.engine, "begin", lambda connection: connection.exec_driver_sql(control))
        shop.create_table()
        yield shop


def read(shop: Shop, connection: sa.Connection) -> None:
    connection.execute(shop.outbox.table.select()).all()


@pytest.fixture
def no_limits(monkeypatch: pytest.MonkeyPatch) -> None:
    for limit in ("_BRIEF_SECONDS", "_WRITE_SECONDS_MAX", "_WAIT_SECONDS_MAX"):
        monkeypatch.setattr(turns_module, limit, 30)


@pytest.mark.usefixtures("no_limits")
@pytest.mark.parametrize("driver", SQLITE_DRIVERS)
@pytest.mark.parametrize("control", ["autocommit=False", "BEGIN", "BEGIN IMMEDIATE"])
@pytest.mark.parametrize("journal", ["delete", "wal"])
def test_transactions_that_read_and_then_write(
    tmp_path: Path, client: taskd.Client, app: str, driver: str, control: str, journal: str, caplog: Any
) -> None:
    orders: list[int] = []

    def order_without_pause(connection: sa.Connection) -> None:
        while not submitted(client, app):
            for _ in range(10):
                read(shop, connection)
                time.sleep(0.005)
                shop.outbox.submit(connection, app, "note", len(orders))
                connection.commit()
                orders.append(len(orders))

    with open_shop(tmp_path, app, driver, control, journal) as shop, shop.outbox.relay(client) as relay:
        shop.use(order_without_pause)
        relay.flush(20)
    assert (submitted(client, app), caplog.text) == (orders, "")


@pytest.mark.usefixtures("no_limits")
def test_overlapping_transactions_leave_the_relay_a_gap(tmp_path: Path, client: taskd.Client, app: str) -> None:
    ended = threading.Event()

    def keep_reading(offset: int) -> None:
        time.sleep(offset * 0.012)
        while not ended.is_set():
            with shop.engine.connect() as connection:
                read(shop, connection)
                time.sleep(0.05)

    with open_shop(tmp_path, app, "pysqlite", "BEGIN") as shop, ThreadPoolExecutor(4) as threads:
        shop.order(1)
        readers = [threads.submit(keep_reading, offset) for offset in range(4)]
        try:
            with shop.outbox.relay(client) as relay:
                relay.flush(20)
        finally:
            ended.set()
    assert (submitted(client, app), [each.exception() for each in readers]) == ([1], [None] * 4)


@pytest.mark.parametrize(("control", "wait"), [("default", 600), ("BEGIN", 0.3)])
def test_a_reader_that_waits_for_the_relay(
    tmp_path: Path, client: taskd.Client, app: str, control: str, wait: float, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(turns_module, "_WAIT_SECONDS_MAX", wait)
    with open_shop(tmp_path, app, "pysqlite", control) as shop, shop.engine.connect() as connection:
        shop.order(1)
        read(shop, connection)
        with shop.outbox.relay(client):
            until(lambda: shop.count_rows() == 0)
    assert submitted(client, app) == [1]


@pytest.mark.usefixtures("no_limits")
def test_the_event_loop_runs_while_a_transaction_waits_for_a_write(tmp_path: Path, app: str) -> None:
    async def read_during_a_write() -> None:
        async with shop.given.connect() as connection:
            assert shop.outbox._turns
            with shop.outbox._turns.writing():
                reading = asyncio.ensure_future(connection.scalar(sa.text("SELECT 1")))
                assert not (await asyncio.wait([reading], timeout=0.1))[0]
            assert await reading == 1

    with open_shop(tmp_path, app, "aiosqlite", "autocommit=False") as shop:
        shop.loop.run_until_complete(read_during_a_write())


def test_a_relay_without_rows_needs_no_write_lock(tmp_path: Path, client: taskd.Client, app: str, caplog: Any) -> None:
    with open_shop(tmp_path, app, "pysqlite", "BEGIN IMMEDIATE") as shop, shop.engine.begin():  # noqa: SIM117
        with shop.outbox.relay(client) as relay:
            relay.flush(20)
    assert caplog.text == ""


def test_a_relay_writes_nothing_after_its_last_row(tmp_path: Path, client: taskd.Client, app: str) -> None:
    statements: list[str] = []
    with open_shop(tmp_path, app, "pysqlite", "default") as shop:
        shop.order(1)
        sa.event.listen(shop.engine, "connect", lambda connection, _: connection.set_trace_callback(statements.append))
        with shop.outbox.relay(client):
            until(lambda: shop.count_rows() == 0)
    assert [each.split()[0] for each in statements if is_write(each)] == ["UPDATE", "UPDATE", "DELETE"]
