"""Random values of all types that need no annotation, and a text that is equal only for the same values and types."""

import random
from collections import Counter, OrderedDict, deque
from datetime import UTC, date, datetime, timedelta, timezone
from decimal import Decimal
from pathlib import Path
from typing import Any
from uuid import UUID
from zoneinfo import ZoneInfo

_TEXTS = ("", "1", "*", "0,1", "base64", "__proto__", "null", "NaN", "é 调度 🙂\0\n", "2031-01-02", "{}", " \t\r\n")
_ZONES = (None, UTC, timezone(timedelta(minutes=-90)), ZoneInfo("Europe/Paris"), ZoneInfo("Pacific/Apia"))
_FLOATS = (0.0, -0.0, 1.0, 0.1, 1e16, 1e300, 5e-324, float("nan"), float("inf"), float("-inf"))


def _scalar(pick: random.Random) -> Any:
    at = datetime(1900, 1, 1) + timedelta(microseconds=pick.randrange(10**16))
    at = at.replace(tzinfo=pick.choice(_ZONES), fold=pick.randrange(2))
    return pick.choice(
        [
            pick.choice((None, True, False, *_FLOATS)),
            pick.choice(_TEXTS),
            pick.choice((-1, 1)) * pick.getrandbits(pick.choice((2, 53, 54, 64, 200))),
            Decimal(pick.randrange(-(10**30), 10**30)).scaleb(pick.randrange(-40, 9)),
            UUID(int=pick.getrandbits(128)),
            pick.choice((at, at.timetz(), date.fromordinal(pick.randrange(1, 3_000_000)))),
            timedelta(microseconds=pick.randrange(-(10**16), 10**16)),
            pick.choice((pick.randbytes(pick.randrange(9)), pick.choice(_TEXTS).encode(), Path("a/b"))),
        ]
    )


def _hashable(pick: random.Random, depth: int) -> Any:
    if depth <= 0 or pick.random() < 0.8:
        return _scalar(pick)
    return pick.choice((tuple, frozenset))(_hashable(pick, depth - 1) for _ in range(pick.randrange(3)))


def random_value(pick: random.Random, depth: int = 3) -> Any:
    if depth <= 0 or pick.random() < 0.25:
        return bytearray(pick.randbytes(2)) if pick.random() < 0.05 else _scalar(pick)
    count, kind = pick.randrange(5), pick.choice((list, list, tuple, deque, set, dict, dict, OrderedDict, Counter))
    if kind in (list, tuple, deque):
        return kind(random_value(pick, depth - 1) for _ in range(count))
    has_texts = pick.random() < 0.5
    keys = [pick.choice(_TEXTS) if has_texts else _hashable(pick, depth - 1) for _ in range(count)]
    return set(keys) if kind is set else kind({key: random_value(pick, depth - 1) for key in keys})


def exactly(value: Any) -> str:
    if isinstance(value, dict):
        members = [f"{exactly(key)}: {exactly(each)}" for key, each in value.items()]
    elif isinstance(value, list | tuple | deque | set | frozenset):
        members = list(map(exactly, value))
    else:
        return repr(value)
    return f"{type(value).__name__}({', '.join(sorted(members) if isinstance(value, set | frozenset) else members)})"
