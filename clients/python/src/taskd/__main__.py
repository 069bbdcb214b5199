"""The commands of `python -m taskd`."""

import argparse
import importlib
import sys

from . import _server_programs, django
from ._errors import TaskdError
from ._worker import Worker
from ._worker_flags import add_flags, apply_flags


def main() -> None:
    try:
        match sys.argv[1:]:
            case ["standalone", *_]:
                _server_programs.run("taskd", sys.argv[1:])
            case ["taskctl", *arguments]:
                _server_programs.run("taskctl", arguments)
            case _:
                _work()
    except TaskdError as error:
        sys.exit(f"taskd: {error}")


def _work() -> None:
    parser = argparse.ArgumentParser(prog="python -m taskd")
    commands = parser.add_subparsers(dest="command", required=True)
    commands.add_parser("standalone", help="start a server; it takes the flags of taskd")
    commands.add_parser("taskctl", help="show and change what a server has")
    command = commands.add_parser("worker", help="execute runs until SIGTERM or Ctrl+C, and then drain")
    command.add_argument("target", metavar="MODULE[:NAME]", help='a taskd.Worker; NAME is "worker" by default')
    add_flags(command)
    flags = parser.parse_args()
    module_name, _, name = flags.target.partition(":")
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
    apply_flags(worker, vars(flags))
    worker.run()


if __name__ == "__main__":
    main()
