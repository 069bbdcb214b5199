"""The Tasks framework exists twice: as `django.tasks`, and as the package django-tasks.

Their classes, signals and errors are distinct, and a project may use both: Wagtail uses the package. Both read the
setting TASKS, and each creates its own instance of a backend.
"""

import dataclasses
import functools
import importlib
import sys
from collections.abc import Mapping
from typing import Any

from django.core.exceptions import ImproperlyConfigured

from .._model import RUN_OVERLAPS, SCHEDULES, RunOptions, ScheduleOptions, with_defaults

# Django has its own `priority` and `run_after`.
RUN_OPTIONS = {*RunOptions.__annotations__, "idempotency_key"} - {"priority", "run_at", "debounce"}
_SCHEDULE_OPTIONS = ScheduleOptions.__optional_keys__ - RUN_OPTIONS

_CORE, _PACKAGE = "django.tasks", "django_tasks"
_PACKAGE_VERSION_MIN = (0, 12)


class Framework:
    """One copy of the framework, under the names of `django.tasks`."""

    def __init__(self, name: str) -> None:
        package: Any = importlib.import_module(name)
        if name == _PACKAGE and tuple(map(int, package.__version__.split(".")[:2])) < _PACKAGE_VERSION_MIN:
            raise ImproperlyConfigured(f"django-tasks is {package.__version__}, but taskd needs 0.12: update it")
        base, errors, backends, signals = (
            vars(importlib.import_module(f"{name}.{each}"))
            for each in ("base", "exceptions", "backends.base", "signals")
        )
        self.task_backends: Any = package.task_backends
        self.Task, self.TaskResult, self.TaskError = base["Task"], base["TaskResult"], base["TaskError"]
        self.BaseTaskBackend = backends["BaseTaskBackend"]
        self.InvalidTask = errors.get("InvalidTask") or errors["InvalidTaskError"]
        self.TaskResultDoesNotExist = errors["TaskResultDoesNotExist"]
        self.task_enqueued, self.task_started, self.task_finished = (
            signals[f"task_{each}"] for each in ("enqueued", "started", "finished")
        )
        self.Status = base["TaskResultStatus"]
        self.task_class = _task_class(self, "TaskdTask" if name == _CORE else "PackageTask")
        self.context_class = _context_class(base["TaskContext"])


_framework = functools.cache(Framework)


def frameworks() -> list[Framework]:
    """Returns those that the program uses. The first is the default."""
    return [_framework(_CORE), _framework(_PACKAGE)] if _PACKAGE in sys.modules else [_framework(_CORE)]


def is_task(value: object) -> bool:
    # `isinstance` would evaluate Django's lazy objects.
    return issubclass(type(value), tuple(each.Task for each in frameworks()))


def framework_of(task: Any) -> Framework:
    return _framework_of(task.__class__)


@functools.cache
def _framework_of(kind: type) -> Framework:
    return next(each for each in frameworks() if issubclass(kind, each.Task))


def __getattr__(name: str) -> Any:
    """`pickle` looks for the classes of tasks here."""
    if name not in ("TaskdTask", "PackageTask"):
        raise AttributeError(name)
    return _framework(_CORE if name == "TaskdTask" else _PACKAGE).task_class


def _task_class(framework: Framework, name: str) -> Any:
    base: Any = framework.Task
    known = {each.name for each in dataclasses.fields(base)}

    @dataclasses.dataclass(frozen=True, init=False)
    class Task(base):  # type: ignore[misc]
        """A task whose `@task(…)` and `using(…)` also take the options of a run. `@task(…)` also takes a schedule."""

        run_options: Mapping[str, Any] = dataclasses.field(kw_only=True, hash=False)
        schedule: Mapping[str, Any] = dataclasses.field(kw_only=True, hash=False, repr=False)
        chosen: Mapping[str, Any] = dataclasses.field(kw_only=True, compare=False, repr=False)
        """What `using` has changed. A run keeps that, whatever the workers declare."""

        def __init__(
            self,
            *,
            run_options: Mapping[str, Any] | None = None,
            schedule: Mapping[str, Any] | None = None,
            chosen: Mapping[str, Any] | None = None,
            **options: Any,
        ) -> None:
            if schedule is None:
                schedule = _take_schedule(framework, options)
            object.__setattr__(self, "schedule", schedule)
            if unknown := options.keys() - RUN_OPTIONS - known:
                added = f"{', '.join(sorted(RUN_OPTIONS))}, and only in @task, a schedule such as cron or every"
                raise framework.InvalidTask(f"a task has no option {min(unknown)!r}: taskd adds {added}")
            own = {name: options.pop(name) for name in RUN_OPTIONS & options.keys()}
            object.__setattr__(self, "run_options", with_defaults(run_options or {}, own))
            object.__setattr__(self, "chosen", chosen or {})
            super().__init__(**options)

        def using(self, **options: Any) -> Task:
            changes = {name: value for name, value in options.items() if value is not None or name in RUN_OPTIONS}
            if changes.get("backend") == self.backend:
                del changes["backend"]
            return dataclasses.replace(self, chosen=with_defaults(self.chosen, changes), **changes)

    Task.__name__ = Task.__qualname__ = name
    return Task


def _take_schedule(framework: Framework, options: dict[str, Any]) -> dict[str, Any]:
    """Removes the options that only a job has from `options`, and returns them."""
    given = {name: options.pop(name) for name in _SCHEDULE_OPTIONS & options.keys()}
    schedule = {name: each for name, each in given.items() if each is not None}
    if schedule and schedule.keys().isdisjoint(SCHEDULES):
        remedy = "add cron, every, after_end or after, or leave it out"
        raise framework.InvalidTask(f"{min(schedule)} is only for a task with a schedule: {remedy}")
    if schedule and options.get("overlap") not in (None, *RUN_OVERLAPS):
        schedule["overlap"] = options.pop("overlap")
    return schedule


def _context_class(base: Any) -> Any:
    @dataclasses.dataclass(frozen=True, kw_only=True)
    class TaskContext(base):  # type: ignore[misc]
        """What a task with `takes_context=True` gets."""

        taskd: Any
        """A `taskd.Context`, or a `taskd.AsyncContext` in an `async` task, with the run's log, progress and steps."""

    return TaskContext
