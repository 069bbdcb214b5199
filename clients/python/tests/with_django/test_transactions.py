# The stubs of Django lack the options of taskd.
# mypy: disable-error-code="call-arg, attr-defined"
import asyncio
import contextlib
import re
import socket
import unittest
from datetime import timedelta
from decimal import Decimal
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest
from asgiref.sync import async_to_sync
from conftest import Taskd, free_port, until
from django.core import checks
from django.core.exceptions import ImproperlyConfigured
from django.db import connections, transaction
from django.http import Http404, HttpRequest, HttpResponse
from django.tasks.exceptions import TaskResultDoesNotExist
from django.tasks.signals import task_enqueued
from django.test import AsyncClient as AsyncBrowser
from django.test import Client as Browser
from django.test import TestCase, override_settings
from django.urls import path
from django.utils import timezone

import taskd
from taskd._http import Http
from taskd.django.backends import submission

from .conftest import Start
from .probe.tasks import add, chain, decline, flaky
from .test_backend import finished
from .test_options import backend, immediate


def is_free(client: taskd.Client, app: str, idempotency_key: str) -> bool:
    with contextlib.suppress(taskd.NotFound):
        return not client.get(taskd.RunKey(app, idempotency_key))
    return True


def submitted(client: taskd.Client, app: str) -> list[str]:
    with contextlib.suppress(taskd.NotFound):
        return sorted(each.arguments["args"][0] for each in client.search(app=app))
    return []


def test_only_what_is_committed_is_submitted(client: taskd.Client, app: str) -> None:
    with transaction.atomic():
        kept = decline.enqueue("kept")
        with contextlib.suppress(KeyError), transaction.atomic():
            undone = decline.enqueue("savepoint")
            raise KeyError
        async_to_sync(decline.aenqueue)("awaited")
        kept.refresh()
        assert (kept.status, kept.enqueued_at, submitted(client, app)) == ("READY", None, [])
    with contextlib.suppress(KeyError), transaction.atomic():
        decline.enqueue("rolled back")
        raise KeyError
    assert kept.enqueued_at and submitted(client, app) == ["awaited", "kept"]
    with pytest.raises(TaskResultDoesNotExist, match="has not committed"):
        undone.refresh()


@pytest.mark.parametrize("database", ["default", "other"])
def test_a_manual_transaction_submits_nothing_before_its_commit(client: taskd.Client, app: str, database: str) -> None:
    transaction.set_autocommit(False, database)
    try:
        with pytest.raises(transaction.TransactionManagementError, match=f"off for the database '{database}'"):
            decline.enqueue("manual")
        with transaction.atomic(database):
            decline.enqueue("in a block")
        assert submitted(client, app) == []
        transaction.commit(database)
    finally:
        transaction.set_autocommit(True, database)
    assert submitted(client, app) == ["in a block"]


def test_a_block_raises_if_its_database_never_has_autocommit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(transaction.get_connection().settings_dict, "AUTOCOMMIT", False)
    transaction.set_autocommit(False)
    try:
        with transaction.atomic(), pytest.raises(transaction.TransactionManagementError, match='"on_commit": False'):
            decline.enqueue("Django would never call back")
    finally:
        transaction.rollback()
        transaction.set_autocommit(True)


def test_a_further_database_that_never_has_autocommit_refuses_nothing(
    client: taskd.Client, app: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(transaction.get_connection("other").settings_dict, "AUTOCOMMIT", False)
    transaction.set_autocommit(False, "other")
    try:
        decline.enqueue("at once")
    finally:
        transaction.set_autocommit(True, "other")
    assert submitted(client, app) == ["at once"]


def test_a_task_waits_for_each_database(client: taskd.Client, app: str) -> None:
    with transaction.atomic("other"):
        with transaction.atomic():
            decline.enqueue("both")
        assert submitted(client, app) == []
    with contextlib.suppress(KeyError), transaction.atomic():
        with transaction.atomic("other"):
            decline.enqueue("one")
        raise KeyError
    assert submitted(client, app) == ["both"]


def view(request: HttpRequest, outcome: str) -> HttpResponse:
    decline.enqueue(outcome)
    if outcome == "raised":
        raise Http404
    transaction.set_rollback(outcome == "marked", "other")
    return HttpResponse()


urlpatterns = [path("<outcome>", view)]


@override_settings(ROOT_URLCONF=__name__, ALLOWED_HOSTS=["*"])
def test_atomic_requests(client: taskd.Client, app: str, monkeypatch: pytest.MonkeyPatch) -> None:
    for each in connections.all():
        monkeypatch.setitem(each.settings_dict, "ATOMIC_REQUESTS", True)
    for get in (Browser().get, async_to_sync(AsyncBrowser().get)):
        assert [get(f"/{each}").status_code for each in ("raised", "marked", "kept")] == [404, 200, 200]
    assert submitted(client, app) == ["kept", "kept"]


def test_the_id_reads_and_cancels(start: Start, server: Taskd, client: taskd.Client) -> None:
    with transaction.atomic():
        cancelled, parent, retried = decline.enqueue("no"), chain.enqueue(), flaky.enqueue()
        ids = [cancelled.id, parent.id, retried.id]
    assert client.cancel(ids[0]).state == "CANCELLED"
    assert decline.get_result(ids[0]).status == "FAILED"
    start("manage.py taskd_worker --slots 1")
    assert finished(parent).return_value == client.result(ids[1]) == 3, "its child has the same label"
    assert finished(retried).return_value == [1, ids[2]]
    assert [cancelled.id, parent.id, retried.id] == ids
    assert asyncio.run(taskd.AsyncClient(server.url).get(ids[1])).processor == chain.module_path
    client.erase(ids[1])
    with pytest.raises(TaskResultDoesNotExist):
        parent.refresh()


def test_a_duplicate_names_the_earlier_run(client: taskd.Client) -> None:
    once, skipping = decline.using(idempotency_key="a"), decline.using(key="b", overlap="skip")
    first, second = once.enqueue("first"), skipping.enqueue("second")
    with transaction.atomic():
        stored_id, skipped = once.enqueue("again").id, skipping.enqueue("skipped")
    assert (stored_id, skipped.id) == (first.id, second.id)


def test_outside_a_transaction_the_id_is_that_of_the_run(client: taskd.Client) -> None:
    labels = dict.fromkeys("abcdefgh", "x")
    result = decline.using(idempotency_key="a", labels=labels).enqueue("no")
    assert (client.get(result.id).id, client.get(result.id).labels) == (result.id, labels)


@pytest.mark.parametrize("block", [contextlib.nullcontext(), transaction.atomic()])
def test_an_id_keeps_its_run_when_the_key_is_used_again(client: taskd.Client, app: str, block: Any) -> None:
    ids = []
    for message in ("first", "second"):
        until(lambda: is_free(client, app, "a"))
        with block:
            ids.append(decline.using(idempotency_key="a", idempotency_for=0.05).enqueue(message).id)
        client.cancel(ids[-1])
    assert [decline.get_result(each).args for each in ids] == [["first"], ["second"]]


def test_tasks_that_wait_with_one_key_share_their_id(client: taskd.Client, app: str) -> None:
    client.submit(app, **submission(decline.using(idempotency_key="foreign"), "foreign"))
    with patch("taskd.django._previews.time.time", return_value=0), transaction.atomic():
        ids = [decline.using(idempotency_key=each).enqueue("own").id for each in ("a", "a", "foreign")]
    assert [decline.get_result(each).args for each in ids] == [["own"], ["own"], ["foreign"]]


def test_a_silent_server_is_asked_only_once(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("taskd.django._previews.EXTRA_SECONDS", 0.1)
    with socket.create_server(("127.0.0.1", 0)) as silent, backend(url=f"http://127.0.0.1:{silent.getsockname()[1]}"):
        with patch.object(Http, "send", autospec=True, side_effect=Http.send) as send, transaction.atomic():
            for each in "abc":
                decline.using(idempotency_key=each, uses={each: 1}).enqueue("no")
            transaction.set_rollback(True)
        assert send.call_count == 1


def test_an_enqueue_is_one_submit(client: taskd.Client, app: str) -> None:
    foreign = client.submit(app, **submission(decline.using(idempotency_key="foreign"), "no"))
    keys = (None, "a", "a", "foreign")
    tasks = [*(decline.using(idempotency_key=each) for each in keys), *[decline.using(key="b", overlap="skip")] * 2]
    with transaction.atomic():  # The server checks each set of settings once.
        decline.using(idempotency_key="first").enqueue("no")
        decline.using(key="first", overlap="skip").enqueue("no")
    # In a transaction, a task with an idempotency key first asks who has that.
    for block, reads in ((contextlib.nullcontext(), []), (transaction.atomic(), ["GET"] * 3)):
        with patch.object(Http, "send", autospec=True, side_effect=Http.send) as send, block:
            results = [each.enqueue("no") for each in tasks]
        assert [each.args[1].method for each in send.call_args_list] == reads + ["POST"] * len(tasks)
        assert (results[1].id, results[3].id, results[4].id) == (results[2].id, foreign, results[5].id)
        assert [each.enqueued_at for each in results] == [client.get(each.id).created for each in results]


def test_the_idempotency_key_of_another_task_is_refused(client: taskd.Client) -> None:
    decline.using(idempotency_key="order-7").enqueue("first")
    other, refusal = add.using(idempotency_key="order-7"), r"add.? was not (enqueued|run), .*decline"
    with pytest.raises(taskd.InvalidRequest, match=refusal):
        other.enqueue(Decimal(1))
    with transaction.atomic(), pytest.raises(taskd.InvalidRequest, match=refusal):
        other.enqueue(Decimal(1))
    with pytest.raises(taskd.InvalidRequest, match=refusal), transaction.atomic():
        decline.using(idempotency_key="order-8").enqueue("first")
        result: Any = add.using(idempotency_key="order-8").enqueue(Decimal(1))
    assert re.search(refusal, result.errors[0].traceback)
    with pytest.raises(TaskResultDoesNotExist):
        result.refresh()


def test_a_failed_submit_is_raised_last_and_stops_nothing(
    client: taskd.Client, app: str, caplog: pytest.LogCaptureFixture
) -> None:
    def receive(**_: Any) -> None:
        raise KeyError("receiver")

    client.budgets.put(app, "missing", concurrency=1)
    task_enqueued.connect(receive)
    try:
        with pytest.raises(taskd.TaskdError, match=r"(?s)missing.*is committed"), transaction.atomic():
            lost = flaky.using(uses={"missing": 1}).enqueue()
            client.budgets.remove(app, "missing")
            kept: list[Any] = [decline.enqueue("one"), decline.enqueue("two")]
            transaction.on_commit(lambda: kept.append(lost))
            with transaction.atomic():
                undone = decline.enqueue("rolled back")
                transaction.set_rollback(True)
    finally:
        task_enqueued.disconnect(receive)
    assert [each.status for each in kept] == ["READY", "READY", "FAILED"]
    assert [client.get(each.id).arguments["args"] for each in kept[:2]] == [["one"], ["two"]]
    [record] = [each for each in caplog.records if each.name == "taskd"]
    assert record.levelname == "ERROR"
    assert all(each in record.getMessage() for each in (flaky.module_path, lost.id, "missing"))
    with transaction.atomic():
        later = decline.enqueue("later")
    assert later.enqueued_at and not undone.enqueued_at


def test_a_callback_that_raises_loses_no_task(client: taskd.Client, app: str) -> None:
    def fail() -> None:
        raise KeyError("callback")

    with pytest.raises(KeyError, match="callback"), transaction.atomic():
        decline.enqueue("before")
        transaction.on_commit(fail)
        decline.enqueue("behind")
    assert submitted(client, app) == ["before", "behind"]


def test_the_tasks_of_a_commit_wait_for_an_outage_only_once(caplog: pytest.LogCaptureFixture) -> None:
    with backend(url=f"http://127.0.0.1:{free_port()}", retry_for=0.01):
        for _ in range(2):
            spy = patch.object(Http, "send", autospec=True, side_effect=Http.send)
            with spy as send, pytest.raises(taskd.Unavailable), transaction.atomic():
                results = [decline.enqueue("lost") for _ in range(3)]
                send.reset_mock()
            assert [each.args[2] for each in send.call_args_list] == [0.01, 0, 0]
            assert all(each.id in caplog.text for each in results)


def test_errors(client: taskd.Client) -> None:
    with transaction.atomic(), pytest.raises(taskd.InvalidRequest, match="first"):
        add.enqueue("many")  # type: ignore[arg-type]
    for options in ({"labels": {"tenant": 7}}, {"attempts_max": 0}, {"labels": dict.fromkeys("abcdefgh", "x")}):
        with transaction.atomic(), pytest.raises(taskd.InvalidRequest, match="django-id"):
            decline.using(**options).enqueue("refused before the commit")
    with transaction.atomic(), pytest.raises(taskd.InvalidRequest, match="strategy"):
        decline.using(strategy="unknown").enqueue("only the server knows this rule")
    with transaction.atomic(), pytest.raises(taskd.InvalidRequest, match="3660 days ahead"):
        decline.using(run_after=timezone.now() + timedelta(4_000)).enqueue("too late")
    with transaction.atomic(), pytest.raises(taskd.InvalidRequest, match="no budget 'missing'"):
        decline.using(uses={"missing": 1}).enqueue("no")
    with backend(on_commit="no"), pytest.raises(ImproperlyConfigured, match="True or False"):
        decline.enqueue("no")


@pytest.mark.parametrize("value", [True, False, None])
def test_the_option_and_its_check(server: Taskd, client: taskd.Client, app: str, value: Any) -> None:
    with backend(url=server.url, app=app, on_commit=value), transaction.atomic():
        assert ["taskd.W001"] * (value is None) == [each.id for each in checks.run_checks()]
        decline.enqueue("one")
        assert len(submitted(client, app)) == (value is False)


def test_the_immediate_backend_waits_for_no_commit() -> None:
    with immediate(), transaction.atomic():
        assert add.enqueue(Decimal(1)).is_finished


def test_a_test_case_calls_the_callbacks_itself(client: taskd.Client) -> None:
    class Case(TestCase):
        databases = "__all__"

        def test(self) -> None:
            with immediate(on_commit=True), self.captureOnCommitCallbacks(execute=True):
                result: Any = add.enqueue(Decimal(1))
                assert not result.is_finished
            assert result.return_value == 1
            with self.captureOnCommitCallbacks(execute=True):
                result = decline.enqueue("no")
            client.cancel(result.id)
            result.refresh()
            assert result.status == "FAILED"

    unittest.TestSuite([Case("test")]).debug()


def test_manage_py_warns_without_the_option(start: Start, capfd: pytest.CaptureFixture[str], tmp_path: Path) -> None:
    tasks = {"default": {"BACKEND": "taskd.django.backends.TaskdBackend"}}
    (tmp_path / "bare.py").write_text(f"INSTALLED_APPS = ['taskd.django']\nTASKS = {tasks}")
    assert start(f"-m django check --settings bare --pythonpath {tmp_path}").wait() == 0
    assert "taskd.W001" in capfd.readouterr().err
