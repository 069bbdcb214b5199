"""The outbox's migration runs on every database of a project, also on those that can't have an outbox."""

import os
import sqlite3
import subprocess
import sys
import uuid
from contextlib import closing
from pathlib import Path

import pymysql  # type: ignore[import-untyped]
import pytest

PORT = int(os.environ["PROBE_MYSQL_PORT"])
SETTINGS = """
import pymysql

pymysql.install_as_MySQLdb()
SECRET_KEY = "test"
INSTALLED_APPS = ["taskd.django", "taskd.django.outbox"]
TASKS = {{"default": {{"BACKEND": "taskd.django.backends.TaskdBackend", "OPTIONS": {options}}}}}
DATABASES = {{"default": {{"ENGINE": "django.db.backends.sqlite3", "NAME": "db"}}}}
DATABASES[{alias!r}] = {{
    "ENGINE": "django.db.backends.mysql", "HOST": "127.0.0.1", "PORT": {port}, "USER": "root", "NAME": {name!r}
}}
"""


def manage(folder: Path, *commands: str) -> None:
    script = "import sys, django; django.setup(); from django.core.management import call_command\n"
    script += "for each in sys.argv[1:]: call_command(*each.split())"
    environment = {**os.environ, "DJANGO_SETTINGS_MODULE": "settings"}
    subprocess.run([sys.executable, "-c", script, *commands], cwd=folder, env=environment, check=True, timeout=120)


@pytest.mark.parametrize("alias", ["default", "legacy"])
def test_migrate_works_on_mysql(tmp_path: Path, alias: str) -> None:
    name, options = f"shop_{uuid.uuid4().hex}", {"on_commit": True} if alias == "default" else {"outbox": True}
    (tmp_path / "settings.py").write_text(SETTINGS.format(alias=alias, port=PORT, name=name, options=options))
    with pymysql.connect(host="127.0.0.1", port=PORT, user="root") as connection:
        connection.cursor().execute(f"CREATE DATABASE {name}")
    on_mysql = [
        "check --fail-level WARNING",
        "migrate",
        "dumpdata",
        # Release 0.5.0 has left the table behind, without a record of the migration.
        "migrate taskd_outbox zero --fake",
        "migrate",
        "migrate taskd_outbox zero",
        "migrate",
    ]
    manage(tmp_path, "migrate", *(f"{each} --database {alias}" for each in on_mysql), "makemigrations --check")
    if alias != "default":
        with closing(sqlite3.connect(tmp_path / "db")) as outbox:
            indexes = dict(outbox.execute("SELECT name, sql FROM sqlite_master WHERE type = 'index'"))
        assert indexes.keys() == {"taskd_outbox_tasks_pending", "taskd_outbox_tasks_result"}
        assert indexes["taskd_outbox_tasks_pending"].endswith('WHERE "error" IS NULL')
