"""Reads the times, durations and rates in the server's answers."""

from datetime import UTC, datetime, timedelta
from typing import Any, overload


def time_of(text: str | None) -> datetime | None:
    if text is None:
        return None
    if text.startswith("+"):  # A year after 9999, which `datetime` can't hold.
        return datetime.max.replace(tzinfo=UTC)
    return datetime.fromisoformat(text)


@overload
def duration_of(ms: int) -> timedelta: ...
@overload
def duration_of(ms: None) -> None: ...
def duration_of(ms: int | None) -> timedelta | None:
    return None if ms is None else timedelta(milliseconds=ms)


def rate_of(rate: dict[str, Any] | None) -> tuple[int, timedelta] | None:
    return (rate["count"], timedelta(milliseconds=rate["perMs"])) if rate else None
