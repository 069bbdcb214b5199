# Django's fields can't be subscripted at run time, and its stubs infer their types only with a plugin.
# mypy: disable-error-code="var-annotated"
from django.db import models


class Row(models.Model):
    """A task that waits for the relay, or that taskd has refused. The backend and the relay use it with plain SQL."""

    id = models.BigAutoField(primary_key=True)
    key = models.TextField()
    result_id = models.TextField()
    app = models.TextField()
    processor = models.TextField()
    created_at = models.DateTimeField()
    claimed_ms = models.BigIntegerField(null=True)
    is_submitted = models.BooleanField()
    error = models.TextField(null=True)
    traceparent = models.TextField(null=True)
    size = models.IntegerField()
    run = models.TextField()

    class Meta:
        db_table = "taskd_outbox_tasks"  # The migration adds the indexes, because MySQL would refuse them.
