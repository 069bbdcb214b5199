# The stubs of Django lack the options of taskd, and some calls are wrong on purpose.
# mypy: disable-error-code="call-arg, arg-type, operator"
import asyncio
import pickle
import re
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from typing import Any

import pytest
from conftest import ROOT, until
from django.core.exceptions import ImproperlyConfigured
from django.core.management import CommandError, call_command
from django.db import transaction
from django.tasks.exceptions import InvalidTask, TaskResultDoesNotExist, TaskResultMismatch
from django.tasks.signals import task_enqueued, task_finished, task_started
from django.test import override_settings
from opentelemetry import trace

import taskd
from taskd.django.backends import TaskdBackend, submission

from .conftest import EXAMPLE, Start
from .probe.tasks import (
    Change,
    Declined,
    add,
    async_connection_id,
    chain,
    connection_id,
    crash,
    decline,
    decline_all,
    fields_set,
    flaky,
    hang,
    stepping,
    talk,
    traceparent,
)


def finished(result: Any) -> Any:
    until(lambda: result.refresh() or result.is_finished)
    return result


@pytest.mark.parametrize("pool", ["thread", "process", "process --start-method fork --runs-max 2"])
def test_results_and_errors(start: Start, pool: str, client: taskd.Client, app: str) -> None:
    result = asyncio.run(add.aenqueue(Decimal("0.10"), Decimal("0.20"), tip=Decimal(1)))
    result.refresh()
    assert (result.status, result.attempts, result.started_at) == ("READY", 0, None)
    start(f"manage.py taskd_worker --slots 1 --pool {pool}")
    assert finished(result).return_value == Decimal("1.30")
    assert result.attempts == 1 and result.finished_at

    retried = finished(flaky.enqueue())
    assert (retried.return_value, retried.attempts) == ([1, retried.id], 2)
    for message in ("", "no\n  funds\nleft: 0", "long" * 2_000):
        failed = finished(decline.enqueue(message))
        assert (failed.status, failed.errors[0].exception_class) == ("FAILED", Declined)
    assert finished(decline_all.enqueue()).errors[0].exception_class.__name__ == "ExceptionGroup"
    assert finished(fields_set.enqueue(Change(), {"name": None})).return_value == [["id"], ["id", "name"]]
    wrong = finished(add.get_result(client.submit(app, add.module_path, {"args": ["many"]})))
    assert wrong.attempts == 1 and "first" in wrong.errors[0].traceback.splitlines()[-1]
    assert [each.traceback[-1] for each in wrong.errors] == ["\n"]
    if pool != "thread":
        [error] = finished(crash.enqueue()).errors
        assert error.exception_class is taskd.RunFailed and "SIGKILL" in error.traceback

    assert finished(hang.enqueue()).status == "FAILED"
    assert finished(async_connection_id.enqueue()).return_value
    assert finished(chain.enqueue()).return_value == Decimal(3)

    client.put_job(app, "nightly", connection_id.module_path, cron="0 3 * * *")
    assert finished(connection_id.get_result(client.run_job(app, "nightly"))).return_value


def test_a_job_keeps_the_queue_and_options_of_its_task(client: taskd.Client, app: str) -> None:
    mail = decline.using(queue_name="mail")
    assert client.put_job(app, "nightly", cron="0 3 * * *", **submission(mail, "no")).raw["tags"] == ["mail"]
    fired, enqueued = client.get(client.run_job(app, "nightly")).raw, client.get(mail.enqueue("no").id).raw
    for field in ("arguments", "attemptsMax", "priority"):
        assert fired[field] == enqueued[field]


def test_queues_and_priorities(start: Start) -> None:
    other = connection_id.using(priority=100).enqueue()
    results = [connection_id.using(queue_name="mail", priority=each).enqueue() for each in (-100, -1, 0, 1, 100)]
    start("manage.py taskd_worker --queue mail --slots 1")
    starts = [finished(each).started_at for each in results]
    assert starts == sorted(starts, reverse=True)
    assert connection_id.get_result(results[1].id).task == results[1].task
    assert connection_id.get_result(other.id).status == "READY"


@pytest.mark.parametrize("use_tz", [True, False])
def test_run_after_and_cancel(client: taskd.Client, use_tz: bool) -> None:
    later = datetime.now(UTC if use_tz else None).replace(microsecond=0) + timedelta(hours=1)
    with override_settings(USE_TZ=use_tz):
        result = connection_id.using(run_after=later).enqueue()
        assert datetime.fromisoformat(client.cancel(result.id).raw["due"]) == later.astimezone()
        assert finished(result).status == "FAILED" and result.enqueued_at < later


def test_using_keeps_run_options(client: taskd.Client) -> None:
    once = pickle.loads(pickle.dumps(flaky.using(idempotency_key="a").using(priority=1)))
    assert once.enqueue().id == once.enqueue().id != flaky.enqueue().id
    assert client.get(once.enqueue().id).raw["attemptsMax"] == 2


def test_immediate_backend_and_signals() -> None:
    seen = []

    def receive(task_result: Any, **_: Any) -> None:
        seen.append(task_result.status)

    for signal in (task_enqueued, task_started, task_finished):
        signal.connect(receive)
    with (
        override_settings(TASKS={"default": {"BACKEND": "taskd.django.backends.ImmediateBackend"}}),
        transaction.atomic(),
    ):
        assert add.enqueue(Decimal("0.1"), Decimal(1)).return_value == Decimal("1.1")
        assert decline.enqueue("no").errors[0].exception_class is Declined
        assert seen == ["READY", "RUNNING", "SUCCESSFUL", "READY", "RUNNING", "FAILED"]
        assert connection_id.enqueue().return_value == connection_id.call(), "it shares the test's transaction"
        assert async_connection_id.enqueue().return_value == connection_id.call()
        assert stepping.enqueue().return_value == 7


def test_labels_add_up_and_an_erased_result_is_gone(client: taskd.Client) -> None:
    result = add.using(labels={"team": "shop"}).using(labels={"tenant": "acme"}).enqueue(Decimal(1))
    assert client.get(result.id).labels == {"team": "shop", "tenant": "acme"}
    client.erase(result.id)
    with pytest.raises(TaskResultDoesNotExist, match="erased"):
        result.refresh()


def test_bad_input(client: taskd.Client, app: str) -> None:
    for run_id in ("", "nonsense", client.submit(app, "greet"), client.submit("other", add.module_path)):
        with pytest.raises(TaskResultDoesNotExist):
            add.get_result(run_id)
    with pytest.raises(TaskResultMismatch):
        add.get_result(flaky.enqueue().id)
    with pytest.raises(TypeError, match="message"):
        decline.enqueue()
    with pytest.raises(taskd.InvalidRequest):
        decline.enqueue(object())
    with pytest.raises(InvalidTask, match=r"max_retries.*attempts_max"):
        add.using(max_retries=1)
    with pytest.raises(ImproperlyConfigured, match=r"'URL'.*url"):
        TaskdBackend("default", {"OPTIONS": {"URL": ""}})
    for flag, remedy in (("--queue=post", "QUEUES"), ("--backend=none", "TaskdBackend"), ("--runs-max=1", "--pool")):
        with pytest.raises(CommandError, match=remedy):
            call_command("taskd_worker", flag)


def test_the_guide_quotes_the_example() -> None:
    source = "".join(each.read_text() for each in EXAMPLE.glob("shop/*.py"))
    blocks = re.findall(r"```python\n(.*?)```", (ROOT / "docs/guide/django.md").read_text(), re.S)
    assert blocks and all(each in source for each in blocks)


def test_enqueue_continues_the_active_trace(start: Start) -> None:
    with trace.use_span(trace.NonRecordingSpan(trace.SpanContext(1, 2, False))):
        results = [traceparent.enqueue(), asyncio.run(traceparent.aenqueue())]
    start("manage.py taskd_worker --slots 1 --pool thread")
    assert {finished(each).return_value for each in results} == {f"00-{1:032}-{2:016}-00"}


def test_order_budgets_and_throttles(client: taskd.Client, app: str) -> None:
    client.budgets.put(app, "model", concurrency=2)
    chat = talk.using(key="chat", ordered=True, overlap="skip", uses={"model": 2})
    first = chat.enqueue(False)
    assert chat.enqueue(False).id == first.id
    assert {"ordered": True, "uses": {"model": 2}}.items() <= client.get(first.id).raw.items()
    with override_settings(TASKS={"default": {"BACKEND": "taskd.django.backends.ImmediateBackend"}}):
        assert talk.enqueue(False).status == "SUCCESSFUL"
        with pytest.raises(taskd.Throttled):
            talk.enqueue(True)
