"""Follows a run by reading its state, its log and its output in turn.

The cursors work on any server, so a restart loses and repeats nothing. An event stream would begin again.
"""

import math
import time
from collections.abc import Generator
from typing import Any, Literal, TypeAlias
from urllib.parse import quote

from ._answers import Run, RunEvent, run_event_of, run_of
from ._errors import InvalidRequest
from ._http import Request, path_of
from ._model import Json

_POLL_MS = 500

WatchStart: TypeAlias = Literal["latest", "restart"]


class _Output:
    """Reads a run's output. Its methods yield requests and events, like `watch`."""

    def __init__(self, path: str, cursor: str | None, *, children: bool) -> None:
        self._path = f"{path}/output?{'children=true&' if children else ''}"
        self._cursor = cursor
        self._is_expected = cursor is not None or children
        self._read: list[Json] = []

    def start(self, start: WatchStart) -> Generator[Request, Any, str]:
        """Moves to `start`, unless there is a cursor. Returns the cursor of the log lines from there on."""
        page = yield Request("GET", f"{self._path}waitMs=0&from={start}", repeatable=True)
        if self._cursor is None:
            self._take(page)
        return str(page["logsAfter"])

    def so_far(self, run: Run) -> Generator[Request | RunEvent, Any]:
        """Yields the values that `wait` has left, and all others if the run has ended."""
        self._is_expected |= "outputCount" in run.raw
        yield from self._events(run)
        is_complete = not (run.has_ended and self._is_expected)
        while not is_complete:
            page = yield self._page(_POLL_MS)
            self._take(page)
            is_complete = page["isComplete"]
            yield from self._events(run)

    def wait(self, run: Run) -> Generator[Request | RunEvent, Any]:
        """Yields new values until the state should be read again."""
        end = time.monotonic() + _POLL_MS / 1000
        while (left := end - time.monotonic()) > 0:
            self._take((yield self._page(math.ceil(1000 * left))))
            if not self._read or run.state != "RUNNING":  # The event of the new state goes first.
                return
            yield from self._events(run)

    def _page(self, wait_ms: int) -> Request:
        after = "" if self._cursor is None else f"&after={quote(self._cursor, safe='')}"
        path = f"{self._path}waitMs={wait_ms}{after}"
        return Request("GET", path, repeatable=True, held=wait_ms / 1000)

    def _take(self, page: Json) -> None:
        self._read, self._cursor = page["values"], page["next"]

    def _events(self, run: Run) -> Generator[RunEvent, Any]:
        values, self._read = self._read, []
        for each in values:
            self._is_expected = True
            yield run_event_of(each, run)


def watch(
    run_id: str, cursor: str | None, start: WatchStart | None, *, children: bool
) -> Generator[Request | RunEvent, Any]:
    """Yields events, and requests whose answers must be sent in."""
    if start not in (None, "latest", "restart"):
        raise InvalidRequest(f'from_ is {start!r}: give "latest" or "restart", or give a cursor as after')
    if not isinstance(children, bool):
        raise InvalidRequest(f"children is {children!r}: give True or False")
    path = path_of("runs", run_id)
    shown, output = None, _Output(path, cursor, children=children)
    after: str | None = "" if start is None else (yield from output.start(start))

    def lines(run: Run) -> Generator[Request | RunEvent, Any]:
        nonlocal after
        while after is not None:
            # A scheduler has few places for waiting readers, so we wait only for the lines that follow the report.
            query = f"waitMs={_POLL_MS if run.has_ended else 0}" + (after and f"&after={quote(after, safe='')}")
            page = yield Request("GET", f"{path}/logs?{query}", repeatable=True)
            after = page["next"]
            for line in page["lines"]:
                yield run_event_of({**line, "type": "log" if line["progress"] is None else "progress"}, run)
            if not page["lines"] and not run.has_ended:
                return

    while True:
        run = run_of((yield Request("GET", path, repeatable=True)))
        if run.duplicate_of:
            yield from watch(run.duplicate_of, cursor, start, children=children)
            return
        # The lines of an attempt come after RUNNING, and before the next state.
        if run.state != "RUNNING":
            yield from output.so_far(run)
            yield from lines(run)
        if run.has_ended:
            yield RunEvent("end", run)
            return
        # In a worker's queue, a READY run already has the number of its next attempt.
        if (seen := (run.state, 0 if run.state == "READY" else run.attempt)) != shown:
            shown = seen
            yield RunEvent("state", run)
        if run.state == "RUNNING":
            yield from output.so_far(run)
            yield from lines(run)
        yield from output.wait(run)
