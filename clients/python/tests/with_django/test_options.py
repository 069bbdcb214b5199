"""The options of the backend, of a task and of `taskd_worker` arrive, and so do the fields of a result."""

from datetime import datetime, timezone
from typing import Any
from unittest.mock import patch

import pytest
from django.core.management import call_command
from django.test import override_settings

import taskd
from taskd._model import RunOptions, run_of
from taskd.django.backends import submission

from .probe import tasks

decline: Any = tasks.decline


def backend(**options: Any) -> override_settings:
    settings = {"BACKEND": "taskd.django.backends.TaskdBackend", "QUEUES": ["default", "mail"], "OPTIONS": options}
    return override_settings(TASKS={"default": settings})


def test_a_task_overrides_each_option_of_its_backend() -> None:
    names = RunOptions.__optional_keys__ - {"priority", "run_at", "tags"}
    defaults, own = ({name: f"{name} of the {owner}" for name in names} for owner in ("backend", "task"))
    with backend(**defaults, tags=["gpu"]):
        assert submission(decline, "no").items() >= {**defaults, "tags": ["default", "gpu"]}.items()
        assert submission(decline.using(**own), "no").items() >= own.items()
        assert submission(decline.using(timeout=None), "no")["timeout"] is None
        assert "delay" not in submission(decline.using(run_after=datetime.now(timezone.utc)), "no")


def test_priorities() -> None:
    ranges = [(-100, -50), (-49, -10), (-9, -5), (-4, -1), (0, 0), (1, 4), (5, 9), (10, 49), (50, 99), (100, 100)]
    for priority, ends in enumerate(ranges):
        assert {submission(decline.using(priority=each), "no")["priority"] for each in ends} == {priority}


def test_the_options_of_the_client() -> None:
    with backend(url="the url", retry_for=7), patch("taskd.django.backends._shared_client") as create:
        assert decline.get_backend().client is create.return_value
    create.assert_called_once_with("the url", retry_for=7)


def test_the_flags_of_the_worker() -> None:
    flags = "--queue mail --tag gpu --slots 3 --drain-timeout 4.5"
    pool = "--pool process --start-method fork --runs-max 5 --memory-bytes-max 600000000"
    with patch("taskd.django.management.commands.taskd_worker.Worker") as create:
        with backend(app="shop", url="the url"):
            call_command("taskd_worker", *flags.split(), *pool.split())
        with backend(imports=["absent_module"]), pytest.raises(ImportError, match="absent_module"):
            call_command("taskd_worker")
    create.assert_called_once_with(
        "shop",
        url="the url",
        tags=["gpu", "mail"],
        slots=3,
        drain_timeout=4.5,
        pool=taskd.ProcessPool(start_method="fork", runs_max=5, memory_bytes_max=600_000_000),
    )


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
