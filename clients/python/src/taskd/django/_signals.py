"""Sends Django's signals from a worker's events. Each `task_started` is followed by one `task_finished`."""

import contextlib
import functools
import socket
from collections.abc import Callable
from contextvars import ContextVar
from typing import Any

from django.utils import timezone
from django.utils.module_loading import import_string

from .._client import Client
from .._context import AsyncContext, Context
from .._early_ids import early_id_of
from .._errors import InvalidRequest, TaskdError
from .._events import Attempt, Event
from .._model import Json
from .._payloads import Payload
from ._frameworks import framework_of
from ._results import add_error, add_past_attempts, add_stop, django_time, new_result, update, worker_ids
from ._tasks import TaskResult, as_enqueued, call, checked_form, checked_value

_ENDS: tuple[Event, ...] = ("completed", "failed", "stopped", "suspended")

_current: ContextVar[tuple[Json, TaskResult]] = ContextVar("taskd result")
"""The signals and the context of one attempt share a result."""


def send_started(result: TaskResult) -> None:
    now = timezone.now()
    status = framework_of(result.task).Status.RUNNING
    update(result, status=status, started_at=result.started_at or now, last_attempted_at=now)
    framework_of(result.task).task_started.send_robust(type(result.task.get_backend()), task_result=result)


def send_finished(result: TaskResult, event: Event, detail: Any, *, is_final: bool) -> None:
    """`detail` is the second argument of the event. The status is READY if the task will be executed again."""
    framework = framework_of(result.task)
    if event == "completed":
        update(result, _return_value=detail)
    elif event == "failed":
        add_error(result, detail)
    elif is_final:
        add_stop(result, detail)
    status = "SUCCESSFUL" if event == "completed" else "FAILED" if is_final else "READY"
    update(result, status=framework.Status[status], finished_at=timezone.now() if is_final else None)
    send = functools.partial(framework.task_finished.send_robust, type(result.task.get_backend()), task_result=result)
    _while_handling(detail, send) if event == "failed" else send()


def _while_handling(error: BaseException, send: Callable[[], object]) -> None:
    """Django's own receiver logs `sys.exc_info()`."""
    frames = error.__traceback__
    try:
        raise error
    except BaseException:
        error.__traceback__ = frames
        send()


def listeners_for(alias: str) -> dict[Event, Callable[..., None]]:
    ends: dict[Event, Callable[..., None]] = {event: functools.partial(_ended, alias, event) for event in _ENDS}
    return {"started": functools.partial(_started, alias), **ends}


def _started(alias: str, attempt: Attempt) -> None:
    with contextlib.suppress(InvalidRequest):  # The processor refuses these arguments too.
        send_started(_result_of(alias, attempt.raw))


def _ended(alias: str, event: Event, attempt: Attempt, detail: Any) -> None:
    with contextlib.suppress(InvalidRequest):
        send_finished(_result_of(alias, attempt.raw), event, detail, is_final=attempt.is_final)


def _result_of(alias: str, run: Json) -> TaskResult:
    if (known := _current.get(None)) and known[0] is run:
        return known[1]
    given = checked_form(run["arguments"])
    task, now = as_enqueued(import_string(run["processor"]), alias, given), timezone.now()
    times = {"enqueued_at": django_time(run["created"]), "started_at": now, "last_attempted_at": now}
    workers = worker_ids(socket.gethostname(), run["attempt"])
    result = new_result(task, early_id_of(run) or run["id"], given, worker_ids=workers, **times)
    _current.set((run, result))
    if run["attempt"] > 1:
        # An outage of the server must not hold up the attempt.
        with contextlib.suppress(TaskdError), Client(task.get_backend().options.get("url"), retry_for=2) as client:
            add_past_attempts(client, result, run["id"])
    return result


class TaskProcessor:
    """The processor of one task. A spawned child imports the task when it unpickles this, before any timeout runs."""

    def __init__(self, alias: str, path: str) -> None:
        self._alias, self._path = alias, path

    def __setstate__(self, state: dict[str, str]) -> None:
        vars(self).update(state)
        import_string(self._path)

    def run(self, ctx: Context, /, *_: Any, **__: Any) -> Any:
        result = _result_of(self._alias, ctx.raw)
        return checked_value(call(ctx, result, Payload.of(ctx.raw, "arguments")))

    async def run_async(self, ctx: AsyncContext, /, *_: Any, **__: Any) -> Any:
        result = _result_of(self._alias, ctx.raw)
        return checked_value(await call(ctx, result, Payload.of(ctx.raw, "arguments")))
