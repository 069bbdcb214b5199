"""A worker of plain processors that use the ORM. It has queried before it starts its children."""

import os
from typing import Any

from asgiref.sync import sync_to_async

import taskd

from .tasks import connection_id

method: Any = os.environ["PROBE_METHOD"]
pool: Any = method if method == "thread" else taskd.ProcessPool(start_method=method)
worker = taskd.Worker(os.environ["PROBE_APP"], slots=2, pool=pool)
at_import = connection_id.call() if method == "fork" else None


@worker.processor
def plain(ctx: taskd.Context) -> Any:
    assert connection_id.call() != at_import
    return connection_id.call()


@worker.processor
async def awaiting(ctx: taskd.AsyncContext) -> Any:
    return await sync_to_async(connection_id.call)()
