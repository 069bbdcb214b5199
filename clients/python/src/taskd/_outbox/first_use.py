"""Keeps the application from using its engine before SQLAlchemy has inspected the database.

SQLAlchemy does that once, in the engine's first connection, and the other connections of that pool wait for it. The
first connection may be a relay's, which has another pool. So the application's new connections wait for that too.
"""

import asyncio
import contextlib
import functools
import os
import threading
import weakref
from collections.abc import Iterable, Iterator
from typing import Any

import sqlalchemy as sa

_WAIT_SECONDS_MAX = 10
_MAY_PROCEED = "taskd: the dialect is initialized"

_connecting: weakref.WeakKeyDictionary[sa.Dialect, set[threading.Event]] = weakref.WeakKeyDictionary()
"""Has an event for each connection of a relay that is executing its `connect` listeners. The inspection is one."""


def guard_first_use(engine: sa.Engine) -> None:
    if engine.dialect not in _connecting:
        relays = _connecting[engine.dialect] = set()
        sa.event.listen(engine, "checkout", functools.partial(_hold, relays, engine.dialect.is_async))


@contextlib.contextmanager
def relay_connecting(engine: sa.Engine) -> Iterator[None]:
    """Surrounds the only `connect` of a relay's engine, which has the dialect of a guarded one."""
    relays, ended = _connecting[engine.dialect], threading.Event()

    @sa.event.listens_for(engine, "connect", insert=True)
    def begin(_: object, entry: sa.pool.ConnectionPoolEntry) -> None:
        entry.info[_MAY_PROCEED] = True
        relays.add(ended)

    try:
        yield
    finally:
        relays.discard(ended)
        ended.set()


def _hold(relays: set[threading.Event], is_async: bool, connection: Any, entry: Any, _: object) -> None:
    if _MAY_PROCEED not in entry.info and (events := relays.copy()):
        connection.run_async(lambda _: asyncio.to_thread(_wait, events)) if is_async else _wait(events)
    entry.info[_MAY_PROCEED] = True


def _wait(events: Iterable[threading.Event]) -> None:
    for each in events:
        each.wait(_WAIT_SECONDS_MAX)


def _before_fork() -> None:
    """Nothing would complete the inspection in a child."""
    for relays in list(_connecting.values()):
        _wait(relays.copy())


def _in_child() -> None:
    for relays in _connecting.values():
        relays.clear()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=_before_fork, after_in_child=_in_child)
