"""The outbox on a real PostgreSQL and on SQLite, with sync and async drivers."""

import asyncio
import contextlib
import multiprocessing
import os
import random
import re
import sqlite3
import subprocess
import sys
import threading
import uuid
from collections.abc import Callable, Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
import sqlalchemy as sa
from conftest import ROOT, Taskd, free_port, until
from opentelemetry.sdk.trace import TracerProvider
from random_values import exactly, random_value
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session

import taskd
from taskd._outbox import database as database_module
from taskd._outbox import table as table_module
from taskd._outbox.relay import Relay
from taskd._outbox.table import Table
from taskd.outbox import Outbox
from taskd.testing import TestServer

POSTGRES = f"postgresql+psycopg://test@127.0.0.1:{os.environ['PROBE_POSTGRES_PORT']}/postgres"
only_postgres = pytest.mark.parametrize("engine", ["postgresql"], indirect=True)
only_sqlite = pytest.mark.parametrize("engine", ["sqlite"], indirect=True)


@pytest.fixture(params=["postgresql", "sqlite"])
def engine(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[sa.Engine]:
    created = sa.create_engine(POSTGRES if request.param == "postgresql" else f"sqlite:///{tmp_path}/db")
    yield created
    created.dispose()


@pytest.fixture
def outbox(engine: sa.Engine, monkeypatch: pytest.MonkeyPatch) -> Outbox:
    monkeypatch.setattr(table_module, "_CLAIM_MS", 300)
    metadata = sa.MetaData()
    created = Outbox(engine, metadata=metadata, table=f"Outbox {uuid.uuid4().hex[:8]}")
    metadata.create_all(engine)
    return created


def add(outbox: Outbox, app: str, *values: object, **options: Any) -> None:
    with outbox._engine.begin() as connection:
        for each in values:
            outbox.submit(connection, app, "note", each, **options)


def rows(outbox: Outbox) -> list[Any]:
    with outbox._engine.connect() as connection:
        return list(connection.execute(outbox.table.select().order_by("id")))


def change(outbox: Outbox, *where: Any, **values: Any) -> None:
    with outbox._engine.begin() as connection:
        connection.execute(outbox.table.update().where(*where).values(values))


def submitted(client: taskd.Client, app: str) -> list[Any]:
    """The arguments of the app's runs, in the order of their submission."""
    with contextlib.suppress(taskd.NotFound):
        return [run.arguments for run in sorted(client.search(app=app), key=lambda run: int(run.id.split(":")[1]))]
    return []


def relay_all(outbox: Outbox, client: taskd.Client) -> None:
    with outbox.relay(client):
        until(lambda: all(row.error for row in rows(outbox)))


def intercept(monkeypatch: pytest.MonkeyPatch, owner: type, name: str, first: Callable[..., object]) -> None:
    """Calls `first` with the arguments of each call of the method, before the method."""
    method = getattr(owner, name)
    monkeypatch.setattr(owner, name, lambda self, *given: (first(*given), method(self, *given))[1])


@only_sqlite
def test_a_relay_claims_nothing_before_the_upgrade(outbox: Outbox, upgrading: Taskd, app: str, caplog: Any) -> None:
    add(outbox, app, 1)
    with taskd.Client(upgrading.url) as client, outbox.relay(client) as relay:
        until(lambda: "remove --compatible-with" in caplog.text)
        assert [(row.claimed_ms, row.error) for row in rows(outbox)] == [(None, None)]
        upgrading.stop(15)
        upgrading.start()
        relay.flush(60)
        assert submitted(client, app) == [1]


def test_arguments_keep_their_types(outbox: Outbox, client: taskd.Client, app: str) -> None:
    values = [b"{}", *(random_value(random.Random(seed)) for seed in range(100))]
    add(outbox, app, *values)
    relay_all(outbox, client)
    assert exactly(submitted(client, app)) == exactly(values)


def test_only_committed_rows_are_submitted_and_in_order(outbox: Outbox, client: taskd.Client, app: str) -> None:
    awkward = ["\0", "\ud800", ":name %s %(name)s ? '", "€😀"]
    with Session(outbox._engine) as session:
        outbox.submit(session, app, "note", "rolled back")
        session.rollback()
        for each in [*awkward, *range(1_100)]:
            outbox.submit(session, app, "note", each)
        with contextlib.suppress(KeyError), session.begin_nested():
            outbox.submit(session, app, "note", "savepoint")
            raise KeyError
        session.commit()
    with outbox.relay(client) as relay, outbox.relay(client):
        relay.flush()
        assert submitted(client, app) == [*awkward, *range(1_100)]
        until(lambda: not rows(outbox))


@pytest.mark.parametrize("driver", ["postgresql+asyncpg", "postgresql+psycopg", "sqlite+aiosqlite"])
def test_an_async_engine_serves_a_worker_in_another_thread(
    driver: str, server: Taskd, app: str, tmp_path: Path
) -> None:
    url = f"{driver}:///{tmp_path}/db" if "sqlite" in driver else sa.make_url(POSTGRES).set(drivername=driver)
    engine = create_async_engine(url, pool_size=1, max_overflow=0)
    outbox, notes = Outbox(engine, table=app), list[int]()
    worker = taskd.Worker(app, url=server.url, outbox=outbox)

    @worker.task
    def note(ctx: taskd.Context, number: int) -> None:
        notes.append(number)

    async def main() -> None:
        async with engine.begin() as connection:
            await connection.run_sync(outbox.table.create)
            await outbox.asubmit(connection, note, {"number": 1})
        async with AsyncSession(engine) as session:
            with pytest.raises(TypeError, match=r"await outbox\.asubmit"):
                outbox.submit(session, note, {"number": 2})  # type: ignore[call-overload]
            await outbox.asubmit(session, note, {"number": 3})
            await outbox.asubmit(session, note, {"number": 4}, uses={"missing": 1})
            await session.commit()
        async with engine.connect():  # The application's pool is used up.
            with worker:
                await asyncio.to_thread(until, lambda: sorted(notes) == [1, 3] and outbox.refused())
            async with outbox.relay(taskd.AsyncClient(server.url)) as relay:
                [refused] = await outbox.arefused()
                assert await outbox.aretry(refused.id) == 1
                await relay.aflush()
        await engine.dispose()

    asyncio.run(main())
    until(lambda: not any(each.name.startswith("taskd outbox") for each in threading.enumerate()))


def test_a_session_with_several_databases_chooses_one_by_the_table(outbox: Outbox, app: str) -> None:
    for default in (None, sa.create_engine("sqlite://")):
        with Session(default, binds={outbox.table: outbox._engine}) as session:
            outbox.submit(session, app, "note", "rolled back")
            session.rollback()
            outbox.submit(session, app, "note", "committed")
            session.commit()
    assert ["committed" in row.run for row in rows(outbox)] == [True, True]


@only_postgres
def test_a_session_that_reads_from_a_replica_sees_the_row_as_a_write(outbox: Outbox, app: str) -> None:
    primary, replica = create_async_engine(POSTGRES), sa.create_engine("sqlite://")

    class Routing(Session):
        def get_bind(self, mapper: Any = None, *, clause: Any = None, **_: Any) -> sa.Engine:
            return primary.sync_engine if isinstance(clause, sa.Insert | sa.Update | sa.Delete) else replica

    async def main() -> None:
        async with AsyncSession(sync_session_class=Routing) as session, session.begin():
            await outbox.asubmit(session, app, "note")
        await primary.dispose()

    asyncio.run(main())
    assert len(rows(outbox)) == 1


@pytest.mark.parametrize("step", ["mark_submitted", "releases", "delete"])
def test_a_relay_may_fail_at_each_step(
    outbox: Outbox, client: taskd.Client, app: str, step: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    failures = [OSError("killed")]

    def fail(*given: object) -> None:
        if failures and (step != "releases" or step in given):
            raise failures.pop()

    owner, method = (Relay, "_post") if step == "releases" else (Table, step)
    intercept(monkeypatch, owner, method, fail)
    add(outbox, app, 1, 2)
    relay_all(outbox, client)
    assert (failures, submitted(client, app)) == ([], [1, 2])


@pytest.mark.parametrize("step", ["_submit", "mark_submitted", "delete"])
def test_a_paused_relay_repeats_nothing_and_spares_new_rows_with_its_ids(
    outbox: Outbox, client: taskd.Client, app: str, step: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    paused, resumed = threading.Event(), threading.Event()

    def pause(*_: object) -> None:
        if not paused.is_set():
            paused.set()
            resumed.wait(60)

    intercept(monkeypatch, Relay if step == "_submit" else Table, step, pause)
    add(outbox, app, 1)
    [row] = rows(outbox)
    with outbox.relay(client):
        assert paused.wait(60)
        relay_all(outbox, client)
        add(outbox, app, 2)  # On SQLite, this also shows that the paused relay holds no lock.
        change(outbox, id=row.id)
        resumed.set()
        until(lambda: not rows(outbox))
    assert submitted(client, app) == [1, 2]


def test_refused_rows_stay_until_they_are_retried(
    outbox: Outbox, client: taskd.Client, app: str, caplog: pytest.LogCaptureFixture
) -> None:
    add(outbox, app, 1)
    add(outbox, app, 2, 3, uses={"mail": 1})
    add(outbox, app, "damaged", 4)
    change(outbox, outbox.table.c.run.contains("damaged"), run="{")
    relay_all(outbox, client)
    second, third, damaged = outbox.refused()
    assert (second.app, second.processor) == (app, "note") and "mail" in second.error and "JSON" in damaged.error
    assert abs(second.created - datetime.now(UTC)) < timedelta(minutes=10)
    assert "until you retry them" in caplog.text
    client.budgets.put(app, "mail", concurrency=1)
    assert (outbox.retry(third.id), outbox.retry(third.id)) == (1, 0)
    relay_all(outbox, client)
    assert outbox.retry() == 2
    relay_all(outbox, client)
    waiting = [run.arguments for run in client.search(app=app) if not run.has_ended]
    assert (sorted(waiting), [row.id for row in outbox.refused()]) == ([1, 2, 3, 4], [damaged.id])


@only_sqlite
def test_rows_wait_for_the_server_and_for_a_valid_token(
    outbox: Outbox, server: Taskd, client: taskd.Client, app: str, caplog: pytest.LogCaptureFixture
) -> None:
    add(outbox, app, 1)
    for url in (f"http://127.0.0.1:{free_port()}", f"http://{server.url.split('@')[1]}"):
        caplog.clear()
        with outbox.relay(taskd.Client(url)) as relay:
            until(lambda: "no row is lost" in caplog.text)
            with pytest.raises(TimeoutError, match="still wait"):
                relay.flush(0)
    relay_all(outbox, client)
    assert submitted(client, app) == [1]


def test_a_delay_counts_from_the_insert(outbox: Outbox, client: taskd.Client, app: str) -> None:
    add(outbox, app, "due", delay=3_600)
    change(outbox, created_at=datetime.now(UTC) - timedelta(hours=2))
    add(outbox, app, "later", delay=3_600)
    relay_all(outbox, client)
    assert [run.arguments for run in client.search(app=app, states=["SCHEDULED"])] == ["later"]


def test_an_unavailable_app_delays_no_other(
    outbox: Outbox, client: taskd.Client, app: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    answers = threading.Event()
    intercept(monkeypatch, Relay, "_post", lambda name, *_: name == app and answers.wait(120))
    add(outbox, app, 1)
    add(outbox, f"{app}-b", 2)
    with outbox.relay(client):
        until(lambda: submitted(client, f"{app}-b"))
        answers.set()


@only_postgres
def test_a_locked_row_delays_no_other_app(outbox: Outbox, client: taskd.Client, app: str) -> None:
    add(outbox, app, 1, 2)
    with outbox._engine.begin() as locking:
        locking.execute(outbox.table.select().where(outbox.table.c.id == 2).with_for_update())
        with outbox.relay(client):
            until(lambda: submitted(client, app))
            add(outbox, f"{app}-b", 3)
            until(lambda: submitted(client, f"{app}-b"))
    relay_all(outbox, client)
    assert submitted(client, app) == [1, 2]


@only_postgres
def test_a_late_commit_and_a_lost_connection(outbox: Outbox, client: taskd.Client, app: str) -> None:
    pids: dict[str, int] = {}

    @sa.event.listens_for(outbox._engine, "connect")
    def note(connection: Any, _: object) -> None:
        pids[threading.current_thread().name] = connection.info.backend_pid

    with outbox.relay(client):
        with outbox._engine.begin() as slow:
            outbox.submit(slow, app, "note", "slow")
            add(outbox, app, "fast")
            until(lambda: submitted(client, app))
            assert slow.scalar(sa.text(f"SELECT pg_terminate_backend({pids['taskd outbox database']})"))
        until(lambda: submitted(client, app) == ["fast", "slow"])


@only_sqlite
def test_a_statement_that_hangs_is_given_up(
    outbox: Outbox, client: taskd.Client, app: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(database_module, "_TIMEOUT_SECONDS_MIN", 0.2)
    hangs, ended = [True], threading.Event()
    intercept(monkeypatch, Table, "set_up", lambda _: hangs and hangs.pop() and ended.wait(120))
    add(outbox, app, 1)
    relay_all(outbox, client)
    ended.set()
    assert submitted(client, app) == [1]


@only_sqlite
def test_an_idle_relay_takes_no_write_lock(outbox: Outbox, client: taskd.Client, tmp_path: Path) -> None:
    statements: list[str] = []
    sa.event.listen(outbox._engine, "connect", lambda connection, _: connection.set_trace_callback(statements.append))
    with outbox.relay(client):
        until(lambda: len(statements) > 4)
    assert {each.split()[0] for each in statements} <= {"PRAGMA", "SELECT", "WITH"}


def test_large_rows_are_split_into_batches(
    outbox: Outbox, client: taskd.Client, app: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    counts: list[int] = []
    intercept(monkeypatch, Relay, "_submit", lambda app, position, rows: counts.append(len(rows)))
    add(outbox, app, *("é" * size for size in (200_000, 200_000, 200_000, 1_500_000, 1)))
    relay_all(outbox, client)
    assert (counts, client.count(app=app).total) == ([2, 1, 1, 1], 5)


@only_sqlite
def test_a_key_of_another_processor_is_refused(
    outbox: Outbox, client: taskd.Client, app: str, caplog: pytest.LogCaptureFixture
) -> None:
    client.submit(app, "other", 1, idempotency_key="order-7")
    add(outbox, app, 2, idempotency_key="order-7")
    relay_all(outbox, client)
    assert submitted(client, app) == [1] and 'a run of "other" has its idempotency key' in caplog.text


@only_sqlite
def test_a_drain_submits_the_rows_of_the_last_runs(
    outbox: Outbox, server: Taskd, client: taskd.Client, app: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in ("_POLL_SECONDS", "_CLOSE_SECONDS"):
        monkeypatch.setattr(f"taskd._outbox.relay.{name}", 120)
    worker, started = taskd.Worker(app, url=server.url, outbox=outbox), threading.Event()

    @worker.task
    def last(ctx: taskd.Context) -> None:
        started.set()
        until(worker._draining.is_set)
        add(outbox, f"{app}-b", 1)

    last.submit()
    with worker:
        assert started.wait(60)
    assert submitted(client, f"{app}-b") == [1]


@only_sqlite
def test_bad_input_is_refused_before_the_transaction_is_used(outbox: Outbox, worker: taskd.Worker) -> None:
    @worker.task
    def note(ctx: taskd.Context, number: int) -> None: ...

    with Session(outbox._engine) as session:
        for arguments, options in [({}, {}), ({"number": object()}, {}), ({"number": 1}, {"attemps_max": 2})]:
            with pytest.raises(taskd.InvalidRequest):
                outbox.submit(session, note, arguments, **options)  # type: ignore[call-overload]
        with pytest.raises(TypeError, match=r"call outbox\.submit"):
            asyncio.run(outbox.asubmit(session, note, {"number": 1}))  # type: ignore[call-overload]
        assert not session.in_transaction()
    with pytest.raises(TypeError, match="session or connection"):
        outbox.submit(outbox._engine, note, {"number": 1})  # type: ignore[call-overload]
    with pytest.raises(taskd.InvalidRequest, match="id is '7'"):
        outbox.retry("7")  # type: ignore[arg-type]
    with pytest.raises(ValueError, match="in memory"):
        Outbox(sa.create_engine("sqlite://")).refused()
    with pytest.raises(TypeError, match="outbox is True"):
        taskd.Worker("app", outbox=True)  # type: ignore[arg-type]


@only_postgres
def test_the_table_may_be_in_a_schema(engine: sa.Engine, client: taskd.Client, app: str) -> None:
    with engine.begin() as connection:
        connection.execute(sa.schema.CreateSchema(app))
    outbox = Outbox(engine.execution_options(schema_translate_map={"jobs": app}), schema="jobs")
    outbox.table.create(outbox._engine)
    add(outbox, app, 1)
    relay_all(outbox, client)
    assert submitted(client, app) == [1]


@only_sqlite
def test_a_run_continues_the_trace_of_its_submit(outbox: Outbox, server: Taskd, app: str) -> None:
    worker, parents = taskd.Worker(app, url=server.url, outbox=outbox), list[str]()
    worker.processor(name="note")(lambda ctx, _: parents.append(ctx.raw["traceparent"]))
    with TracerProvider().get_tracer("test").start_as_current_span("request") as span:
        add(outbox, app, 1)
    with worker:
        until(lambda: parents)
    assert f"{span.get_span_context().trace_id:032x}" in parents[0]


@only_sqlite
def test_the_test_server_submits_the_rows_before_it_advances(outbox: Outbox, app: str) -> None:
    worker, notes = taskd.Worker(app, outbox=outbox), list[int]()
    worker.processor(name="note")(lambda ctx, number: notes.append(number))
    with TestServer() as server:
        server.start(worker)
        add(outbox, app, 1, delay=3_600)
        server.advance(3_600)
        assert notes == [1]


@only_sqlite
@pytest.mark.filterwarnings("ignore:.*multi-threaded:DeprecationWarning")
def test_a_forked_child_inherits_no_lock(outbox: Outbox, tmp_path: Path) -> None:
    reading, forking = threading.Event(), threading.Event()

    def slow() -> None:
        reading.set()
        forking.wait(60)

    add(outbox, "app", 1)
    sa.event.listen(outbox._engine, "connect", lambda connection, _: connection.create_function("slow", 0, slow))
    with contextlib.closing(database_module.Database(outbox)) as database:
        statement = f"SELECT slow() FROM {outbox._table.name}"
        threading.Thread(target=database.execute, args=(statement, {})).start()
        assert reading.wait(60)
        threading.Timer(0.2, forking.set).start()  # If it is early, the test passes without the race.

        def write() -> None:
            sqlite3.connect(tmp_path / "db", timeout=10).execute("CREATE TABLE orders (id)")

        (child := multiprocessing.get_context("fork").Process(target=write)).start()
        child.join()
        assert child.exitcode == 0 and database.execute(statement, {})


def test_the_guide(server: Taskd, tmp_path: Path) -> None:
    code = re.findall(r"```python\n(.*?)```", (ROOT / "docs/guide/outbox.md").read_text(), re.S)[0]
    (tmp_path / "main.py").write_text(code)
    environment = {**os.environ, "TASKD_HTTP": server.url}
    printed = subprocess.check_output(
        [sys.executable, "main.py"], cwd=tmp_path, env=environment, text=True, timeout=120
    )
    assert printed == "confirmed 1\n"
