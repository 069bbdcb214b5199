from typing import Any

from django.db import migrations, models

from taskd._outbox.table import DIALECTS

_TABLE = "taskd_outbox_tasks"
_INDEXES = (
    models.Index(fields=["app", "id"], condition=models.Q(error__isnull=True), name=f"{_TABLE}_pending"),
    models.Index(fields=["result_id"], name=f"{_TABLE}_result"),
)


class CreateTable(migrations.CreateModel):
    """A database that can't have an outbox gets only the table, which commands such as `dumpdata` expect."""

    def database_forwards(self, app_label: str, schema_editor: Any, from_state: Any, to_state: Any) -> None:
        connection, model = schema_editor.connection, to_state.apps.get_model(app_label, self.name)
        is_supported = connection.vendor in DIALECTS
        # On MySQL, the migration of release 0.5.0 has failed after it had created the table.
        if is_supported or _TABLE not in connection.introspection.table_names():
            super().database_forwards(app_label, schema_editor, from_state, to_state)
        if is_supported and self.allow_migrate_model(connection.alias, model):
            for index in _INDEXES:
                schema_editor.add_index(model, index)


class Migration(migrations.Migration):
    initial = True

    operations = (
        CreateTable(
            name="Row",
            fields=[
                ("id", models.BigAutoField(primary_key=True, serialize=False)),
                ("key", models.TextField()),
                ("result_id", models.TextField()),
                ("app", models.TextField()),
                ("processor", models.TextField()),
                ("created_at", models.DateTimeField()),
                ("claimed_ms", models.BigIntegerField(null=True)),
                ("is_submitted", models.BooleanField()),
                ("error", models.TextField(null=True)),
                ("traceparent", models.TextField(null=True)),
                ("size", models.IntegerField()),
                ("run", models.TextField()),
            ],
            options={"db_table": _TABLE},
        ),
    )
