"""Finds the tasks of a project. Django has no registry of them."""

import importlib
import importlib.util
import sys
from collections.abc import Sequence
from pathlib import Path
from types import ModuleType

from django.apps import apps
from django.conf import settings
from django.utils.module_loading import autodiscover_modules, import_string

from ._frameworks import frameworks, is_task
from ._tasks import Task


def imported_tasks(imports: Sequence[str]) -> list[Task]:
    """Tasks of other backends count too, because of `using(backend=…)`."""
    autodiscover_modules("tasks")
    for name in imports:
        importlib.import_module(name)
    classes = tuple(each.Task for each in frameworks())
    return [
        value
        for name, module in list(sys.modules.items())
        if type(module) is ModuleType
        for variable, value in list(vars(module).items())
        # `isinstance` would evaluate Django's lazy objects.
        if issubclass(type(value), classes) and value.module_path == f"{name}.{variable}"
    ]


def import_task(path: str) -> Task:
    """Any submitter can choose `path`, and an import executes code, so only the project's own packages are imported."""
    parts = path.split(".")
    if len(parts) < 2 or not all(each.isidentifier() and each != "__main__" for each in parts):
        raise LookupError("that is not the path of a Django task")
    if path.rpartition(".")[0] not in sys.modules and not _is_of_project(parts[0]):
        raise LookupError(f'{parts[0]} is neither an installed app nor in the project: list it in OPTIONS["imports"]')
    if not is_task(task := import_string(path)) or task.module_path != path:
        raise LookupError("that is no Django task: if it was moved or renamed, start a worker with the old code")
    return task


def _is_of_project(package: str) -> bool:
    if any(each.name.partition(".")[0] == package for each in apps.get_app_configs()):
        return True
    folder = _folder_of(package)
    return folder is not None and folder == _folder_of(str(settings.SETTINGS_MODULE).partition(".")[0])


def _folder_of(package: str) -> Path | None:
    """Returns the entry of `sys.path` that has a top-level module, unless libraries are installed there."""
    spec = importlib.util.find_spec(package)
    place = spec and next(iter(spec.submodule_search_locations or ()), spec.origin)
    folder = Path(place).resolve().parent if place else None
    return None if folder is None or folder.name in ("site-packages", "dist-packages") else folder
