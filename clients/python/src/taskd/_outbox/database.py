"""The relay's own connection to the application's database."""

import concurrent.futures
import contextlib
import os
import queue
import threading
from abc import ABC, abstractmethod
from collections.abc import Sequence
from concurrent.futures import Future
from contextlib import AbstractContextManager
from typing import Any

from .._errors import TaskdError
from .._model import Json
from .table import Execute, Table

_TIMEOUT_SECONDS_MIN = 10.0
_TIMEOUT_SECONDS_MAX = 600.0
_CLOSE_SECONDS = 1


class Source(ABC):
    """An outbox, as a relay needs it. Each database library has a subclass."""

    _table: Table
    _only_app: str | None = None
    """If set, the relay leaves the rows of other apps alone."""

    @abstractmethod
    def _connect(self) -> AbstractContextManager[Execute]:
        """Opens a connection that commits each statement, and that nothing else uses. It stays in one thread."""

    def _remedy(self, error: Exception) -> str | None:
        """What a relay's warning advises after this error."""
        return None


class Database:
    """Executes the statements of any thread, one at a time. After an error or a timeout, it connects again.

    Drivers share no way to cancel a statement. One that has timed out keeps its connection, and may still take effect,
    like that of a paused relay. The timeout doubles until the database answers, so a stall uses few connections.
    """

    def __init__(self, source: Source) -> None:
        self._source = source
        self._turn = threading.Lock()
        self._connection: _Connection | None = None
        self._timeout = _TIMEOUT_SECONDS_MIN
        self._is_closed = False
        if source._table.vendor == "sqlite":
            _on_sqlite.add(self)

    def execute(self, statement: str, values: Json) -> Sequence[Sequence[Any]]:
        with self._turn:
            if self._is_closed:
                raise TaskdError("the outbox's relay was closed")
            connection = self._connection = self._connection or _Connection(self._source)
            answer = connection.start(statement, values)
            if not concurrent.futures.wait([answer], self._timeout).done:
                self._disconnect()
                waited, self._timeout = self._timeout, min(2 * self._timeout, _TIMEOUT_SECONDS_MAX)
                raise TaskdError(f"the database has not answered within {waited:g} s: check its connections and locks")
            self._timeout = _TIMEOUT_SECONDS_MIN
            if answer.exception():
                self._disconnect()
            return answer.result()

    def close(self) -> None:
        self._is_closed = True
        if self._turn.acquire(timeout=_CLOSE_SECONDS):
            self._turn.release()
        self._end_connection()
        _on_sqlite.discard(self)

    def _end_connection(self) -> None:
        if connection := self._disconnect():
            connection.thread.join(_CLOSE_SECONDS)

    def _disconnect(self) -> _Connection | None:
        connection, self._connection = self._connection, None
        if connection:
            connection.end()
        return connection


class _Connection:
    def __init__(self, source: Source) -> None:
        self._statements: queue.SimpleQueue[tuple[str, Json, Future[Any]] | None] = queue.SimpleQueue()
        self.thread = threading.Thread(target=self._work, args=(source,), name="taskd outbox database", daemon=True)
        self.thread.start()

    def start(self, statement: str, values: Json) -> Future[Sequence[Sequence[Any]]]:
        answer: Future[Any] = Future()
        self._statements.put((statement, values, answer))
        return answer

    def end(self) -> None:
        self._statements.put(None)

    def _work(self, source: Source) -> None:
        execute = None
        # Closing a broken connection may raise.
        with contextlib.suppress(Exception), contextlib.ExitStack() as stack:
            for statement, values, answer in iter(self._statements.get, None):
                try:
                    if execute is None:
                        execute = stack.enter_context(source._connect())
                        source._table.set_up(execute)
                    answer.set_result(execute(statement, values))
                except Exception as error:
                    answer.set_exception(error)


_on_sqlite: set[Database] = set()
_forking = threading.local()


def _before_fork() -> None:
    """SQLite keeps track of its locks for the whole process. A child would wait for an inherited one for ever."""
    _forking.paused = sorted(_on_sqlite.copy(), key=id)
    for each in _forking.paused:
        each._turn.acquire()
        each._end_connection()


def _after_fork() -> None:
    for each in _forking.paused:
        each._turn.release()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=_before_fork, after_in_parent=_after_fork, after_in_child=_on_sqlite.clear)
