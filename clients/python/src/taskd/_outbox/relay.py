"""Moves rows from the table to taskd. Each app has its own thread, so one that is unavailable delays no other.

For a batch:
1. Get the position of the app's log.
2. Read the rows.
3. Submit them. The shard holds their keys, and ignores a row whose key it holds.
4. Mark them as submitted. After this commit, no relay reads them as new.
5. Release their keys. The position from step 1 stops a relay that has read them before step 4.
6. Delete them.

A relay may stop after any step, for any time. The next one starts at step 1, and skips 3 and 4 for marked rows.
"""

import asyncio
import json
import math
import threading
import time
from collections import defaultdict
from collections.abc import Sequence
from typing import Any, Self

from .._errors import InvalidRequest, TaskdError
from .._http import Http, Request, Server, path_of
from .._lease import logger
from .._model import Duration, Json, seconds
from .._upgrade import RELEASE_PATH
from .database import Database, Source
from .table import Row

_POLL_SECONDS = 0.1
_FAILED_POLL_SECONDS = 1
"""The pause after the database or the check of the upgrade has failed. After other errors, the claim must expire."""
_FLUSH_POLL_SECONDS = 0.05
_WARNING_PAUSE_SECONDS = 30
_CLOSE_SECONDS = 2
_REFUSALS = ("INVALID", "TOO_LARGE", "FORBIDDEN", "QUOTA", "NOT_FOUND")
"""With these codes, the same row would get the same error again, until a person acts."""


class Relay:
    """Submits the committed rows of an outbox, in background threads. Create it with `outbox.relay`."""

    def __init__(self, source: Source, server: Server) -> None:
        self._table, self._only_app = source._table, source._only_app
        self._remedy = source._remedy
        self._database = Database(source)
        self._execute = self._database.execute
        self._http = Http(server)
        self._closing = threading.Event()
        self._is_closed = False
        self._warned = -math.inf
        self._polling = threading.Thread(target=self._poll, name="taskd outbox", daemon=True)
        self._polling.start()

    def flush(self, timeout: Duration | None = None) -> None:
        """Returns when each row that was committed before this call has been submitted or refused, by any relay.

        It keeps waiting while taskd is unavailable, and raises `TimeoutError` after `timeout`. It raises the driver's
        error if its own query fails.
        """
        end = math.inf if timeout is None else time.monotonic() + seconds(timeout)
        last_id = self._table.last_id(self._execute)
        while self._table.has_unsubmitted(self._execute, last_id):
            if time.monotonic() >= end:
                raise TimeoutError("rows still wait in the outbox: the relay's warnings in the log say why")
            time.sleep(_FLUSH_POLL_SECONDS)

    async def aflush(self, timeout: Duration | None = None) -> None:
        """Like `flush`, for `async` code."""
        await asyncio.to_thread(self.flush, timeout)

    def close(self) -> None:
        """Looks for rows once more, submits them for up to 2 s, and stops. The others wait for the next relay."""
        self._closing.set()
        self._polling.join(_CLOSE_SECONDS)
        self._is_closed = True
        self._database.close()
        self._http.transport.close()

    async def aclose(self) -> None:
        """Like `close`, for `async` code."""
        await asyncio.to_thread(self.close)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()

    def _poll(self) -> None:
        threads: dict[str, threading.Thread] = {}
        while not self._closing.wait(self._start_threads(threads)):
            pass
        # A thread that is about to end would miss the last rows of its app, so look again when all have ended.
        for _ in range(2):
            self._start_threads(threads)
            for each in threads.values():
                each.join()

    def _start_threads(self, threads: dict[str, threading.Thread]) -> float:
        """Starts a thread for each app that needs one. Returns the seconds until the next look."""
        for app in [app for app, each in threads.items() if not each.is_alive()]:
            del threads[app]
        try:
            for app in self._table.unclaimed_apps(self._execute):
                if app not in threads and self._only_app in (None, app):
                    thread = threading.Thread(target=self._drain, args=(app,), name="taskd outbox app", daemon=True)
                    thread.start()
                    threads[app] = thread
        except Exception as error:
            self._failed(f"can't read its table {self._table.name}", error)
            return _FAILED_POLL_SECONDS
        return _POLL_SECONDS

    def _drain(self, app: str) -> None:
        upgrade = self._http.server.upgrade
        try:
            if not upgrade.has_passed:  # Until then, a claim would only hold up the relays of the earlier release.
                self._http.send(Request("GET", RELEASE_PATH, repeatable=True), 0)
            while self._table.claim(self._execute, app):
                self._relay_batch(app)
        except Exception as error:
            self._failed(f"can't submit the rows of the app {app!r}", error)
            if not upgrade.has_passed:
                self._closing.wait(_FAILED_POLL_SECONDS)

    def _relay_batch(self, app: str) -> None:
        try:
            position = self._post(app, "positions")["position"]
        except TaskdError as error:
            rows = self._table.batch(self._execute, app) if error.code in _REFUSALS else []
            if not (new := [row for row in rows if row.run is not None]):
                raise
            return self._refuse(app, new, str(error))
        rows = self._table.batch(self._execute, app)
        new, done = [row for row in rows if row.run is not None], [row for row in rows if row.run is None]
        taken: list[Row] = []
        refused: defaultdict[str, list[Row]] = defaultdict(list)
        for row, outcome in zip(new, self._submit(app, position, new) if new else (), strict=False):
            if outcome["isTaken"]:
                taken.append(row)
            elif refusal := outcome.get("refusal"):
                refused[refusal].append(row)
        if taken:
            self._table.mark_submitted(self._execute, taken)
        if done := done + taken:
            self._post(app, "releases", {"keys": [row.key for row in done]})
            self._table.delete(self._execute, done)
        for refusal, rows in refused.items():
            self._refuse(app, rows, refusal)

    def _submit(self, app: str, position: str, rows: Sequence[Row]) -> list[Json]:
        """Returns the outcomes of the first rows, and normally of all."""
        body = f'{{"position":{json.dumps(position)},"rows":[{",".join(map(_json_of, rows))}]}}'.encode()
        try:
            return list(self._post(app, "rows", body)["outcomes"])
        except TaskdError as error:
            is_invalid = isinstance(error, InvalidRequest)
            if is_invalid and len(rows) > 1:  # One row may be the cause, or the size limit of a proxy.
                return self._submit(app, position, rows[: len(rows) // 2])
            if not is_invalid and error.code not in _REFUSALS:
                raise
            return [{"isTaken": False, "refusal": str(error)}] * len(rows)

    def _post(self, app: str, route: str, body: Json | bytes | None = None) -> Any:
        path = path_of("apps", app, "outbox", route)
        return self._http.send(Request("POST", path, body, repeatable=True), 0)

    def _refuse(self, app: str, rows: Sequence[Row], error: str) -> None:
        self._table.mark_refused(self._execute, rows, error)
        text = "taskd has refused %d of the outbox's rows for the app %r, first row %d: %s (%s)"
        logger.warning(text, len(rows), app, rows[0].id, error, "they stay in the table until you retry them")

    def _failed(self, what: str, error: Exception) -> None:
        if not self._is_closed and time.monotonic() - self._warned >= _WARNING_PAUSE_SECONDS:
            self._warned = time.monotonic()
            cause = str(error).partition("\n")[0] or type(error).__name__  # The other lines quote the statement.
            if remedy := self._remedy(error):
                cause += f" ({remedy})"
            logger.warning("the outbox's relay %s, and keeps trying; no row is lost: %s", what, cause)


def _json_of(row: Row) -> str:
    trace = f',"traceparent":"{row.traceparent}"' if row.traceparent else ""
    return f'{{"key":"{row.key}","ageMs":{max(0, row.age_ms)}{trace},"run":{row.run}}}'
