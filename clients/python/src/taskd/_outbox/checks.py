"""Checks a run's settings without a server, so that a bad one fails while the transaction can still roll back.

The server applies some rarer rules too. tests/test_outbox_checks.py compares the limits with those of the server.
"""

import re
from collections.abc import Mapping
from datetime import UTC, datetime, timedelta
from typing import Any

from .._errors import InvalidRequest
from .._model import DURATIONS, RUN_OVERLAPS, RunOptions, milliseconds
from .._origins import FROM_TASK

_DAY_MS = 86_400_000
_NAME_BYTES_MAX = 128
_LABELS_MAX = 8
_CONTROL = re.compile("[\x00-\x1f\x7f]")

RANGES = {
    "attempts_max": (1, 100),
    "priority": (0, 9),
    "concurrency": (1, 1_000_000),
    "share": (1, 1_000),
    "parts": (1, 10_000),
    "timeout": (0, 7 * _DAY_MS),
    "delay": (0, 3_660 * _DAY_MS),
    "start_within": (1, 3_660 * _DAY_MS),
    "finish_within": (1, 3_660 * _DAY_MS),
    "idempotency_for": (0, 366 * _DAY_MS),
}
"""Durations are in milliseconds."""
TEXT_BYTES_MAX = {"key": 256, "idempotency_key": 256, "worker": _NAME_BYTES_MAX, "worker_zone": _NAME_BYTES_MAX}

_TYPES: dict[str, tuple[Any, str]] = {
    **dict.fromkeys(("ordered", "broadcast", "allow_failures"), (bool, "True or False")),
    **dict.fromkeys(("labels", "uses"), (Mapping, "a dict")),
    **dict.fromkeys(("tags", "delays"), (list | tuple | set | frozenset, "a list")),
    **dict.fromkeys((*TEXT_BYTES_MAX, "strategy"), (str, "a string")),
    "run_at": (datetime | str, "a datetime"),
}
_PER_KEY = ("concurrency", "rate", "share", "ordered", "overlap")
_OPTIONS = {*RunOptions.__optional_keys__, "idempotency_key"}
_KNOWN = {*_OPTIONS, "processor", "arguments", FROM_TASK}


def check_run(app: str, run: Mapping[str, Any]) -> None:
    """`run` has the keyword arguments of `Client.submit`. Raises `InvalidRequest`."""
    _check_text("the app", app, _NAME_BYTES_MAX)
    _check_text("the processor", run["processor"], _NAME_BYTES_MAX)
    for option, value in run.items():
        if option not in _KNOWN:
            raise InvalidRequest(f"there is no option {option!r}: use {', '.join(sorted(_OPTIONS))}")
        if value is not None:
            _check_option(option, value)
    if not run.get("key") and (per_key := next((each for each in _PER_KEY if run.get(each)), None)):
        raise InvalidRequest(f"{per_key} applies to the runs with the same key: give a key too")
    if run.get("run_at") is not None and run.get("delay") is not None:
        raise InvalidRequest("run_at and delay are both given: give one of them")


def _check_option(option: str, value: Any) -> None:
    if option in _TYPES and not isinstance(value, _TYPES[option][0]):
        raise InvalidRequest(f"{option} is {value!r}: give {_TYPES[option][1]}")
    if option in RANGES:
        _check_range(option, value)
    elif option in TEXT_BYTES_MAX and _bytes_of(value) > TEXT_BYTES_MAX[option]:
        raise InvalidRequest(f"{option} has {_bytes_of(value)} bytes; at most {TEXT_BYTES_MAX[option]} are allowed")
    elif option == "overlap" and value not in RUN_OVERLAPS:
        raise InvalidRequest(f"overlap is {value!r}: give {' or '.join(map(repr, RUN_OVERLAPS))}")
    elif option == "run_at" and isinstance(value, datetime) and value.tzinfo:
        if value - datetime.now(UTC) > (most := timedelta(milliseconds=RANGES["delay"][1])):
            raise InvalidRequest(f"the run would start at {value}: give a time at most {most.days} days ahead")
    elif option == "labels":
        _check_labels(value)


def _check_range(option: str, value: Any) -> None:
    least, most = RANGES[option]
    if option in (*DURATIONS, "idempotency_for"):
        if not least <= milliseconds(value) <= most:
            raise InvalidRequest(f"{option} is {value!r}: give from {least} ms to {most // _DAY_MS} days")
    elif isinstance(value, bool) or not isinstance(value, int | float) or value % 1 or not least <= value <= most:
        raise InvalidRequest(f"{option} is {value!r}: give a whole number from {least} to {most}")


def _check_labels(labels: Mapping[Any, Any]) -> None:
    if len(labels) > _LABELS_MAX:
        raise InvalidRequest(f"there are {len(labels)} labels; at most {_LABELS_MAX} are allowed")
    for name, value in labels.items():
        _check_text("a label's name", name, 64)
        if "=" in name or "," in name:
            raise InvalidRequest(f"the label {name!r} has = or , in its name: leave them out")
        _check_text(f"the label {name!r}", value, 128)


def _check_text(what: str, text: object, bytes_max: int) -> None:
    if not isinstance(text, str) or not 0 < _bytes_of(text) <= bytes_max or _CONTROL.search(text):
        raise InvalidRequest(f"{what} is invalid: give a string of 1 to {bytes_max} bytes, without control characters")


def _bytes_of(text: str) -> int:
    return len(text.encode(errors="surrogatepass"))
