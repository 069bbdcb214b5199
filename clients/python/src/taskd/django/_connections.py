"""Tends Django's connections between runs, as Django does between requests."""

import contextlib
import os
from collections.abc import AsyncIterator, Iterator
from typing import Any

from asgiref.sync import ThreadSensitiveContext, sync_to_async
from django import db
from django.conf import settings
from django.core.cache import close_caches

from .._context import AsyncContext
from .._lease import logger
from ._steps import guard_steps

_pid = os.getpid()
# Closing an inherited connection, even by garbage collection, would close it for the parent too.
_inherited: list[object] = []


def tend_connections(ctx: object) -> Any:
    """The outermost middleware of each worker whose program has imported Django's ORM."""
    if not settings.configured:
        return contextlib.nullcontext()
    if _pid != os.getpid():
        _forget_inherited()
    return _around_async(ctx) if isinstance(ctx, AsyncContext) else _around(ctx)


@contextlib.contextmanager
def _around(ctx: object) -> Iterator[None]:
    db.reset_queries()
    db.close_old_connections()
    try:
        with guard_steps(ctx):
            yield
    finally:
        _finish(keeps_thread=True)


@contextlib.asynccontextmanager
async def _around_async(ctx: AsyncContext) -> AsyncIterator[None]:
    # As under ASGI, the queries of each run get a thread of their own.
    async with ThreadSensitiveContext():
        try:
            async with guard_steps(ctx):
                yield
        finally:
            await sync_to_async(_finish)(keeps_thread=False)


def _finish(*, keeps_thread: bool) -> None:
    try:
        db.close_old_connections() if keeps_thread else db.connections.close_all()
        close_caches()
    except Exception:  # The work is done, so this must not fail the run.
        logger.exception("could not close Django's connections")


def _forget_inherited() -> None:
    global _pid
    _pid = os.getpid()
    for each in db.connections.all():
        if each.vendor == "sqlite" and each.is_in_memory_db():  # type: ignore[attr-defined]
            continue
        pools = getattr(each, "_connection_pools", {})
        _inherited.append((each.connection, pools.pop(each.alias, None)))
        each.connection = None
