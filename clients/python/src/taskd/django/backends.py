"""Backends for Django's Tasks framework."""

from __future__ import annotations

import bisect
import functools
import os
import re
import uuid
from collections.abc import Mapping, Sequence
from inspect import iscoroutinefunction
from typing import Any

from asgiref.sync import async_to_sync
from django import tasks
from django.core.exceptions import ImproperlyConfigured
from django.tasks import TaskResultStatus
from django.tasks.backends.base import BaseTaskBackend
from django.tasks.base import TaskError
from django.tasks.exceptions import TaskResultDoesNotExist
from django.tasks.signals import task_enqueued
from django.utils import timezone
from django.utils.module_loading import import_string

from .._client import Client
from .._errors import InvalidRequest, NotFound
from .._model import with_defaults
from .._run import Run
from ._tasks import (
    RUN_OPTIONS,
    Task,
    TaskdTask,
    TaskResult,
    arguments_of,
    as_enqueued,
    attempt,
    attempt_async,
    django_time,
    new_result,
    return_value,
    update,
    worker_ids,
)

__all__ = ["ImmediateBackend", "TaskdBackend", "submission"]

# The lowest of Django's priorities for each of taskd's from 1 to 9. Small numbers are the common ones.
_PRIORITY_STEPS = (-49, -9, -4, 0, 1, 5, 10, 50, 100)
_OPTIONS = {"app", "url", "retry_for", "imports", *RUN_OPTIONS} - {"idempotency_key"}

# Django makes a backend for each thread and each async request. They share their connections.
_shared_client = functools.cache(Client)


def submission(task: Task, /, *args: Any, **kwargs: Any) -> Any:
    """Returns a dict with what `enqueue` would submit: the processor, the arguments, the queue and all options.

    Pass it with `**` to `Client.put_job` or `Context.call`, or in a list to `Client.submit_many`.
    """
    options = _run_options(task)
    options["priority"] = bisect.bisect(_PRIORITY_STEPS, task.priority)
    options["tags"] = [task.queue_name, *options.get("tags", ())]
    if (start := task.run_after) is not None:
        options.pop("delay", None)
        options["run_at"] = start if timezone.is_aware(start) else timezone.make_aware(start)
    return {"processor": task.module_path, "arguments": arguments_of(task, args, kwargs), **options}


def _run_options(task: Task) -> Any:
    defaults = {name: value for name, value in task.get_backend().options.items() if name in RUN_OPTIONS}
    return with_defaults(defaults, getattr(task, "run_options", {}))


class TaskdBackend(BaseTaskBackend):
    """Submits each task as a run. The task's path is the processor, and its queue is a tag."""

    task_class = TaskdTask
    supports_defer = supports_async_task = supports_get_result = supports_priority = True

    def __init__(self, alias: str, params: dict[str, Any]) -> None:
        super().__init__(alias, params)
        if unknown := self.options.keys() - _OPTIONS:
            known = ", ".join(sorted(_OPTIONS))
            raise ImproperlyConfigured(f"TASKS[{alias!r}] has the unknown option {min(unknown)!r}: there are {known}")
        self.app: str = self.options.get("app", "django")

    @property
    def client(self) -> Client:
        """For what Django has no call for, such as `cancel(result.id)`."""
        url = self.options.get("url") or os.environ.get("TASKD_HTTP")  # A test may change the variable.
        return _shared_client(tuple(url) if isinstance(url, list) else url, retry_for=self.options.get("retry_for", 30))

    def enqueue(self, task: Task, args: Sequence[Any], kwargs: Mapping[str, Any]) -> tasks.TaskResult[Any, Any]:
        self.validate_task(task)
        run = submission(task, *args, **kwargs)
        result = new_result(task, self.client.submit(self.app, **run), run["arguments"], enqueued_at=timezone.now())
        task_enqueued.send(type(self), task_result=result)
        return result

    def get_result(self, result_id: str) -> TaskResult:
        try:
            run = self.client.get(result_id)
            task = import_string(run.processor) if run.app == self.app else None
        except (NotFound, InvalidRequest, ImportError) as error:
            raise TaskResultDoesNotExist(f"{result_id}: {error}") from error
        if not isinstance(task, tasks.Task):
            raise TaskResultDoesNotExist(f"run {result_id} is no task of the app {self.app}")
        if run.is_erased:
            raise TaskResultDoesNotExist(f"run {result_id} was erased")
        # The history may keep only the start of large arguments.
        given = run.arguments if isinstance(run.arguments, dict) else {}
        status, started = _status_of(run), django_time(run.raw["started"])
        result = new_result(
            as_enqueued(task, self.alias, given),
            run.id,
            given,
            status=status,
            enqueued_at=django_time(run.raw["created"]),
            started_at=started,
            last_attempted_at=started,
            finished_at=django_time(run.raw["ended"]),
            worker_ids=worker_ids(run.raw["worker"] or "", run.attempt),
            errors=[_error_of(run)] if run.error or status == TaskResultStatus.FAILED else [],
        )
        if status == TaskResultStatus.SUCCESSFUL:
            # If the value is missing or cut, `Client.result` raises with the reason.
            value = self.client.result(run.id) if run.raw.keys() & {"resultBytes", "warning"} else run.result
            update(result, _return_value=return_value(task, value))
        return result


class ImmediateBackend(BaseTaskBackend):
    """For tests: makes one attempt inside `enqueue`. Unlike Django's own, it has taskd's options, values and steps."""

    task_class = TaskdTask
    supports_defer = supports_async_task = supports_priority = True

    def enqueue(self, task: Task, args: Sequence[Any], kwargs: Mapping[str, Any]) -> tasks.TaskResult[Any, Any]:
        from ..testing import arun_processor, run_processor

        self.validate_task(task)
        result = new_result(task, str(uuid.uuid4()), arguments_of(task, args, kwargs), enqueued_at=timezone.now())
        task_enqueued.send(type(self), task_result=result)
        result.worker_ids.append("immediate")
        labels = _run_options(task).get("labels") or {}
        try:
            if iscoroutinefunction(task.func):
                async_to_sync(arun_processor)(functools.partial(attempt_async, result=result), labels=labels)
            else:
                run_processor(functools.partial(attempt, result=result), labels=labels)
        except Exception:
            if not result.errors:
                raise
        return result


def _status_of(run: Run) -> TaskResultStatus:
    if run.has_ended:
        return TaskResultStatus("SUCCESSFUL" if run.state == "SUCCEEDED" else "FAILED")
    return TaskResultStatus("RUNNING" if run.state in ("RUNNING", "CANCELLING") else "READY")


def _error_of(run: Run) -> TaskError:
    """Reads the class from the traceback. Without one, as after a timeout or a crash, it is `RunFailed`."""
    text = run.error or f"the run is {run.state}"
    # The worker puts the exception first if it shortens a traceback.
    before = r"\A" if "\n…" in text else r"^  File .*\n(?:  .*\n)*"
    name = ["taskd.RunFailed", *re.findall(before + r"([\w.]+)(?::|$)", text, re.MULTILINE)][-1]
    return TaskError(exception_class_path=name if "." in name else f"builtins.{name}", traceback=text)
