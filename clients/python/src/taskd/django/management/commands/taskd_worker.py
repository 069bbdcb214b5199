import functools
from argparse import ArgumentParser
from collections.abc import Callable, Container
from inspect import iscoroutinefunction
from typing import Any

from django import db
from django.core.management.base import BaseCommand, CommandError
from django.utils.module_loading import import_string

from taskd import TaskdError, Worker

from ...._lease import logger
from ...._worker_flags import add_flags, apply_flags
from ..._discovery import import_task, imported_tasks
from ..._frameworks import frameworks
from ..._signals import TaskProcessor, listeners_for
from ...backends import TaskdBackend, declaration, jobs_of


class Command(BaseCommand):
    help = "Executes tasks until SIGTERM or Ctrl+C, and then waits for those that have started."

    def add_arguments(self, parser: ArgumentParser) -> None:
        add = parser.add_argument
        add("--backend", default="default", help='an alias in TASKS (default: "default")')
        add("--queue", action="append", default=[], help="take only tasks of this queue; can be repeated")
        add_flags(parser)

    def handle(self, *args: Any, **flags: Any) -> None:
        try:
            worker = _create_worker(flags["backend"], flags["queue"])
            apply_flags(worker, flags)
            db.connections.close_all()  # Checks and imports may have queried, but only the slots need connections.
            worker.run()
        except TaskdError as error:
            raise CommandError(error) from error


def _create_worker(alias: str, queues: list[str]) -> Worker:
    backends = frameworks()[0].task_backends
    if alias not in backends.settings or not isinstance(backend := backends[alias], TaskdBackend):
        raise CommandError(f'set the BACKEND of TASKS[{alias!r}] to "taskd.django.backends.TaskdBackend"')
    if backend.queues and (unknown := set(queues) - backend.queues):
        raise CommandError(f"there is no queue {min(unknown)!r}: add it to the QUEUES of TASKS[{alias!r}]")
    options = backend.options
    tasks = imported_tasks(options.get("imports", ()))
    if not tasks:
        raise CommandError('found no tasks: put them in the tasks.py of an app, or list modules in OPTIONS["imports"]')
    tags = queues or backend.queues or {"default", *(each.queue_name for each in tasks)}
    middleware = _imported(options.get("middleware", []), 'OPTIONS["middleware"]')
    if not isinstance(job_set := options.get("job_set"), str | None):
        raise CommandError(f'OPTIONS["job_set"] is {job_set!r}: give a name, such as "web"')
    url, outbox = options.get("url"), backend.outbox
    worker = Worker(backend.app, url=url, tags=sorted(tags), middleware=middleware, job_set=job_set, outbox=outbox)
    worker._more_jobs = jobs_of(backend.app, tasks)
    worker._finder = functools.partial(_late_function, alias, None if queues else tags)
    worker._declarer = functools.partial(declaration, backend.app)
    for each in tasks:
        worker.processor(_function_for(alias, each.module_path), name=each.module_path)
    for event, listener in listeners_for(alias).items():
        worker.on(event, listener)
    for event, paths in options.get("listeners", {}).items():
        for listener in _imported(paths, f'OPTIONS["listeners"][{event!r}]'):
            try:
                worker.on(event, listener)
            except ValueError as error:
                raise CommandError(f'OPTIONS["listeners"]: {error}') from error
    return worker


def _function_for(alias: str, path: str) -> Callable[..., Any]:
    processor = TaskProcessor(alias, path)
    return processor.run_async if iscoroutinefunction(import_task(path).func) else processor.run


def _late_function(alias: str, queues: Container[str] | None, path: str) -> Callable[..., Any]:
    """`queues` is None if flags have chosen them, so that other workers may serve the rest."""
    if queues is not None and (queue := import_task(path).queue_name) not in queues:
        logger.warning("the task %s has the queue %r, which this worker doesn't serve: add it to QUEUES", path, queue)
    return _function_for(alias, path)


def _imported(paths: object, option: str) -> list[Any]:
    if not isinstance(paths, list | tuple) or not all(isinstance(each, str) for each in paths):
        raise CommandError(f'{option} is {paths!r}: give a list of import paths, such as ["shop.hooks.timed"]')
    try:
        return [import_string(each) for each in paths]
    except ImportError as error:
        raise CommandError(f"{option}: {error}") from error
