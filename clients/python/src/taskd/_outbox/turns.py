"""On SQLite, a relay writes between the transactions of the application's engine.

A deferred transaction that has read can't write if another connection is writing, or with WAL has written since. It
fails at once, whatever its busy timeout: see https://sqlite.org/lang_transaction.html.

Both sides poll, so one rule serves threads and event loops. Each wait has a limit, since a transaction may itself be
waiting for the relay, or for another connection.
"""

import asyncio
import contextlib
import os
import threading
import time
import weakref
from collections.abc import Iterator
from typing import Any

import sqlalchemy as sa

_POLL_SECONDS = 0.001
_BRIEF_SECONDS = 0.25
"""While all open transactions are younger, new ones queue behind a waiting relay. Otherwise it might find no gap."""
_WRITE_SECONDS_MAX = 1
"""A relay's write that takes longer is waiting for a lock, and holds up no more transactions."""
_WAIT_SECONDS_MAX = 5
"""A relay waits no longer, and for no older transaction. It is the default busy timeout of Python's driver."""


class Turns:
    def __init__(self, engine: sa.Engine) -> None:
        self.reset()
        # Not `begin`: an earlier listener may have taken the write lock by then, and the relay may be waiting for it.
        sa.event.listen(engine, "before_cursor_execute", self._enter)
        sa.event.listen(engine, "after_cursor_execute", self._leave_unless_in_transaction)
        sa.event.listen(engine, "commit", self._leave)
        sa.event.listen(engine, "rollback", self._leave)

    def reset(self) -> None:
        self._lock = threading.Lock()
        self._open: dict[weakref.ref[sa.Connection], float] = {}
        self._waiting: set[int] = set()
        self._writing: dict[int, float] = {}

    @contextlib.contextmanager
    def writing(self) -> Iterator[None]:
        """Surrounds a relay's write."""
        relay, end = threading.get_ident(), time.monotonic() + _WAIT_SECONDS_MAX
        try:
            while not self._try_to_write(relay, end):
                time.sleep(_POLL_SECONDS)
            yield
        finally:
            with self._lock:
                self._waiting.discard(relay)
                self._writing.pop(relay, None)

    def _try_to_write(self, relay: int, end: float) -> bool:
        with self._lock:
            if self._ages() and time.monotonic() < end:
                self._waiting.add(relay)
                return False
            self._waiting.discard(relay)
            self._writing[relay] = time.monotonic()
            return True

    def _enter(self, connection: sa.Connection, *_: object) -> None:
        while weakref.ref(connection) not in self._open and not self._try_to_enter(connection):
            if connection.dialect.is_async:
                pooled: Any = connection.connection
                pooled.dbapi_connection.run_async(lambda _: asyncio.sleep(_POLL_SECONDS))
            else:
                time.sleep(_POLL_SECONDS)

    def _try_to_enter(self, connection: sa.Connection) -> bool:
        with self._lock:
            now = time.monotonic()
            if any(now - start < _WRITE_SECONDS_MAX for start in self._writing.values()):
                return False
            if self._waiting and all(age < _BRIEF_SECONDS for age in self._ages()):
                return False
            self._open[weakref.ref(connection, self._forget)] = now
            return True

    def _leave_unless_in_transaction(self, connection: sa.Connection, *_: object) -> None:
        """By default, the driver begins no transaction for a read."""
        pooled: Any = connection.connection
        if not pooled.driver_connection.in_transaction:
            self._leave(connection)

    def _leave(self, connection: sa.Connection) -> None:
        self._forget(weakref.ref(connection))

    def _forget(self, connection: weakref.ref[sa.Connection]) -> None:
        self._open.pop(connection, None)

    def _ages(self) -> list[float]:
        now = time.monotonic()
        return [now - start for start in self._open.copy().values() if now - start < _WAIT_SECONDS_MAX]


_turns: weakref.WeakKeyDictionary[sa.Engine, Turns] = weakref.WeakKeyDictionary()


def turns_of(engine: sa.Engine) -> Turns:
    if engine not in _turns:
        _turns[engine] = Turns(engine)
    return _turns[engine]


def _in_child() -> None:
    for each in _turns.values():
        each.reset()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_in_child)
