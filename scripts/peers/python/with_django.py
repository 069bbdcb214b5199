"""Django's `enqueue` on taskd, in `bench python`. No worker executes these runs."""

import django
from django.conf import settings

settings.configure(
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}},
    INSTALLED_APPS=["taskd.django"],
    TASKS={"default": {"BACKEND": "taskd.django.backends.TaskdBackend", "OPTIONS": {"app": "django"}}},
)
django.setup()

from django.tasks import task


@task()
def add(number: int, text: str) -> int:
    return number + len(text)


def enqueue(number: int, text: str) -> None:
    add.enqueue(number=number, text=text)
