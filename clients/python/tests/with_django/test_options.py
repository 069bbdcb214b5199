"""The options of the backend, of a task and of `taskd_worker` arrive, and so do the fields of a result."""

import socket
from contextlib import nullcontext
from datetime import UTC, date, datetime
from decimal import Decimal
from typing import Any
from unittest.mock import call, patch

import pytest
from django.core.management import CommandError, call_command
from django.tasks.signals import task_enqueued, task_finished
from django.test import override_settings

import taskd
from taskd._answers import run_of
from taskd._model import RunOptions
from taskd.django import with_tended_connections
from taskd.django._results import django_time
from taskd.django._signals import _result_of
from taskd.django.backends import submission
from taskd.testing import run_processor

from .probe import tasks

decline: Any = tasks.decline


def backend(**options: Any) -> override_settings:
    settings = {"BACKEND": "taskd.django.backends.TaskdBackend", "QUEUES": ["default", "mail"], "OPTIONS": options}
    return override_settings(TASKS={"default": settings})


def test_a_task_overrides_each_option_of_its_backend() -> None:
    names = RunOptions.__optional_keys__ - {"priority", "run_at", "tags", "debounce"}
    defaults, own = ({name: f"{name} of the {owner}" for name in names} for owner in ("backend", "task"))
    with backend(**defaults, tags=["gpu"]):
        assert submission(decline, "no").items() >= {**defaults, "tags": ["default", "gpu"]}.items()
        assert submission(decline.using(**own), "no").items() >= own.items()
        assert submission(decline.using(timeout=None), "no")["timeout"] is None
        assert "delay" not in submission(decline.using(run_after=datetime.now(UTC)), "no")


def test_priorities() -> None:
    ranges = [(-100, -50), (-49, -10), (-9, -5), (-4, -1), (0, 0), (1, 4), (5, 9), (10, 49), (50, 99), (100, 100)]
    for priority, ends in enumerate(ranges):
        assert {submission(decline.using(priority=each), "no")["priority"] for each in ends} == {priority}


def test_the_options_of_the_client() -> None:
    with backend(url="the url", retry_for=7), patch("taskd.django.backends._shared_client") as create:
        create.return_value._http = http = object()
        assert decline.get_backend().client._http is http
    create.assert_called_once_with("the url", retry_for=7)


def worker_of(*flags: str) -> list[Any]:
    with patch.object(taskd.Worker, "run", autospec=True) as run:
        call_command("taskd_worker", *flags)
    [worker] = run.call_args.args
    return [
        worker._app,
        worker._url,
        worker._profile["tags"],
        worker._slots,
        worker._drain_timeout,
        worker._pool_options,
    ]


def test_the_flags_of_the_worker() -> None:
    flags = "--queue mail --tag gpu --slots 3 --drain-timeout 4.5"
    flags += " --pool process --start-method fork --runs-max 5 --memory-bytes-max 600000000"
    pool = taskd.ProcessPool(start_method="fork", runs_max=5, memory_bytes_max=600_000_000)
    with backend(app="shop", url="the url"):
        assert worker_of(*flags.split()) == ["shop", "the url", ["gpu", "mail"], 3, 4.5, pool]
    with backend(imports=["absent_module"]), pytest.raises(ImportError, match="absent_module"):
        worker_of()
    for options, remedy in (
        ({"middleware": "shop.timed"}, "give a list"),
        ({"middleware": ["shop.absent"]}, "absent"),
        ({"listeners": {"fail": ["builtins.print"]}}, "did you mean 'failed'"),
    ):
        with backend(**options), pytest.raises(CommandError, match=remedy):
            worker_of()


@pytest.mark.parametrize(
    ("status", "states"),
    [
        ("READY", "SCHEDULED READY RETRY_WAIT"),
        ("RUNNING", "RUNNING CANCELLING"),
        ("SUCCESSFUL", "SUCCEEDED"),
        ("FAILED", "DEAD TIMED_OUT CANCELLED REFUSED"),
    ],
)
def test_the_fields_of_a_result(client: taskd.Client, status: str, states: str) -> None:
    raw = client.get(decline.enqueue("no").id).raw | {"worker": "laptop", "attempt": 2}
    raw |= {name: f"2031-01-0{day}T00:00:00Z" for day, name in enumerate(("created", "started", "ended"), 1)}
    for state in states.split():
        with patch.object(taskd.Client, "get", return_value=run_of({**raw, "state": state})):
            result = decline.get_result(raw["id"])
        times = (result.enqueued_at, result.started_at, result.last_attempted_at, result.finished_at)
        assert [each.day for each in times] == [1, 2, 2, 3]
        assert (result.status, result.args, result.worker_ids) == (status, ["no"], ["", "laptop"])
        assert len(result.errors) == (status == "FAILED")


def immediate(**options: Any) -> override_settings:
    return override_settings(
        TASKS={"default": {"BACKEND": "taskd.django.backends.ImmediateBackend", "OPTIONS": options}}
    )


def test_the_defaults_of_the_client_and_the_worker(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TASKD_HTTP", "the variable")
    with patch("taskd.django.backends._shared_client") as create:
        for options in ({}, {"url": "the url", "retry_for": 0}):
            with backend(**options):
                assert decline.get_backend().client
    assert create.call_args_list == [call("the variable", retry_for=30), call("the url", retry_for=0)]
    with backend():
        assert worker_of() == ["django", None, ["default", "mail"], 10, None, "thread"]


def test_using_takes_zero_and_ignores_none() -> None:
    task = decline.using(priority=10, queue_name="mail").using(priority=0, queue_name=None)
    arguments = {"args": [], "kwargs": {"message": ""}, "queue_name": "mail", "priority": 0}
    assert submission(task, message="")["arguments"] == arguments


def test_times_without_a_zone_are_in_that_of_the_project() -> None:
    with override_settings(USE_TZ=False, TIME_ZONE="Asia/Tokyo"):
        start = submission(decline.using(run_after=datetime(2031, 1, 1, 9)), "no")["run_at"]
        assert start == datetime(2031, 1, 1, tzinfo=UTC)
        assert django_time("2031-01-01T00:00:00Z") == datetime(2031, 1, 1, 9)


def test_enqueue_sends_its_signal() -> None:
    with patch.object(task_enqueued, "send") as send:
        result = decline.enqueue(message="no")
    send.assert_called_once_with(type(decline.get_backend()), task_result=result)
    assert (result.status, result.args, result.kwargs, result.backend) == ("READY", [], {"message": "no"}, "default")
    assert result == decline.get_result(result.id)


def test_unusual_results(client: taskd.Client) -> None:
    raw = client.get(tasks.add.enqueue(Decimal(1)).id).raw

    def result(**fields: Any) -> Any:
        with patch.object(taskd.Client, "get", return_value=run_of(raw | fields)):
            return tasks.add.get_result(raw["id"])

    assert result(arguments="only the start").args == []
    assert result(arguments={"queue_name": "removed"}).task.queue_name == "default"
    assert repr(result(state="SUCCEEDED", result=0).return_value) == "Decimal('0')"
    [error] = result(state="RETRY_WAIT", error='Traceback:\n  File "a.py"\n    pay()\nKeyError: 1').errors
    assert error.exception_class is KeyError
    for field in ("resultBytes", "warning"):
        with patch.object(taskd.Client, "_result_of", side_effect=taskd.TaskdError), pytest.raises(taskd.TaskdError):
            result(state="SUCCEEDED", **{field: 1})


@pytest.mark.parametrize("task", [tasks.describe, tasks.async_describe])
def test_an_immediate_task_gets_typed_arguments_and_all_labels(task: Any) -> None:
    def broken(**_: Any) -> None:
        raise RuntimeError("a receiver must not fail the task")

    task_finished.connect(broken)
    try:
        with immediate(labels={"team": "shop", "kind": "any"}):
            result = task.using(labels={"kind": "bill"}).enqueue("1.5", day="2031-01-02")
    finally:
        task_finished.disconnect(broken)
    assert result.return_value == [Decimal("1.5"), date(2031, 1, 2), {"team": "shop", "kind": "bill"}, 1]
    assert result.enqueued_at and result.started_at and result.last_attempted_at and result.finished_at


def test_a_worker_restores_the_task_as_it_was_enqueued() -> None:
    raw = {"id": "1:2", "processor": decline.module_path, "attempt": 1, "created": "2031-01-05T00:00:00Z"}
    result = _result_of("default", {**raw, "arguments": {"args": ["no"], "queue_name": "mail", "priority": 7}})
    assert (result.task.queue_name, result.task.priority, result.enqueued_at.day) == ("mail", 7, 5)
    assert result.worker_ids == [socket.gethostname()]
    for wrong in ("no", {"message": "no"}, {"args": "no"}):
        with pytest.raises(taskd.InvalidRequest, match="must have the form"):
            _result_of("default", {**raw, "arguments": wrong})


def test_connections_are_tended_around_all_middleware_even_after_an_error() -> None:
    with patch("taskd.django._connections.db") as db, patch("taskd.django._connections.close_caches", db.close_caches):
        middleware = with_tended_connections([lambda ctx: nullcontext(db.middleware())])
        with pytest.raises(ZeroDivisionError):
            run_processor(lambda ctx: 1 / 0, middleware=with_tended_connections(middleware))
    names = " ".join(each[0] for each in db.method_calls)
    assert names == "reset_queries close_old_connections middleware close_old_connections close_caches"
