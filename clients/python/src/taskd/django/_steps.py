"""Refuses a step inside a transaction. A rollback would undo the step's writes, but the step would stay finished."""

import contextlib
import functools
from collections.abc import AsyncIterator, Iterable
from typing import Any

from asgiref.sync import sync_to_async
from django import db

from .._context import AsyncContext, Context
from .._errors import InvalidRequest


def guard_steps(ctx: object) -> Any:
    """A middleware. The transactions that are open already, such as that of a `TestCase`, don't count."""
    if isinstance(ctx, AsyncContext):
        return _guard_async(ctx)
    if isinstance(ctx, Context):
        ctx._before_step = functools.partial(_check, _depths(db.connections.all(initialized_only=True)))
    return contextlib.nullcontext()


@contextlib.asynccontextmanager
async def _guard_async(ctx: AsyncContext) -> AsyncIterator[None]:
    """The connections of an `async` task belong to the thread that `sync_to_async` uses."""
    connections = await sync_to_async(db.connections.all)()
    outer = _depths(connections)

    async def check(step: str) -> None:
        # That thread may be busy with a parallel step, so wait for it only if a transaction is open.
        # The transaction of such a step has ended by then.
        if _depths(connections) != outer:
            await sync_to_async(_check)(outer, step)

    ctx._before_step = check
    yield


def _depths(connections: Iterable[Any]) -> dict[str, int]:
    return {each.alias: len(each.atomic_blocks) + _has_left_autocommit(each) for each in connections}


def _has_left_autocommit(connection: Any) -> bool:
    is_open = connection.connection is not None
    return is_open and connection.settings_dict["AUTOCOMMIT"] and not connection.autocommit


def _check(outer: dict[str, int], step: str) -> None:
    for alias, depth in _depths(db.connections.all(initialized_only=True)).items():
        if depth > outer.get(alias, 0):
            kind = "transaction.atomic" if db.connections[alias].in_atomic_block else "set_autocommit(False)"
            cause = f"the step {step!r} is inside {kind} on the database {alias!r}"
            effect = "a rollback would undo its writes, and it would not be repeated"
            raise InvalidRequest(f"{cause}, so {effect}: open the transaction inside the step")
