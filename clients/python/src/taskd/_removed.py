"""A task's `removed`: the names of the steps, calls, sleeps, signals and patches that its code no longer asks for."""

import re
from collections.abc import Sequence

from ._turns import NAME_LENGTH_MAX

_NAMES_MAX = 1_000
_REPEAT = re.compile(r" #\d+\Z")


def checked_removed(given: object) -> tuple[str, ...]:
    if isinstance(given, str) or not isinstance(given, Sequence) or not all(map(_is_name, given)):
        raise TypeError(f'removed is {given!r}: give a list of names, such as ["survey", "item *"]')
    if len(given) > _NAMES_MAX:
        remedy = "end a name in * for those of a loop"
        raise ValueError(f"removed has {len(given)} names, and the limit is {_NAMES_MAX}: {remedy}")
    return tuple(given)


def _is_name(given: object) -> bool:
    return isinstance(given, str) and 0 < len(given) <= NAME_LENGTH_MAX


def is_removed(removed: Sequence[str], name: str) -> bool:
    """A name that ends in `*` stands for all that begin like it. Any other also stands for its repeats."""
    names = name, _REPEAT.sub("", name)
    return any(name.startswith(each[:-1]) if each.endswith("*") else each in names for each in removed)
