"""The command `python -m taskd worker module:worker`."""

from __future__ import annotations

import argparse
import importlib
import sys

from . import django
from ._errors import TaskdError
from ._worker import Worker


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m taskd")
    commands = parser.add_subparsers(dest="command", required=True)
    command = commands.add_parser("worker", help="execute runs until SIGTERM or Ctrl+C, and then drain")
    command.add_argument("target", metavar="MODULE[:NAME]", help='a taskd.Worker; NAME is "worker" by default')
    module_name, _, name = parser.parse_args().target.partition(":")
    example = "for the variable worker in ./shop/tasks.py, write shop.tasks:worker"
    if not module_name or module_name.startswith(".") or module_name.endswith(".py"):
        command.error(f"{module_name!r} is not the name of a module: {example}")
    django.set_up()
    try:
        module = importlib.import_module(module_name)
    except ModuleNotFoundError as error:
        if not f"{module_name}.".startswith(f"{error.name}."):
            raise  # An import inside the module has failed, and the traceback shows which.
        command.error(f"there is no module {module_name!r}: {example}")
    worker = getattr(module, name or "worker", None)
    if not isinstance(worker, Worker):
        found = [f"{module_name}:{key}" for key, each in vars(module).items() if isinstance(each, Worker)]
        remedy = f"write {' or '.join(found)}" if found else "create one at the top level of the module"
        command.error(f"{module_name}:{name or 'worker'} is not a taskd.Worker: {remedy}")
    try:
        worker.run()
    except TaskdError as error:
        sys.exit(f"taskd: {error}")


if __name__ == "__main__":
    main()
