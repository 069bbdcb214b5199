"""The request of `sync_jobs`, and the warnings about stored jobs. The server stores the jobs that differ."""

from collections.abc import Iterable
from typing import Any

from ._answers import Job, Synced, job_of, synced_of
from ._errors import InvalidRequest
from ._http import Request, path_of
from ._lease import logger
from ._model import Json, fields_of
from ._submittable import Submittable


def sync_request(app: str, tasks: Iterable[Submittable[Any]], set_name: str | None, *, prune: bool) -> Request:
    if isinstance(tasks, str) or not isinstance(tasks, Iterable):
        raise InvalidRequest(f"the tasks of sync_jobs are {tasks!r}: give a list, such as worker.tasks")
    jobs = jobs_of(app, tasks := list(tasks))
    body = {"jobs": jobs, "prune": prune} | ({} if set_name is None else {"set": set_name})
    if unscheduled := [each.name for each in tasks if each.name not in jobs]:
        body["unscheduled"] = unscheduled
    return Request("PUT", path_of("apps", app, "jobs"), body, repeatable=True)


def jobs_of(app: str, tasks: Iterable[Submittable[Any]]) -> Json:
    """Returns the jobs of the tasks that have a schedule."""
    names: set[str] = set()
    jobs: Json = {}
    for task in tasks:
        if not isinstance(task, Submittable) or task._has_schedule is None:
            raise InvalidRequest(f"{getattr(task, 'name', task)!r} is no task: declare it with @worker.task")
        task._check_app(app, "sync_jobs")
        if task.name in names:
            raise InvalidRequest(f"sync_jobs has two tasks named {task.name!r}: rename one, or list it once")
        names.add(task.name)
        if task._has_schedule:
            jobs[task.name] = fields_of({"processor": task.name, **task._job_options({})}, app)
    return jobs


def sync_result(raw: Json) -> Synced:
    if unscheduled := raw.get("unscheduled", []):
        remedy = "remove the jobs, or give sync_jobs a set and prune=True"
        logger.warning("the tasks %s have no schedule, but their jobs keep firing: %s", ", ".join(unscheduled), remedy)
    log_warnings(raw)
    return synced_of(raw)


def log_warnings(answer: Json) -> None:
    """Logs what the answer to a sync or a login says about the schedules."""
    for warning in answer.get("warnings", ()):
        logger.warning("%s", warning)


def stored_job(raw: Json) -> Job:
    job = job_of(raw)
    if job.warning:
        logger.warning("job %s: %s", job.name, job.warning)
    return job
