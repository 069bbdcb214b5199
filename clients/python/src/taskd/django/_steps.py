"""Refuses a step inside a transaction. A rollback would undo the step's writes, but the step would stay finished."""

from __future__ import annotations

import contextlib
import functools
from contextlib import AbstractContextManager

from django import db

from .._context import Context
from .._errors import InvalidRequest


def guard_steps(ctx: object) -> AbstractContextManager[None]:
    """A middleware. The blocks that are open already, such as that of a `TestCase`, don't count."""
    if isinstance(ctx, Context):
        ctx._before_step = functools.partial(_check, _open_blocks())
    return contextlib.nullcontext()


def _open_blocks() -> dict[str, int]:
    return {each.alias: len(each.atomic_blocks) for each in db.connections.all(initialized_only=True)}


def _check(outer: dict[str, int], step: str) -> None:
    for alias, count in _open_blocks().items():
        if count > outer.get(alias, 0):
            cause = f"the step {step!r} is inside transaction.atomic on the database {alias!r}"
            effect = "a rollback would undo its writes, and it would not be repeated"
            raise InvalidRequest(f"{cause}, so {effect}: open the transaction inside the step")
