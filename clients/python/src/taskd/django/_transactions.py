"""Holds a submit back until the transactions of the calling thread have committed."""

from collections.abc import Callable
from contextvars import ContextVar
from typing import Any

from django import db
from django.db.transaction import TransactionManagementError

from ._tasks import TaskResult

_failures: ContextVar[list[Exception]] = ContextVar("failures")
"""Set while a connection calls its callbacks: the errors of the submits so far."""


def open_transactions() -> list[Any]:
    """`TestCase` opens one on each database, but captures callbacks on the default one. The others then don't count."""
    found = [each for each in db.connections.all(initialized_only=True) if each.in_atomic_block]
    own = [each for each in found if not all(getattr(it, "_from_testcase", False) for it in each.atomic_blocks)]
    return own or found[:1]


def must_wait() -> bool:
    """True if a transaction is open. Raises for a manual one, because Django calls no callback at its commit.

    A further database that never has autocommit doesn't count: one query on it would make every later `enqueue` raise.
    """
    used = db.connections.all(initialized_only=True)
    if all(each.alias != db.DEFAULT_DB_ALIAS for each in used):
        used = [*used, db.connections[db.DEFAULT_DB_ALIAS]]
    for each in used:
        by_default = each.settings_dict["AUTOCOMMIT"]
        has_autocommit = by_default if each.connection is None else each.autocommit
        if not (has_autocommit or each.in_atomic_block) and (by_default or each.alias == db.DEFAULT_DB_ALIAS):
            raise _without_autocommit(each.alias)
    return any(each.in_atomic_block for each in used)


def after_commit(result: TaskResult, submit: Callable[[], None]) -> None:
    """Calls `submit` when all open transactions have committed. Django drops a callback at a rollback.

    If `submit` raises, the last commit raises that error, after all other callbacks.
    """
    connections = open_transactions()
    for each in connections:
        # Django calls back only when autocommit is switched on again.
        if not (each.commit_on_exit or each.settings_dict["AUTOCOMMIT"]):
            raise _without_autocommit(each.alias)
    uncommitted = {each.alias for each in connections}
    for each in connections:
        each.on_commit(_Callback(result, submit, each.alias, uncommitted))
        _guard_callbacks(each)


def _guard_callbacks(connection: Any) -> None:
    """Django skips all callbacks behind one that raises. That must cost neither a task nor a callback of the user."""
    if "run_and_clear_commit_hooks" in vars(connection):
        return
    call_all = connection.run_and_clear_commit_hooks

    def guarded() -> None:
        own = [entry[1] for entry in connection.run_on_commit if isinstance(entry[1], _Callback)]
        failures: list[Exception] = []
        with _failures.set(failures):
            try:
                call_all()
            except Exception:
                for each in own:
                    each()
                raise
        if failures:
            raise failures[0]

    connection.run_and_clear_commit_hooks = guarded


def _without_autocommit(alias: str) -> TransactionManagementError:
    cause = f"the task can't wait for the commit while autocommit is off for the database {alias!r}"
    remedy = 'use transaction.atomic with autocommit, or put "outbox" or "on_commit": False into the OPTIONS in TASKS'
    return TransactionManagementError(f"{cause}: {remedy}")


def pending_result(result_id: str) -> TaskResult | None:
    """Returns the result of a task that waits for a transaction of this thread."""
    callbacks = (entry[1] for each in db.connections.all(initialized_only=True) for entry in each.run_on_commit)
    # `captureOnCommitCallbacks` leaves the callbacks that it has called in the list.
    waiting = (it.result for it in callbacks if isinstance(it, _Callback) and it.uncommitted)
    return next((each for each in waiting if each.id == result_id), None)


class _Callback:
    """Notes the commit of one database. The callbacks of a task share `uncommitted`. A second call does nothing."""

    def __init__(self, result: TaskResult, submit: Callable[[], None], alias: str, uncommitted: set[str]) -> None:
        self.result, self._submit, self._alias, self.uncommitted = result, submit, alias, uncommitted

    def __call__(self) -> None:
        is_last = self.uncommitted == {self._alias}
        self.uncommitted.discard(self._alias)
        if not is_last:
            return
        try:
            self._submit()
        except Exception as error:
            if (failures := _failures.get(None)) is None:  # `captureOnCommitCallbacks` is the caller.
                raise
            failures.append(error)
