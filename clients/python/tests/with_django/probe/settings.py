"""The settings of examples/django, with PostgreSQL and the tasks of the tests."""

import os
from typing import Any

INSTALLED_APPS = ["shop", "with_django.probe", "taskd.django", "taskd.django.outbox"]
ROOT_URLCONF = "shop.urls"
ALLOWED_HOSTS = ["127.0.0.1"]
SECRET_KEY = "test"
SILENCED_SYSTEM_CHECKS = ["taskd.W001"]
TASKS = {
    "default": {
        "BACKEND": "taskd.django.backends.TaskdBackend",
        "QUEUES": ["default", "mail"],
        "OPTIONS": {"app": os.environ.get("PROBE_APP"), "url": os.environ.get("TASKD_HTTP"), "attempts_max": 1},
    }
}
_options: Any = TASKS["default"]["OPTIONS"]
_options["outbox"] = "PROBE_OUTBOX" in os.environ
if "PROBE_HOOKS" in os.environ:
    _options["middleware"] = ["with_django.probe.hooks.around"]
    _options["listeners"] = {"child_started": ["with_django.probe.hooks.child_started"]}
    LOGGING = {
        "version": 1,
        "handlers": {"file": {"class": "logging.FileHandler", "filename": os.environ["PROBE_HOOKS"] + ".log"}},
        "loggers": {"django.tasks": {"handlers": ["file"], "level": "INFO"}},
    }
_is_pooled = "PROBE_POOL" in os.environ
DATABASES = {
    "default": {
        "ENGINE": "django.db.backends.postgresql",
        "HOST": "127.0.0.1",
        "PORT": os.environ["PROBE_POSTGRES_PORT"],
        "USER": "test",
        "NAME": "postgres",
        "CONN_MAX_AGE": 0 if _is_pooled else 600,
        "CONN_HEALTH_CHECKS": True,
        "OPTIONS": {"application_name": os.environ.get("PROBE_APP", ""), "pool": _is_pooled and {"min_size": 1}},
    }
}
DATABASES["other"] = DATABASES["default"].copy()
