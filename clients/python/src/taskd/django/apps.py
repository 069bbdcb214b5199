import importlib

from django.apps import AppConfig


class TaskdConfig(AppConfig):
    name = "taskd.django"
    label = "taskd"

    def ready(self) -> None:
        # Django checks its backends only if something has imported the framework before.
        importlib.import_module("django.tasks.checks")
