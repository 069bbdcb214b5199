# The stubs of Django lack the options of taskd.
# mypy: disable-error-code="call-arg, attr-defined"
import asyncio
import contextlib
import functools
import io
import sqlite3
import threading
import time
import unittest
from collections.abc import Iterator
from decimal import Decimal
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest
from conftest import Taskd, free_port, until
from django import db
from django.core import checks
from django.core.exceptions import ImproperlyConfigured
from django.core.management import CommandError, call_command
from django.db import transaction
from django.tasks.exceptions import TaskResultDoesNotExist
from django.tasks.signals import task_enqueued
from django.test import TestCase, modify_settings

import taskd
from taskd._outbox.relay import Relay
from taskd.django.backends import submission
from taskd.django.outbox.models import Row

from .conftest import Start
from .probe.tasks import add, decline, flaky, total
from .test_backend import finished
from .test_options import backend, immediate
from .test_transactions import is_free, submitted


@pytest.fixture(autouse=True)
def with_outbox(start: Start, server: Taskd, app: str) -> Iterator[None]:
    call_command("migrate", "taskd_outbox", verbosity=0)
    with backend(url=server.url, app=app, outbox=True, on_commit=False, attempts_max=1):
        yield
    Row.objects.all().delete()


def without_server(app: str, outbox: object = True) -> Any:
    return backend(url=f"http://127.0.0.1:{free_port()}", app=app, retry_for=0, outbox=outbox)


def relay() -> Relay:
    chosen = decline.get_backend()
    return Relay(chosen.outbox, chosen.client._http.server)


def relay_all() -> None:
    with relay():
        until(lambda: not Row.objects.filter(error=None).exists())


def in_hour(hour: int) -> Any:
    """Sets the clock from which new ids are made."""
    return patch("taskd.django._previews.time", wraps=time, time=lambda: hour * 3_600)


def command(*arguments: str) -> str:
    call_command("taskd_outbox", *arguments, stdout=(printed := io.StringIO()))
    return printed.getvalue()


def test_arguments_keep_their_types(client: taskd.Client) -> None:
    result = total.enqueue({1: (Decimal(20),)}, quantity=2**64)
    relay_all()
    arguments = client.get(result.id).arguments
    assert (arguments["args"], arguments["kwargs"]) == ([{1: (Decimal(20),)}], {"quantity": 2**64})


def test_enqueue_needs_no_server(client: taskd.Client, app: str) -> None:
    announced: list[str] = []

    def announce(task_result: Any, **_: object) -> None:
        announced.extend(task_result.args)

    task_enqueued.connect(announce)
    with without_server(app):
        with transaction.atomic():
            kept = decline.using(queue_name="mail").enqueue("1 kept")
            with contextlib.suppress(KeyError), transaction.atomic():
                decline.enqueue("savepoint")
                raise KeyError
            assert (decline.get_result(kept.id).status, announced) == ("READY", [])
        decline.enqueue("2 alone")
        asyncio.run(decline.aenqueue("3 awaited"))
        found = decline.get_result(kept.id)
        assert (found.status, found.args, found.task.queue_name) == ("READY", ["1 kept"], "mail")
        assert found.enqueued_at and kept.enqueued_at
    relay_all()
    assert submitted(client, app) == announced == ["1 kept", "2 alone", "3 awaited"]


def test_with_autocommit_off(client: taskd.Client, app: str) -> None:
    transaction.set_autocommit(False)
    try:
        decline.enqueue("rolled back")
        transaction.rollback()
        with transaction.atomic():
            assert decline.enqueue("kept").enqueued_at
        transaction.commit()
    finally:
        transaction.set_autocommit(True)
    relay_all()
    assert submitted(client, app) == ["kept"]


def test_several_databases(client: taskd.Client, app: str) -> None:
    with transaction.atomic("other"):
        held = decline.enqueue("held")
        held.refresh()
        assert not Row.objects.exists()
    with contextlib.suppress(KeyError), transaction.atomic("other"):
        decline.enqueue("rolled back")
        raise KeyError
    with without_server(app, "other"), transaction.atomic("other"):
        decline.enqueue("named")
        assert (Row.objects.count(), Row.objects.using("other").count()) == (1, 2)
    relay_all()
    assert submitted(client, app) == ["held", "named"]


@pytest.mark.parametrize("pool", ["thread", "process --start-method fork --runs-max 2"])
def test_the_id_works_at_every_moment(start: Start, app: str, pool: str) -> None:
    with contextlib.suppress(KeyError), transaction.atomic():
        undone = add.enqueue(Decimal(0))
        raise KeyError
    start(f"manage.py taskd_worker --slots 1 --pool {pool}", PROBE_OUTBOX="1")
    for number in range(5):
        result: Any = add.enqueue(Decimal(number))
        while not result.is_finished:
            result.refresh()
        assert result.return_value == number
    with pytest.raises(TaskResultDoesNotExist):
        undone.refresh()
    with db.connection.cursor() as cursor:  # as a restart of the database does
        cursor.execute("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = %s", [app])
        assert cursor.fetchall()
    assert finished(add.enqueue(Decimal(7))).return_value == 7


def test_the_client_of_the_backend_waits_for_the_relay(monkeypatch: pytest.MonkeyPatch) -> None:
    chosen = decline.get_backend()
    with transaction.atomic():
        result = decline.enqueue("no")
        with pytest.raises(taskd.NotFound, match="has not committed"):
            chosen.client.cancel(result.id)
    find = chosen.outbox._find
    with contextlib.ExitStack() as stack:  # The relay starts only when the client has missed the run.
        start_once = functools.cache(lambda: stack.enter_context(relay()))
        monkeypatch.setattr(chosen.outbox, "_find", lambda *given: (find(*given), start_once())[0])
        assert chosen.client.cancel(result.id).state == "CANCELLED"


def test_a_refused_task_has_failed_until_it_is_retried(client: taskd.Client, app: str) -> None:
    result = decline.using(uses={"mail": 1}).enqueue("refused")
    relay_all()
    with without_server(app):
        result.refresh()
    assert result.status == "FAILED" and "mail" in result.errors[0].traceback
    assert decline.get_result(result.id).errors == result.errors
    row_id, _, row_app, path, error = command("refused").split("\t")
    assert (row_app, path) == (app, decline.module_path) and "mail" in error
    client.budgets.put(app, "mail", concurrency=1)
    assert command("retry", row_id).endswith(": 1\n")
    with pytest.raises(CommandError, match="no refused row"):
        command("retry", row_id)
    assert decline.get_result(result.id).status == "READY"
    relay_all()
    assert (decline.get_result(result.id).status, command("refused")) == ("READY", "")


def test_the_id_never_names_the_run_of_another_task() -> None:
    first, other = decline.using(idempotency_key="a").enqueue("no"), flaky.using(idempotency_key="a")
    assert other.enqueue().id != first.id
    relay_all()
    assert other.enqueue().id != first.id


def test_tasks_with_one_idempotency_key_share_their_id(client: taskd.Client, app: str) -> None:
    once = decline.using(idempotency_key="a")
    with in_hour(0):
        refused = once.using(uses={"missing": 1}).enqueue("refused")
        relay_all()
        assert once.enqueue("first").id == refused.id
    with in_hour(1), without_server(app):
        assert once.enqueue("the row waits").id == refused.id
    relay_all()
    with in_hour(2):
        assert once.enqueue("the run exists").id == refused.id
    found = decline.get_result(refused.id)
    assert (found.status, found.args) == ("READY", ["first"])


def test_an_id_keeps_its_run_when_the_key_is_used_again(client: taskd.Client, app: str) -> None:
    once, ids = decline.using(idempotency_key="a", idempotency_for=0.05), []
    for message in ("first", "second"):
        until(lambda: is_free(client, app, "a"))
        ids.append(once.enqueue(message).id)
        assert decline.get_result(ids[0]).args == ["first"]
        relay_all()
        client.cancel(ids[-1])
    assert [decline.get_result(each).args for each in ids] == [["first"], ["second"]]


def test_an_id_keeps_its_run_when_the_key_expires_before_the_relay(client: taskd.Client, app: str) -> None:
    once = decline.using(idempotency_key="a", idempotency_for=0.05)
    with in_hour(0):
        first = once.enqueue("first")
        relay_all()
        once.enqueue("second")
    client.cancel(first.id)
    until(lambda: is_free(client, app, "a"))
    relay_all()
    assert decline.get_result(first.id).args == ["first"]


def test_a_duplicate_finds_the_run_of_another_client(client: taskd.Client, app: str) -> None:
    once = decline.using(idempotency_key="a")
    client.submit(app, **submission(once, "foreign"))
    duplicate = once.enqueue("own")
    relay_all()
    assert decline.get_result(duplicate.id).args == ["foreign"]


def test_a_key_causes_no_serialization_failure() -> None:
    with transaction.atomic(), db.connection.cursor() as cursor:
        cursor.execute("SET TRANSACTION ISOLATION LEVEL SERIALIZABLE")
        decline.using(idempotency_key="a").enqueue("no")
        cursor.execute("SELECT locktype FROM pg_locks WHERE mode = 'SIReadLock' AND pid = pg_backend_pid()")
        assert cursor.fetchall() == []


def test_on_sqlite_an_enqueue_waits_for_another_writer(app: str, tmp_path: Path, monkeypatch: Any) -> None:
    file = {"ENGINE": "django.db.backends.sqlite3", "NAME": tmp_path / "db", "OPTIONS": {"timeout": 60}}
    connection = db.ConnectionHandler({"default": {}, "other": file})["other"]
    monkeypatch.setattr(db.connections._connections, "other", connection, raising=False)
    call_command("migrate", "taskd_outbox", database="other", verbosity=0)
    writer = sqlite3.connect(tmp_path / "db", check_same_thread=False)
    writer.execute("BEGIN IMMEDIATE")
    threading.Timer(0.3, writer.close).start()  # If the enqueue is later than this, the test passes without the race.
    with contextlib.closing(connection), without_server(app, "other"):
        with transaction.atomic("other"):
            decline.using(idempotency_key="a").enqueue("no")
        assert Row.objects.using("other").count() == 1


def test_a_skipped_task_has_the_result_of_the_earlier_one() -> None:
    skipping = decline.using(key="a", overlap="skip")
    skipping.enqueue("first")
    skipped = skipping.enqueue("second")
    relay_all()
    found = decline.get_result(skipped.id)
    assert (found.id, found.status, found.args) == (skipped.id, "READY", ["first"])


def test_bad_settings_fail_at_once(app: str) -> None:
    with without_server(app):
        for options in ({"labels": {"tenant": 7}}, {"attempts_max": 0}):
            with pytest.raises(taskd.InvalidRequest, match=r"tenant|attempts_max"):
                decline.using(**options).enqueue("no")
        with pytest.raises(taskd.InvalidRequest, match=r"9 labels.*django-id"):
            decline.using(labels=dict.fromkeys("abcdefgh", "x")).enqueue("no")
    assert not Row.objects.exists()


def test_a_worker_leaves_the_rows_of_other_backends(client: taskd.Client, app: str) -> None:
    with without_server(f"a-{app}"):
        decline.enqueue("foreign")
    decline.enqueue("own")
    with relay():
        until(lambda: submitted(client, app))
    assert list(Row.objects.values_list("app", flat=True)) == [f"a-{app}"]


def test_the_checks_and_the_migration(app: str, monkeypatch: pytest.MonkeyPatch) -> None:
    def found(option: object) -> list[str | None]:
        with without_server(app, option):
            return [each.id for each in checks.run_checks()]

    call_command("makemigrations", "taskd_outbox", check=True, dry_run=True)
    assert [found(each) for each in (True, "other", "missing", False)] == [[], [], ["taskd.E002"], ["taskd.W001"]]
    with modify_settings(INSTALLED_APPS={"remove": "taskd.django.outbox"}):
        assert found(True) == ["taskd.E001"]
        with without_server(app), pytest.raises(ImproperlyConfigured, match="INSTALLED_APPS"):
            decline.enqueue("no")
    with monkeypatch.context() as patched:
        patched.setattr(db.connections["other"], "vendor", "mysql")
        assert found("other") == ["taskd.E003"]


def test_in_a_test_case(app: str) -> None:
    class Case(TestCase):
        databases = "__all__"

        def test(self) -> None:
            with without_server(app):
                assert add.get_result(add.enqueue(Decimal(1)).id).status == "READY"
                assert Row.objects.count() == 1
            with immediate(outbox=True), self.captureOnCommitCallbacks(execute=True):
                result: Any = add.enqueue(Decimal(1))
                assert not result.is_finished
            assert result.return_value == 1

    unittest.TestSuite([Case("test")]).debug()
    assert not Row.objects.exists()
