"""Backends for Django's Tasks framework, and for the package django-tasks."""

import bisect
import contextlib
import copy
import functools
import os
import time
import uuid
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from datetime import datetime
from inspect import iscoroutinefunction
from typing import Any

from asgiref.sync import async_to_sync
from django.core import checks
from django.core.exceptions import ImproperlyConfigured
from django.tasks.backends.base import BaseTaskBackend
from django.utils import timezone
from django.utils.module_loading import import_string

from .._answers import Run
from .._client import Client
from .._context import AsyncContext, Context
from .._declarations import declaration_of
from .._early_ids import LABEL, early_id_of, is_early_id, search_for
from .._errors import InvalidRequest, NotFound, OutcomeUnknown, TaskdError, cause_of, throttled_in
from .._lease import logger
from .._model import JobOptions, Json, RunKey, encode, fields_of, with_defaults
from .._origins import FROM_TASK, inherited
from .._outbox.checks import check_run
from .._outbox.table import new_row
from .._payloads import Payload
from .._server_programs import ServerMissing
from .._submissions import body_of
from ._discovery import import_task
from ._frameworks import RUN_OPTIONS, Framework, framework_of, frameworks, is_task
from ._outbox import Outbox, OutboxClient, Stored, problem_of
from ._previews import check_settings, id_prefix, ids_of, run_with_key
from ._results import add_error, new_result, result_of, result_of_row, update
from ._schedules import ProjectClient, with_zone
from ._signals import send_finished, send_started
from ._steps import guard_steps
from ._submits import EXTRA_SECONDS, Ready, Submitter, key_is_taken
from ._tasks import Task, TaskResult, arguments_of, call, checked_value, schema_of
from ._transactions import after_commit, must_wait, pending_result

__all__ = ["ImmediateBackend", "TaskdBackend", "submission"]

# The lowest of Django's priorities for each of taskd's from 1 to 9. Small numbers are the common ones.
_PRIORITY_STEPS = (-49, -9, -4, 0, 1, 5, 10, 50, 100)
_OPTIONS = {"app", "url", "retry_for", "outbox", "on_commit", "imports", "middleware", "listeners", "job_set"}
_OPTIONS |= RUN_OPTIONS - {"idempotency_key"}
_OF_JOBS = {"processor", FROM_TASK, *JobOptions.__optional_keys__}

# Django makes a backend for each thread and each async request. They share their connections.
_shared_client = functools.cache(Client)


def submission(task: Task, /, *args: Any, **kwargs: Any) -> Any:
    """Returns a dict with what `enqueue` would submit: the processor, the arguments, the queue and all options.

    Pass it with `**` to `Client.put_job` or `Context.call`, or in a list to `Client.submit_many`.
    """
    arguments = arguments_of(task, args, kwargs, completes=False)  # It may become a job.
    return _submission(task, arguments.json if arguments.types is None else arguments, task.get_backend())


def _submission(task: Task, arguments: Payload | Json, backend: Any) -> Any:
    options = _settings(task, backend)
    # Workers declare a task with the options of its own backend.
    if (chosen := getattr(task, "chosen", None)) is not None and "backend" not in chosen:
        replaced = {"tags" if name == "queue_name" else name for name in chosen} - {"labels"}
        of_task = inherited({name: each for name, each in options.items() if name not in replaced}, chosen)
        options[FROM_TASK] = {name: each for name, each in of_task.items() if each not in (None, {})}
    if (start := task.run_after) is not None:
        options.pop("delay", None)
        options["run_at"] = start if timezone.is_aware(start) else timezone.make_aware(start)
    return {"processor": task.module_path, "arguments": arguments, **options}


def declaration(app: str, path: str) -> Json | None:
    """Returns None unless the task's own backend submits to `app`. So all workers of an app declare the same."""
    if not _is_of(app, task := import_task(path)):
        return None
    # The server would add the task's name to a key, which `enqueue` doesn't.
    return declaration_of(app, path, {**_settings(task, task.get_backend()), "idempotency_key": None}, schema_of(task))


def jobs_of(app: str, tasks: Sequence[Task]) -> Json:
    """Returns a job for each task of the app that has a schedule. It has the task's path as its name."""
    return {
        each.module_path: _job(app, each) for each in tasks if getattr(each, "schedule", None) and _is_of(app, each)
    }


def _job(app: str, task: Task) -> Json:
    schedule = dict(task.schedule)
    try:
        if isinstance(after := schedule.get("after"), list | tuple):
            schedule["after"] = [each.module_path if is_task(each) else each for each in after]
        run = submission(task, **schedule.pop("arguments", {}))
        return fields_of({name: each for name, each in run.items() if name in _OF_JOBS} | with_zone(schedule), app)
    except (InvalidRequest, TypeError) as error:
        remedy = "its option arguments is a dict with the function's keyword arguments"
        raise InvalidRequest(f"the schedule of {task.module_path} is invalid: {error} ({remedy})") from None


def _is_of(app: str, task: Task) -> bool:
    return isinstance(backend := task.get_backend(), TaskdBackend) and backend.app == app


def _settings(task: Task, backend: Any) -> Any:
    options = _run_options(task, backend)
    options["priority"] = bisect.bisect(_PRIORITY_STEPS, task.priority)
    options["tags"] = [task.queue_name, *options.get("tags", ())]
    return options


def _run_options(task: Task, backend: Any) -> Any:
    defaults = {name: value for name, value in backend.options.items() if name in RUN_OPTIONS}
    return with_defaults(defaults, getattr(task, "run_options", {}))


def _with_label(run: Any, early_id: str) -> Any:
    return {**run, "labels": {**(run.get("labels") or {}), LABEL: early_id}}


def _with_id(run: Any, early_id: str) -> Any:
    """Also adds an idempotency key. Nobody can repeat a submit after the commit, so the client must be allowed to."""
    return {**_with_label(run, early_id), "idempotency_key": run.get("idempotency_key") or early_id}


def _hold(result: TaskResult, submit: Callable[[], None]) -> None:
    """Logs each failure, because the commit raises only the first."""

    def submit_or_log() -> None:
        try:
            submit()
        except Exception as error:
            fate = "may be lost" if isinstance(error, OutcomeUnknown) else "is lost"
            text = "the task %s with the id %s %s: its transaction is committed, but its submit has failed: %s"
            logger.exception(text, result.task.module_path, result.id, fate, error)
            add_error(result, error)
            update(result, status=framework_of(result.task).Status.FAILED)
            error.add_note(f"The transaction is committed, but the task {result.task.module_path} {fate}.")
            raise

    after_commit(result, submit_or_log)


class _TaskClass:
    def __get__(self, backend: _Backend | None, _: object) -> Any:
        return (frameworks()[0] if backend is None else backend._framework).task_class


class _Backend(BaseTaskBackend):
    """Serves the copy of the framework that has created it."""

    supports_defer = supports_async_task = supports_priority = True
    task_class: Any = _TaskClass()
    _waits_by_default: bool

    def __init__(self, alias: str, params: dict[str, Any]) -> None:
        super().__init__(alias, params)
        if not isinstance(value := self.options.get("on_commit"), bool | None):
            raise ImproperlyConfigured(f"the option on_commit of TASKS[{alias!r}] is {value!r}: give True or False")

    @property
    def _framework(self) -> Framework:
        default, *others = frameworks()
        return next((each for each in others if self in each.task_backends.all(initialized_only=True)), default)

    def validate_task(self, task: Task) -> None:
        framework_of(task).BaseTaskBackend.validate_task(self, task)

    @property
    def _has_outbox(self) -> bool:
        return self.options.get("outbox") not in (None, False)

    @property
    def _commits_first(self) -> bool:
        chosen = self.options.get("on_commit")
        return self._has_outbox or (self._waits_by_default if chosen is None else bool(chosen))

    def _enqueued(self, result: TaskResult, created: datetime | None = None) -> None:
        update(result, enqueued_at=created or timezone.now())
        framework_of(result.task).task_enqueued.send(type(self), task_result=result)


class TaskdBackend(_Backend):
    """Submits each task as a run. The task's path is the processor, and its queue is a tag."""

    supports_get_result = _waits_by_default = True

    def __init__(self, alias: str, params: dict[str, Any]) -> None:
        super().__init__(alias, params)
        if unknown := self.options.keys() - _OPTIONS:
            known = ", ".join(sorted(_OPTIONS))
            raise ImproperlyConfigured(f"TASKS[{alias!r}] has the unknown option {min(unknown)!r}: there are {known}")
        self.app: str = self.options.get("app", "django")
        self._submitter = Submitter(self.app)

    @property
    def client(self) -> Client:
        """For what Django has no call for, such as `cancel(result.id)`. Its jobs follow `TIME_ZONE`."""
        return OutboxClient(self._client, self.outbox) if self.outbox else ProjectClient(self._client)

    @property
    def _client(self) -> Client:
        url = self.options.get("url") or os.environ.get("TASKD_HTTP")  # A test may change the variable.
        return _shared_client(tuple(url) if isinstance(url, list) else url, retry_for=self.options.get("retry_for", 30))

    @functools.cached_property
    def outbox(self) -> Outbox | None:
        """For `refused()` and `retry(id)`. None without the option `outbox`."""
        return Outbox(self.alias, self.options["outbox"], self.app) if self._has_outbox else None

    def check(self, **kwargs: Any) -> list[checks.CheckMessage]:
        if self._framework is not frameworks()[0]:  # With both frameworks, each would report the same backend.
            return []
        if self._has_outbox:
            return [problem] if (problem := problem_of(self.alias, self.options["outbox"])) else []
        if self.options.get("on_commit") is not None:
            return []
        text = f"TASKS[{self.alias!r}] has no outbox, so a task is submitted only after its transaction has committed"
        risk = "It is lost if the process dies or taskd is unreachable at that moment"
        hint = 'On PostgreSQL or SQLite, put "outbox": True into its OPTIONS. To accept this, set "on_commit": True.'
        return [checks.Warning(f"{text}. {risk}.", hint=hint, id="taskd.W001")]

    def enqueue(self, task: Task, args: Sequence[Any], kwargs: Mapping[str, Any]) -> TaskResult:
        self.validate_task(task)
        run = _submission(task, arguments := arguments_of(task, args, kwargs), self)
        if self.outbox:
            return self._store(self.outbox, task, run)
        if not (self._commits_first and must_wait()):
            result = new_result(task, "", arguments.json)
            self._enqueued(result, self._submitter.submit(self._client, result, self._ready(run)))
            return result
        check_settings(self._client, self.app, _with_id(run, LABEL))
        earlier = run_with_key(self._client, self.app, run)
        if earlier and earlier["processor"] != task.module_path:
            raise key_is_taken(task.module_path, run["idempotency_key"], earlier["id"], earlier["processor"])
        ids = ids_of(self.app, run, earlier)
        ready = self._ready(_with_id(run, ids.label), ids.label)
        result = new_result(task, ids.result, arguments.json)
        _hold(result, functools.partial(self._submit, result, ready, time.monotonic()))
        return result

    def _ready(self, run: Any, early_id: str | None = None) -> Ready:
        return Ready(encode(body_of(run, self.app)), run.get("idempotency_key"), early_id)

    def _store(self, outbox: Outbox, task: Task, run: Any) -> TaskResult:
        check_run(self.app, run)
        waiting_id, earlier = None, None
        if run.get("idempotency_key"):  # The row comes first: it is marked as submitted only when the run exists.
            waiting_id = outbox._waiting_id(id_prefix(self.app, run))
            earlier = run_with_key(self._client, self.app, run)
        ids = ids_of(self.app, run, earlier, waiting_id)
        # The outbox needs no key. But a skipped task gives its key to the earlier run, where `_run_of` finds it.
        named = (_with_id if run.get("overlap") == "skip" or "idempotency_for" in run else _with_label)(run, ids.label)
        try:
            row = {**new_row(self.app, named), "result_id": ids.label}
        except InvalidRequest as refusal:
            raise InvalidRequest(f"{refusal} (with an outbox, the run also gets the label {LABEL})") from None
        result = new_result(task, ids.result, run["arguments"].json)
        insert = functools.partial(outbox._insert, row, functools.partial(self._enqueued_late, result))
        _hold(result, insert) if outbox._must_wait() else insert()
        return result

    def _submit(self, result: TaskResult, ready: Ready, held_since: float) -> None:
        self._enqueued_late(result, self._submitter.submit(self._client, result, ready, held_since))

    def _enqueued_late(self, result: TaskResult, created: datetime | None = None) -> None:
        """For after the commit, where a receiver that raises must not stop the other tasks."""
        update(result, enqueued_at=created or timezone.now())
        framework_of(result.task).task_enqueued.send_robust(type(self), task_result=result)

    def get_result(self, result_id: str) -> TaskResult:
        if pending := pending_result(result_id):
            return copy.copy(pending)
        missing = self._framework.TaskResultDoesNotExist
        try:
            # The row comes first: it is marked as submitted only when the run exists.
            if (row := self._row_of(str(result_id))) and is_task(task := import_string(row.processor)):
                return result_of_row(task, self.alias, result_id, row)
            run = self._run_of(str(result_id))
            task = import_string(run.processor) if run.app == self.app else None
        except (NotFound, InvalidRequest, ImportError) as error:
            raise missing(f"{result_id}: {error}") from error
        if not is_task(task):
            raise missing(f"run {result_id} is no task of the app {self.app}")
        if run.is_erased:
            raise missing(f"run {result_id} was erased")
        return result_of(self._client, task, self.alias, result_id, run)

    def _run_of(self, result_id: str) -> Run:
        try:
            return self._client.get(result_id)
        except NotFound:
            if is_early_id(result_id):
                with contextlib.suppress(NotFound):
                    return self._client.get(RunKey(self.app, result_id))
            raise

    def _row_of(self, result_id: str) -> Stored | None:
        row = self.outbox._find(result_id) if self.outbox and is_early_id(result_id) else None
        if row and row.refusal is not None and "idempotencyKey" in row.run:  # A later task may have the same id.
            request = search_for(result_id, since=row.created)
            with contextlib.suppress(TaskdError):
                runs = self._client._http.send(replace(request, timeout=EXTRA_SECONDS), 0)["runs"]
                if any(early_id_of(run) and run["state"] != "REFUSED" for run in runs):
                    return None
        return row


class ImmediateBackend(_Backend):
    """For tests: makes one attempt inside `enqueue`. Unlike Django's own, it has taskd's options, values and steps.

    A task needs no server until its first step, wait, call, status or restart. From there on it needs the server's
    wheel, as `run_processor` does.
    """

    _waits_by_default = False

    def enqueue(self, task: Task, args: Sequence[Any], kwargs: Mapping[str, Any]) -> TaskResult:
        self.validate_task(task)
        arguments = arguments_of(task, args, kwargs)
        result = new_result(task, str(uuid.uuid4()), arguments.json)
        if self._commits_first and must_wait():
            after_commit(result, functools.partial(self._execute, result, arguments))
        else:
            self._execute(result, arguments)
        return result

    def _execute(self, result: TaskResult, arguments: Payload) -> None:
        from ..testing._immediate import arun_now, run_now

        values = []

        def plain(ctx: Context) -> None:
            values.append(checked_value(call(ctx, result, arguments)))

        async def awaiting(ctx: AsyncContext) -> None:
            values.append(checked_value(await call(ctx, result, arguments)))

        self._enqueued(result)
        result.worker_ids.append("immediate")
        send_started(result)
        labels = _run_options(result.task, self).get("labels") or {}
        middleware = [guard_steps, *map(import_string, self.options.get("middleware", ()))]
        try:
            if iscoroutinefunction(result.task.func):
                async_to_sync(arun_now)(awaiting, labels=labels, middleware=middleware)
            else:
                run_now(plain, labels=labels, middleware=middleware)
        except (Exception, SystemExit) as error:
            if isinstance(error, ServerMissing) or throttled_in(cause_of(error)):
                raise
            send_finished(result, "failed", error, is_final=True)
        else:
            send_finished(result, "completed", values[-1] if values else None, is_final=True)
