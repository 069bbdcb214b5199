"""The requests that submit, start and cancel runs, and that read and write jobs."""

from collections.abc import Mapping
from typing import Any, cast
from urllib.parse import quote

from .._errors import InvalidRequest
from .._http import Request, path_of
from .._model import RunOptions, fields_of
from .._submissions import Submission, body_of
from .._submittable import Submittable


def job_path(app: str, name: str) -> str:
    return path_of("apps", app, "jobs", name)


def checked_task(task: object) -> Submittable[Any]:
    if isinstance(task, Submittable):
        return task
    raise TypeError(f"run got {task!r} instead of a task: to submit by name, use submit and result")


def submission_of(
    app: str | Submittable[Any], processor: Any, arguments: Any, key: str | None, options: RunOptions
) -> tuple[str, Submission]:
    """Returns the app and the run, for both forms of `submit`. After a task, `processor` holds the arguments."""
    given: Any = options if key is None else {**options, "idempotency_key": key}
    if isinstance(app, Submittable):
        if processor is not None and arguments is not None:
            raise TypeError(f"submit got two values after the task {app.name!r}: pass its arguments as one dict")
        arguments = arguments if processor is None else processor
        processor, given = app.name, app._run_options(arguments, given)
        app = app._app
    elif processor is None or isinstance(processor, Submittable):
        raise TypeError("submit takes either a task, or an app and the name of a processor")
    return app, cast("Submission", {"processor": processor, "arguments": arguments, **given})


def submit_request(app: str, run: Submission) -> Request:
    is_keyed = bool(run.get("idempotency_key"))
    return Request("POST", path_of("apps", app, "runs"), body_of(run, app), repeatable=is_keyed, is_quota_final=True)


def put_job(app: str, name: str, processor: str | Submittable[Any], options: Mapping[str, Any]) -> Request:
    if isinstance(processor, Submittable):
        processor._check_app(app, "put_job")
        return write_job("PUT", app, name, {"processor": processor.name, **processor._job_options(options)})
    return write_job("PUT", app, name, {"processor": processor, **options})


def write_job(method: str, app: str, name: str, options: Mapping[str, Any]) -> Request:
    return Request(method, job_path(app, name), fields_of(options, app), repeatable="expected_version" not in options)


def delete_request(path: str, expected_version: int | None) -> Request:
    if expected_version is None:
        return Request("DELETE", path)
    return Request("DELETE", f"{path}{'&' if '?' in path else '?'}expectedVersion={quote(str(expected_version))}")


def list_jobs(app: str, after: str) -> Request:
    query = f"?after={quote(after, safe='')}" if after else ""
    return Request("GET", path_of("apps", app, "jobs") + query, repeatable=True)


def cancel_run(path: str, force: bool | None, *, free_key: bool) -> Request:
    if not isinstance(force, bool | None):
        raise InvalidRequest(f"force is {force!r}: give True or False, or leave it out")
    body = ({} if force is None else {"force": force}) | ({"freeKey": free_key} if free_key else {})
    return Request("POST", f"{path}/cancel", body or None)


def start_run(path: str, arguments: Any, labels: Mapping[str, str] | None, **options: object) -> Request:
    """Starts a run from a job or a dead letter."""
    given = {"arguments": arguments, "labels": labels, **options}
    return Request("POST", path, fields_of({name: each for name, each in given.items() if each is not None}))
