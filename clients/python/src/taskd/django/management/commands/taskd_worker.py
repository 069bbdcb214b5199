from __future__ import annotations

import importlib
import sys
from argparse import ArgumentParser
from inspect import iscoroutinefunction
from types import ModuleType
from typing import Any

from django import db
from django.core.management.base import BaseCommand, CommandError
from django.tasks import DEFAULT_TASK_QUEUE_NAME, Task, task_backends
from django.utils.module_loading import autodiscover_modules

from taskd import ProcessPool, TaskdError, Worker

from ..._tasks import TaskProcessor
from ...backends import TaskdBackend


class Command(BaseCommand):
    help = "Executes tasks until SIGTERM or Ctrl+C, and then waits for those that have started."

    def add_arguments(self, parser: ArgumentParser) -> None:
        add = parser.add_argument
        add("--backend", default="default", help='an alias in TASKS (default: "default")')
        add("--queue", action="append", default=[], help="take only tasks of this queue; can be repeated")
        add("--tag", action="append", default=[], help="also take tasks that need this tag; can be repeated")
        add("--slots", type=int, default=10, help="tasks at once (default: 10)")
        add("--drain-timeout", type=float, default=25, help="seconds to wait after SIGTERM (default: 25)")
        add("--pool", choices=["thread", "process"], default="thread", help="what a slot is (default: thread)")
        add("--start-method", choices=["spawn", "fork"], help="how a child process starts (default: spawn)")
        add("--runs-max", type=int, help="replace a child process after this number of tasks")
        add("--memory-bytes-max", type=int, help="replace a child process that is larger than this after a task")

    def handle(self, *args: Any, **flags: Any) -> None:
        try:
            worker = _create_worker(flags)
            db.connections.close_all()  # Checks and imports may have queried, but only the slots need connections.
            worker.run()
        except TaskdError as error:
            raise CommandError(error) from error


def _create_worker(flags: dict[str, Any]) -> Worker:
    alias = flags["backend"]
    if alias not in task_backends.settings or not isinstance(backend := task_backends[alias], TaskdBackend):
        raise CommandError(f'set the BACKEND of TASKS[{alias!r}] to "taskd.django.backends.TaskdBackend"')
    if backend.queues and (unknown := set(flags["queue"]) - backend.queues):
        raise CommandError(f"there is no queue {min(unknown)!r}: add it to the QUEUES of TASKS[{alias!r}]")
    tasks = _find_tasks(backend)
    if not tasks:
        raise CommandError('found no tasks: put them in the tasks.py of an app, or list modules in OPTIONS["imports"]')
    queues = flags["queue"] or backend.queues or {DEFAULT_TASK_QUEUE_NAME, *(each.queue_name for each in tasks)}
    worker = Worker(
        backend.app,
        url=backend.options.get("url"),
        tags=sorted({*queues, *flags["tag"]}),
        slots=flags["slots"],
        drain_timeout=flags["drain_timeout"],
        pool=_process_pool(flags) or "thread",
    )
    for each in tasks:
        processor = TaskProcessor(alias, each.module_path)
        worker.processor(
            processor.run_async if iscoroutinefunction(each.func) else processor.run, name=each.module_path
        )
    return worker


def _process_pool(flags: dict[str, Any]) -> ProcessPool | None:
    given = {key: flags[key] for key in ("start_method", "runs_max", "memory_bytes_max") if flags[key] is not None}
    if given and flags["pool"] != "process":
        raise CommandError(f"--{min(given).replace('_', '-')} needs --pool process")
    try:
        return ProcessPool(**given) if flags["pool"] == "process" else None
    except ValueError as error:
        raise CommandError(error) from error


def _find_tasks(backend: TaskdBackend) -> list[Task[..., Any]]:
    """Django has no registry of tasks. Those of other backends count too, because of `using(backend=…)`."""
    autodiscover_modules("tasks")
    for name in backend.options.get("imports", ()):
        importlib.import_module(name)
    return [
        value
        for name, module in list(sys.modules.items())
        if type(module) is ModuleType
        for variable, value in list(vars(module).items())
        # `isinstance` would evaluate Django's lazy objects.
        if issubclass(type(value), Task) and value.module_path == f"{name}.{variable}"
    ]
