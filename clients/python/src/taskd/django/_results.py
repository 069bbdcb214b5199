"""Makes Django's results from runs and their attempts."""

import re
import traceback
from datetime import datetime
from typing import Any

from django.conf import settings
from django.utils import timezone

from .._answers import Run
from .._client import Client
from .._error_classes import class_path
from .._errors import AttemptStopped, NotFound
from .._http import Request, path_of
from .._model import Json
from .._payloads import Payload
from .._times import time_of
from ._frameworks import framework_of
from ._outbox import Stored
from ._tasks import Task, TaskResult, as_enqueued, return_value

_NO_EXCEPTION = "taskd.RunFailed"
"""The class of an error if the task has raised none, as after a timeout, a cancel or a crash."""


def new_result(task: Task, result_id: str, given: Json, **fields: Any) -> TaskResult:
    """`given` is the JSON of the run's arguments. Django allows nothing else in a result."""
    framework = framework_of(task)
    args, kwargs = given.get("args", []), given.get("kwargs", {})
    empty: Json = dict.fromkeys(("enqueued_at", "started_at", "last_attempted_at", "finished_at"))
    fields = {**empty, "status": framework.Status.READY, "errors": [], "worker_ids": [], **fields}
    return framework.TaskResult(task=task, id=result_id, args=args, kwargs=kwargs, backend=task.backend, **fields)


def update(result: TaskResult, **fields: Any) -> None:
    """A result is frozen for its users, but Django expects the backend to change it."""
    for name, value in fields.items():
        object.__setattr__(result, name, value)


def result_of(client: Client, task: Task, alias: str, result_id: str, run: Run) -> TaskResult:
    # The history may keep only the start of large arguments.
    given = run.raw["arguments"] if isinstance(run.raw["arguments"], dict) else {}
    if run.has_ended:
        status = "SUCCESSFUL" if run.state == "SUCCEEDED" else "FAILED"
    else:
        status = "RUNNING" if run.state in ("RUNNING", "CANCELLING") else "READY"
    started = django_time(run.raw["started"])
    result = new_result(
        as_enqueued(task, alias, given),
        result_id,
        given,
        status=framework_of(task).Status[status],
        enqueued_at=django_time(run.raw["created"]),
        started_at=started,
        last_attempted_at=started,
        finished_at=django_time(run.raw["ended"]),
        worker_ids=worker_ids(run.raw["worker"] or "", run.attempt),
    )
    if run.error or run.attempt > 1 or run.raw["lost"]:
        add_past_attempts(client, result, run.id)
    text = run.error or (f"the run is {run.state}" if status == "FAILED" else "")
    if text and f"{text}\n" not in (each.traceback for each in result.errors[-1:]):
        result.errors.append(_stored_error(task, {"error": text}))
    if status == "SUCCESSFUL":
        # If the value is missing or cut, the client raises with the reason.
        is_doubtful = run.raw.keys() & {"resultBytes", "warning"}
        value = client._result_of(None, run.id, None) if is_doubtful else Payload.of(run.raw, "result")
        update(result, _return_value=return_value(task, value))
    return result


def result_of_row(task: Task, alias: str, result_id: str, row: Stored) -> TaskResult:
    given = row.run["arguments"]
    result = new_result(as_enqueued(task, alias, given), result_id, given, enqueued_at=django_time(row.created))
    if row.refusal is not None:
        text = f"taskd has refused the task, which stays in the outbox: {row.refusal}"
        result.errors.append(_stored_error(task, {"error": text, "errorClass": _NO_EXCEPTION}))
        update(result, status=framework_of(task).Status.FAILED)
    return result


def add_past_attempts(client: Client, result: TaskResult, run_id: str) -> None:
    """Adds the errors of the failed attempts that the server keeps, and dates the start back to the first of them."""
    try:
        attempts = client._send(Request("GET", path_of("runs", run_id, "timeline"), repeatable=True))["attempts"]
    except NotFound:  # The history has dropped the run's details.
        return
    result.errors.extend(_stored_error(result.task, each) for each in attempts)
    if attempts and attempts[0]["started"]:
        update(result, started_at=django_time(attempts[0]["started"]))


def add_error(result: TaskResult, error: BaseException) -> None:
    path = _NO_EXCEPTION if isinstance(error, AttemptStopped) else class_path(error)
    text = "".join(traceback.format_exception(error))
    result.errors.append(framework_of(result.task).TaskError(exception_class_path=path, traceback=text))


def add_stop(result: TaskResult, cause: str) -> None:
    result.errors.append(_stored_error(result.task, {"error": f"the attempt was stopped: {cause}"}))


def worker_ids(last: str, attempts: int) -> list[str]:
    """Django counts attempts by this list, but a run names only its last worker."""
    return [*[""] * (attempts - 1), last] if attempts else []


def django_time(time: str | datetime | None) -> datetime | None:
    time = time if isinstance(time, datetime) else time_of(time)
    return time if time is None or settings.USE_TZ else timezone.make_naive(time)


def _stored_error(task: Task, attempt: Json) -> Any:
    path = attempt.get("errorClass") or _class_in_traceback(attempt["error"]) or _NO_EXCEPTION
    # Django's tracebacks end with a line break, which a run's error lacks.
    return framework_of(task).TaskError(exception_class_path=path, traceback=attempt["error"] + "\n")


def _class_in_traceback(text: str) -> str | None:
    """For a stored error without `errorClass`, as that of a run whose attempts the history has dropped."""
    # A worker puts the exception first if it shortens a traceback.
    before = r"\A" if "\n…" in text else r"^  File .*\n(?:  .*\n)*"
    names: list[str] = re.findall(before + r"([\w.]+)(?::|$)", text, re.MULTILINE)
    return None if not names else names[-1] if "." in names[-1] else f"builtins.{names[-1]}"
