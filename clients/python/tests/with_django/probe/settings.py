"""The settings of examples/django, with PostgreSQL and the tasks of the tests."""

import os

INSTALLED_APPS = ["shop", "with_django.probe", "taskd.django"]
ROOT_URLCONF = "shop.urls"
ALLOWED_HOSTS = ["127.0.0.1"]
SECRET_KEY = "test"
TASKS = {
    "default": {
        "BACKEND": "taskd.django.backends.TaskdBackend",
        "QUEUES": ["default", "mail"],
        "OPTIONS": {"app": os.environ.get("PROBE_APP"), "url": os.environ.get("TASKD_HTTP"), "attempts_max": 1},
    }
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
