"""The errors of Django and of its database driver answer in a replay as the originals do."""

import os

import psycopg
import pytest
from caught import LOST, check_reads
from django import forms
from django.core.exceptions import ValidationError

import taskd

pytestmark = pytest.mark.usefixtures("replays")


def test_a_plural_message_keeps_its_text(client: taskd.Client, worker: taskd.Worker, app: str) -> None:
    def work() -> None:
        try:
            forms.CharField(max_length=3).clean("100 %")
        except ValidationError as error:
            raise ValidationError({"name": error}) from None

    check_reads(client, worker, app, work, [lambda e: (e.message_dict, e.messages, e.error_dict["name"][0].code)])


@pytest.mark.skipif("PROBE_POSTGRES_PORT" not in os.environ, reason="needs PostgreSQL")
def test_an_error_of_psycopg_names_its_constraint(client: taskd.Client, worker: taskd.Worker, app: str) -> None:
    def work() -> None:
        port = os.environ["PROBE_POSTGRES_PORT"]
        with psycopg.connect(host="127.0.0.1", port=port, user="test", dbname="postgres") as db:
            db.execute("create temp table users (mail int constraint one_mail unique)")
            db.execute("insert into users values (1), (1)")

    check_reads(
        client,
        worker,
        app,
        work,
        [
            lambda e: (e.sqlstate, e.diag.sqlstate, e.diag.constraint_name, e.diag.table_name, e.diag.column_name),
            (lambda e: e.diag.message_detail, LOST),
        ],
    )
