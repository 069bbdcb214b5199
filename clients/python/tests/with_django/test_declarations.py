"""What `taskd_worker` declares, and which options of an enqueued task follow that."""

from datetime import date
from decimal import Decimal
from typing import Any
from unittest.mock import patch

import pytest
from django.conf import settings
from django.core.management import CommandError, call_command
from django.tasks import task
from django.tasks.exceptions import InvalidTask
from django.test import override_settings
from django.utils import timezone

import taskd
from taskd._submissions import body_of
from taskd.django.backends import jobs_of, submission

from .probe import tasks

flaky: Any = tasks.flaky
any_task: Any = task


def worker_of(*flags: str) -> Any:
    with patch.object(taskd.Worker, "run", autospec=True) as run:
        call_command("taskd_worker", *flags)
    return run.call_args.args[0]


def with_options(**options: Any) -> override_settings:
    backend: Any = settings.TASKS["default"]
    other = {**backend, "OPTIONS": {**backend["OPTIONS"], "timeout": 9}}
    return override_settings(TASKS={"default": {**backend, "OPTIONS": backend["OPTIONS"] | options}, "other": other})


def test_all_workers_of_an_app_declare_the_same() -> None:
    with with_options(idempotency_for=5):
        first, *others = (
            worker_of(*flags.split())._login_profile()["tasks"] for flags in ("", "--queue mail", "--backend other")
        )
    assert others == [first, first]
    assert first[flaky.module_path].items() >= {"attemptsMax": 2, "priority": 4, "tags": ["default"]}.items()
    kwargs = first[tasks.describe.module_path]["schema"]["properties"]["kwargs"]
    assert (kwargs["required"], kwargs["properties"]["day"]["format"]) == (["price", "day"], "date")


def test_what_using_has_changed_does_not_follow_the_task() -> None:
    def origins(changed: Any, **more: Any) -> list[Any]:
        body = body_of({**submission(changed), **more})  # type: ignore[typeddict-item]
        return [sorted(body.get(field, ())) for field in ("fromTask", "switchedOff", "ownLabels")]

    with with_options(labels={"team": "shop"}):
        assert origins(flaky) == [["attemptsMax", "delaysMs", "labels", "priority", "tags"], [], []]
        changed = flaky.using(attempts_max=2, labels={"a": "b"}).using(
            queue_name="mail", labels={"c": "d"}, delays=None
        )
        assert origins(changed, priority=9) == [["labels"], ["delaysMs"], ["a", "c"]]
        assert origins(flaky.using(backend="other")) == [[], [], []]


def test_a_bad_task_stops_the_worker() -> None:
    with with_options(timeout=-1), pytest.raises(CommandError, match=r'task ".*": timeoutMs'):
        call_command("taskd_worker")


def test_a_schedule_is_checked(app: str) -> None:
    def changed(**options: Any) -> Any:
        return any_task(**options)(tasks.decline.func)

    with pytest.raises(InvalidTask, match="zone is only for a task with a schedule"):
        changed(zone="UTC")
    with pytest.raises(InvalidTask, match="only in @task"):
        flaky.using(cron="0 3 * * *")
    with pytest.raises(taskd.InvalidRequest, match=r"the schedule of .*decline is invalid: .*'message'"):
        jobs_of(app, [changed(every=60)])
    late = changed(after=[flaky], overlap="queue", delay=1, arguments={"message": "no"})
    [job] = jobs_of(app, [late, flaky]).values()
    assert (job["after"], job["overlap"], job["arguments"]["kwargs"]) == (
        [flaky.module_path],
        "queue",
        {"message": "no"},
    )
    assert "overlap" not in submission(late, "no") and "delayMs" not in job


@override_settings(TIME_ZONE="Asia/Tokyo")
@pytest.mark.parametrize("outbox", [False, True])
@pytest.mark.parametrize(
    ("schedule", "zone"),
    [
        ({"cron": "0 3 * * *"}, "Asia/Tokyo"),
        ({"cron": "0 3 * * *", "zone": "UTC"}, "UTC"),
        ({"every": 3_600, "only_workdays": True}, "Asia/Tokyo"),
        ({"every": 3_600}, None),
    ],
)
def test_a_schedule_follows_the_time_zone(app: str, outbox: bool, schedule: Any, zone: str | None) -> None:
    with with_options(outbox=outbox), timezone.override("America/Lima"):
        [declared] = jobs_of(app, [any_task(**schedule)(tasks.connection_id.func)]).values()
        stored = flaky.get_backend().client.put_job(app, "further", **schedule, **submission(flaky))
    assert declared.get("zone") == zone
    assert (stored.raw.get("zone") or "UTC") == (zone or "UTC")


@override_settings(TIME_ZONE="Asia/Tokyo")
def test_a_changed_schedule_follows_the_time_zone(app: str) -> None:
    client = flaky.get_backend().client
    client.put_job(app, "job", every=3_600, **submission(flaky))
    changes: list[Any] = [{"cron": "0 3 * * *", "every": None}, {"zone": "UTC"}, {"cron": "0 4 * * *"}, {"zone": None}]
    zones = [client.update_job(app, "job", **each).raw["zone"] for each in changes]
    assert zones == ["Asia/Tokyo", "UTC", "UTC", "Asia/Tokyo"]


def test_a_worker_brings_its_jobs(client: taskd.Client, app: str) -> None:
    with worker_of():
        assert [(job.name, job.raw.get("set")) for job in client.jobs(app)] == [(tasks.yearly.module_path, None)]
    assert worker_of("--job-set", "flag")._login_profile()["jobSet"] == "flag"
    with with_options(job_set="web"), worker_of():
        [job] = client.jobs(app)
        assert (job.name, job.raw["set"]) == (tasks.yearly.module_path, "web")
        assert client.result(client.run_job(app, job.name), timeout=60) == "ops"


def test_a_run_by_name_follows_its_task(client: taskd.Client, app: str) -> None:
    with with_options(labels={"team": "shop"}), worker_of():
        run_id = client.submit(app, tasks.describe.module_path, {"args": [Decimal(1), date(2031, 1, 2)]})
        assert client.result(run_id, timeout=60)[2] == {"team": "shop"}


@pytest.mark.parametrize(
    ("arguments", "attempts"),
    [({"kwargs": {"added": 1}}, 2), ({"args": [1]}, 2), ({"args": ["x", "y"]}, 1), ("no form", 1)],
)
def test_wrong_arguments_are_refused(client: taskd.Client, app: str, arguments: Any, attempts: int) -> None:
    reports, post = [], taskd._session.Session.post

    async def noted(session: Any, lease: Any, operation: str, body: Any, retry_for: float) -> Any:
        reports.append(body.get("refusesArguments"))
        return await post(session, lease, operation, body, retry_for)

    with patch.object(taskd._session.Session, "post", noted), worker_of(), pytest.raises(taskd.RunFailed) as failed:
        client.result(client.submit(app, tasks.describe.module_path, arguments, attempts_max=2, delays=[0]), timeout=60)
    assert (set(reports), failed.value.run.attempt) == ({True}, attempts)
