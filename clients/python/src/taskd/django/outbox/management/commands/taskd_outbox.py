from argparse import ArgumentParser
from typing import Any

from django.core.management.base import BaseCommand, CommandError

from taskd import InvalidRequest

from ...._frameworks import frameworks
from ....backends import TaskdBackend


class Command(BaseCommand):
    help = "Lists the tasks in the outbox that taskd has refused, or gives them back to the workers' relays."

    def add_arguments(self, parser: ArgumentParser) -> None:
        parser.add_argument("action", choices=["refused", "retry"])
        parser.add_argument("id", nargs="?", type=int, help="retry only the row with this id")
        parser.add_argument("--backend", default="default", help='an alias in TASKS (default: "default")')

    def handle(self, *args: Any, **flags: Any) -> None:
        backends, alias = frameworks()[0].task_backends, flags["backend"]
        backend = backends[alias] if alias in backends.settings else None
        if not isinstance(backend, TaskdBackend) or backend.outbox is None:
            raise CommandError(f'TASKS[{alias!r}] is no TaskdBackend with the option "outbox": name one with --backend')
        if flags["action"] == "refused":
            for row in backend.outbox.refused():
                self.stdout.write(
                    f"{row.id}\t{row.created:%Y-%m-%dT%H:%M:%SZ}\t{row.app}\t{row.processor}\t{row.error}"
                )
            return
        try:
            count = backend.outbox.retry(flags["id"])
        except InvalidRequest as error:
            raise CommandError(error) from error
        if count == 0 and flags["id"] is not None:
            raise CommandError(f'no refused row has the id {flags["id"]}: "taskd_outbox refused" lists them')
        self.stdout.write(f"rows given back to the relays: {count}")
