"""Reads the times and durations in payloads: Python's own, and the instants of Node.js."""

from datetime import UTC, datetime, time, timedelta, tzinfo
from typing import Any

_ZONE_LENGTH_MAX = 100


class OutOfReach(Exception):
    """Python can't hold this valid value. The arguments are what it is, and the remedy."""


def read_datetime(text: str, zone: Any = None, fold: int = 0) -> datetime:
    given = datetime.fromisoformat(text)
    if zone is None:
        return given.replace(fold=fold) if fold else given
    local = given.replace(tzinfo=_zone(zone), fold=fold)
    # The sender may have other rules for the zone. The instant counts.
    return local if local.utcoffset() == given.utcoffset() else given.astimezone(local.tzinfo)


def read_time(text: str, zone: Any = None, fold: int = 0) -> time:
    given = time.fromisoformat(text)
    return given.replace(tzinfo=given.tzinfo if zone is None else _zone(zone), fold=fold)


def read_timedelta(text: str) -> timedelta:
    import pydantic_core

    duration: timedelta = pydantic_core.SchemaValidator({"type": "timedelta"}).validate_python(text)
    return duration


def read_instant(text: str | None) -> datetime:
    """For a `Date`, a `Temporal.Instant` or a `Temporal.ZonedDateTime`. It drops digits below a microsecond."""
    if text is None:
        raise OutOfReach("an invalid Date", "send a valid one, or null")
    if text.startswith(("+", "-", "0000-")):
        raise OutOfReach("a time outside the years 1 to 9999", "annotate it as str")
    clock, _, rest = text.partition("[")
    given, name = datetime.fromisoformat(clock), rest.partition("]")[0]
    if (offset := given.utcoffset()) is None:
        raise ValueError("it has no offset")
    if not name or name.startswith(("+", "-")):
        return given if name else given.astimezone(UTC)
    try:
        zone = _zone(name)
    except KeyError:
        raise OutOfReach(f"a time in the unknown zone {name}", "install or update the package tzdata") from None
    for fold in (0, 1):
        local = given.replace(tzinfo=zone, fold=fold)
        if abs((local.utcoffset() or timedelta()) - offset) <= timedelta(seconds=30):  # Temporal rounds it to minutes.
            return local
    return given.astimezone(zone)  # The sender has other rules for the zone.


def _zone(key: Any) -> tzinfo:
    from zoneinfo import ZoneInfo  # Its import is slow.

    if not isinstance(key, str) or len(key) > _ZONE_LENGTH_MAX:
        raise ValueError("that is no name of a zone")
    return ZoneInfo(key)
