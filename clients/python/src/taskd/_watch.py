"""Follows a run by reading its state and its log in turn.

The log's cursor works on any server, so a restart loses and repeats no line. An event stream would begin again.
"""

from __future__ import annotations

from collections.abc import Generator
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Literal
from urllib.parse import quote

from ._http import Request, path_of
from ._model import Run, run_of, time_of

_POLL_MS = 500


@dataclass(frozen=True)
class RunEvent:
    """What `Client.watch` yields. The fields after `run` belong to the types "log" and "progress"."""

    type: Literal["state", "log", "progress", "end"]
    run: Run
    """The run, as it was last read."""
    text: str = ""
    progress: float | None = None
    time: datetime | None = None
    attempt: int | None = None


def watch(run_id: str) -> Generator[Request | RunEvent, Any, None]:
    """Yields events, and requests whose answers must be sent in."""
    path = path_of("runs", run_id)
    after: str | None = ""
    shown = None

    def lines(run: Run) -> Generator[Request | RunEvent, Any, None]:
        nonlocal after
        while after is not None:
            # A scheduler has few places for waiting readers, so we wait only for the lines that follow the report.
            query = f"waitMs={_POLL_MS if run.has_ended else 0}" + (after and f"&after={quote(after, safe='')}")
            page = yield Request("GET", f"{path}/logs?{query}", repeatable=True)
            after = page["next"]
            for line in page["lines"]:
                fields = (run, line["text"], line["progress"], time_of(line["time"]), line["attempt"])
                yield RunEvent("log" if line["progress"] is None else "progress", *fields)
            if not page["lines"] and not run.has_ended:
                return

    while True:
        run = run_of((yield Request("GET", f"{path}?waitMs={_POLL_MS if shown else 0}", repeatable=True)))
        # The lines of an attempt come after RUNNING, and before the next state.
        if run.state != "RUNNING":
            yield from lines(run)
        if run.has_ended:
            yield RunEvent("end", run)
            return
        # In a worker's queue, a READY run already has the number of its next attempt.
        if (seen := (run.state, 0 if run.state == "READY" else run.attempt)) != shown:
            shown = seen
            yield RunEvent("state", run)
        if run.state == "RUNNING":
            yield from lines(run)
