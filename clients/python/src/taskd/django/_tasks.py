"""Django's tasks with taskd's options and values, and how one is called."""

from __future__ import annotations

import dataclasses
import socket
import traceback
from collections.abc import Mapping, Sequence
from datetime import datetime
from inspect import Parameter
from typing import TYPE_CHECKING, Any

from asgiref.sync import sync_to_async
from django import tasks
from django.conf import settings
from django.tasks.base import TaskError
from django.tasks.exceptions import InvalidTask
from django.tasks.signals import task_finished, task_started
from django.utils import timezone
from django.utils.module_loading import import_string

from .._annotations import evaluated, result_type, signature_of
from .._context import AsyncContext, Context
from .._errors import InvalidRequest, cause_of, throttled_in
from .._model import Json, RunOptions, time_of, with_defaults
from .._values import from_json, to_json

if TYPE_CHECKING:  # These classes are generic only in the stubs.
    Task = tasks.Task[..., Any]
    TaskResult = tasks.TaskResult[..., Any]
    BaseContext = tasks.TaskContext[..., Any]
else:
    Task, TaskResult, BaseContext = tasks.Task, tasks.TaskResult, tasks.TaskContext

# Django has its own `priority` and `run_after`.
RUN_OPTIONS = {*RunOptions.__annotations__, "idempotency_key"} - {"priority", "run_at"}
_DJANGO_OPTIONS = {each.name for each in dataclasses.fields(tasks.Task)}


@dataclasses.dataclass(frozen=True, init=False)
class TaskdTask(Task):
    """A task whose `@task(…)` and `using(…)` also take the options of a run."""

    run_options: Mapping[str, Any] = dataclasses.field(kw_only=True, hash=False)

    def __init__(self, *, run_options: Mapping[str, Any] | None = None, **options: Any) -> None:
        if unknown := options.keys() - RUN_OPTIONS - _DJANGO_OPTIONS:
            raise InvalidTask(f"a task has no option {min(unknown)!r}: taskd adds {', '.join(sorted(RUN_OPTIONS))}")
        own = {name: options.pop(name) for name in RUN_OPTIONS & options.keys()}
        object.__setattr__(self, "run_options", with_defaults(run_options or {}, own))
        super().__init__(**options)

    def using(self, **options: Any) -> TaskdTask:
        changes = {name: value for name, value in options.items() if value is not None or name in RUN_OPTIONS}
        return dataclasses.replace(self, **changes)


@dataclasses.dataclass(frozen=True, kw_only=True)
class TaskContext(BaseContext):  # type: ignore[misc]  # The stubs omit that the base is frozen.
    """What a task with `takes_context=True` gets."""

    taskd: Any
    """A `taskd.Context`, or a `taskd.AsyncContext` in an `async` task. It has the run's log, progress and steps."""


def new_result(task: Task, result_id: str, given: Json, **fields: Any) -> TaskResult:
    """`given` is the arguments of the run."""
    args, kwargs = given.get("args", []), given.get("kwargs", {})
    empty: dict[str, Any] = dict.fromkeys(("enqueued_at", "started_at", "last_attempted_at", "finished_at"))
    fields = {**empty, "status": tasks.TaskResultStatus.READY, "errors": [], "worker_ids": [], **fields}
    return TaskResult(task=task, id=result_id, args=args, kwargs=kwargs, backend=task.backend, **fields)


def as_enqueued(task: Task, alias: str, given: Json) -> Task:
    """Restores the choices of `using`, except a queue that has since been removed from the settings."""
    queue, queues = given.get("queue_name"), tasks.task_backends[alias].queues
    return task.using(
        backend=alias, priority=given.get("priority"), queue_name=queue if queue in queues or not queues else None
    )


def worker_ids(last: str, attempts: int) -> list[str]:
    """Django counts attempts by this list, but a run names only its last worker."""
    return [*[""] * (attempts - 1), last] if attempts else []


def django_time(text: str | None) -> datetime | None:
    time = time_of(text)
    return time if time is None or settings.USE_TZ else timezone.make_naive(time)


def update(result: TaskResult, **fields: Any) -> None:
    """A result is frozen for its users, but Django expects the backend to change it."""
    for name, value in fields.items():
        object.__setattr__(result, name, value)


def attempt(ctx: Context, result: TaskResult) -> Any:
    """Calls the task between Django's signals, and records the outcome in `result`."""
    _started(result)
    try:
        args, kwargs = _bind(ctx, result)
        plain = to_json(value := result.task.func(*args, **kwargs))
    except Exception as error:
        _failed(result, error)
        raise
    _finished(result, status=tasks.TaskResultStatus.SUCCESSFUL, _return_value=value)
    return plain


async def attempt_async(ctx: AsyncContext, result: TaskResult) -> Any:
    """Like `attempt`. The signals are sent from a thread, because their receivers may use the ORM."""
    await sync_to_async(_started)(result)
    try:
        args, kwargs = _bind(ctx, result)
        plain = to_json(value := await result.task.func(*args, **kwargs))
    except Exception as error:
        await sync_to_async(_failed)(result, error)
        raise
    await sync_to_async(_finished)(result, status=tasks.TaskResultStatus.SUCCESSFUL, _return_value=value)
    return plain


def _started(result: TaskResult) -> None:
    now = timezone.now()
    update(result, status=tasks.TaskResultStatus.RUNNING, started_at=now, last_attempted_at=now)
    task_started.send(type(result.task.get_backend()), task_result=result)


def _failed(result: TaskResult, error: Exception) -> None:
    if throttled_in(cause_of(error)):  # The task only waits, as it does in a sleep.
        return
    path = f"{type(error).__module__}.{type(error).__qualname__}"
    result.errors.append(TaskError(exception_class_path=path, traceback="".join(traceback.format_exception(error))))
    _finished(result, status=tasks.TaskResultStatus.FAILED)


def _finished(result: TaskResult, **fields: Any) -> None:
    update(result, finished_at=timezone.now(), **fields)
    # A receiver that raises must not cause finished work to be repeated.
    task_finished.send_robust(type(result.task.get_backend()), task_result=result)


class TaskProcessor:
    """The processor of one task. A spawned child imports the task when it unpickles this."""

    def __init__(self, alias: str, path: str) -> None:
        self._alias, self._path, self._task = alias, path, import_string(path)

    def __reduce__(self) -> tuple[Any, ...]:
        return TaskProcessor, (self._alias, self._path)

    def run(self, ctx: Context, /, *other: Any, **given: Any) -> Any:
        return attempt(ctx, self._result_of(ctx, other, given))

    async def run_async(self, ctx: AsyncContext, /, *other: Any, **given: Any) -> Any:
        return await attempt_async(ctx, self._result_of(ctx, other, given))

    def _result_of(self, ctx: Context | AsyncContext, other: Sequence[Any], given: Json) -> TaskResult:
        if other or given.keys() - {"args", "kwargs", "queue_name", "priority"}:
            raise InvalidRequest('the arguments of a Django task must have the form {"args": […], "kwargs": {…}}')
        task, workers = as_enqueued(self._task, self._alias, given), worker_ids(socket.gethostname(), ctx.attempt)
        created = django_time(ctx.raw["created"])
        return new_result(task, ctx.run_id, given, enqueued_at=created, worker_ids=workers)


def arguments_of(task: Task, args: Sequence[Any], kwargs: Mapping[str, Any]) -> Any:
    """Returns the arguments of the run. Raises `TypeError` if the function can't be called with them."""
    if not hasattr(task.func, "__wrapped__"):  # A decorator may add arguments of its own.
        signature_of(task.func).bind(*([None] if task.takes_context else []), *args, **kwargs)
    return to_json({"args": args, "kwargs": kwargs, "queue_name": task.queue_name, "priority": task.priority})


def return_value(task: Task, value: Any) -> Any:
    return from_json(value, result_type(task.func, {}), "the result")


def _bind(ctx: Context | AsyncContext, result: TaskResult) -> tuple[tuple[Any, ...], dict[str, Any]]:
    """Converts the arguments to their annotated types, and adds the context if the task takes it."""
    function = result.task.func
    parameters = list(signature_of(function).parameters.values())[1 if result.task.takes_context else 0 :]
    by_position = dict(enumerate(each for each in parameters if each.kind <= Parameter.POSITIONAL_OR_KEYWORD))
    by_name, by_kind = {each.name: each for each in parameters}, {each.kind: each for each in parameters}

    def convert(value: Any, parameter: Parameter | None) -> Any:
        if parameter is None or value is parameter.default is None:
            return value
        return from_json(value, evaluated(parameter.annotation, function, {}), f"the argument {parameter.name}")

    more, others = by_kind.get(Parameter.VAR_POSITIONAL), by_kind.get(Parameter.VAR_KEYWORD)
    args = tuple(convert(each, by_position.get(i, more)) for i, each in enumerate(result.args))
    if result.task.takes_context:
        args = (TaskContext(task_result=result, taskd=ctx), *args)
    return args, {name: convert(each, by_name.get(name, others)) for name, each in result.kwargs.items()}
