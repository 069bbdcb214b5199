from django.apps import AppConfig


class TaskdConfig(AppConfig):
    name = "taskd.django"
    label = "taskd"
