"""A run as clients see it. `RunFailed` holds one, so it lies below the errors."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any, Literal


@dataclass(frozen=True)
class Run:
    """A run, as it was when the server answered. `raw` has all fields of the answer."""

    id: str
    app: str
    processor: str
    job: str | None
    state: Literal[
        "SCHEDULED",
        "READY",
        "RUNNING",
        "RETRY_WAIT",
        "CANCELLING",
        "SUCCEEDED",
        "CANCELLED",
        "TIMED_OUT",
        "DEAD",
        "REFUSED",
    ]
    attempt: int
    arguments: Any
    result: Any
    error: str | None
    waits_for: str | None
    created: datetime | None
    ended: datetime | None
    raw: dict[str, Any] = field(repr=False)
    labels: Mapping[str, str] = field(default_factory=dict)
    is_erased: bool = False
    """The arguments, result, error and labels are gone."""
    cursor: str | None = field(default=None, repr=False)
    """For a run from `search`: pass it as `after` to continue behind this run."""
    progress: float | None = None
    """The latest progress that the processor has reported, from 0 to 1."""
    status: Any = None
    """The latest value of `ctx.set_status`. It stays through retries and restarts. Runs from `search` lack it."""
    unread_signals: int = 0
    """The number of accepted signals that the run has ended without reading. Its log names them."""
    restarts: int = 0
    """How often the flow has begun again with `ctx.restart`."""
    has_undo: bool = False
    """The run has not ended, and has begun a step with an `undo`. Only a cancel with `force` skips its undoing."""
    is_undo_incomplete: bool = False
    """The run has ended without success, and some of its work may not be undone. `error` says which."""

    @property
    def has_ended(self) -> bool:
        return self.state in ("SUCCEEDED", "CANCELLED", "TIMED_OUT", "DEAD", "REFUSED")
