"""Matches the types of a payload with its JSON. docs/internals/payloads.md has the format.

The types under "*" apply to each item of an array. So the work for one item must not grow with the size of its types.
"""

import re
from collections.abc import Callable, Iterator, Mapping
from typing import Any

Memo = dict[Any, Any]
"""What one conversion has computed, by the ids of its inputs. Each entry keeps those inputs alive."""

NAMES_MAX = 16
"""The number of names that may be nested for one value."""
LENGTH_MAX = 10
"""The reader ignores what follows after this many items in `["name", types, details…]`."""

INSTANTS = ("Date", "Temporal.Instant", "Temporal.ZonedDateTime")

_WITH_MEMBERS = ("lostMembers", "hiddenMembers", "instance")
"""The types of Node.js whose details are the name of a class, and the members that the JSON lacks."""
_CONVERSIONS = ("toString", "valueOf")
_DATE = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z", re.ASCII)
_INDEX_LENGTH_MAX = 11
_LABEL_LENGTH_MAX = 300


def name_of(types: Any) -> Any:
    return types[0] if isinstance(types, list) else types


def layers(types: Any) -> Iterator[Any]:
    """Yields the types of one value from the outermost name inwards. The last are those of its members, or a name."""
    for _ in range(NAMES_MAX):
        if not isinstance(types, list) or len(types) < 2:
            break
        yield types
        types = types[1]
    yield types


def label(detail: Any) -> str:
    """Makes a detail fit for a message."""
    return detail[:_LABEL_LENGTH_MAX] if isinstance(detail, str) else "unknown"


def typed_members(value: Any, types: dict[str, Any], memo: Memo) -> Iterator[tuple[Any, Any]]:
    """Yields the key or index of each member that has types, and those."""
    if not isinstance(value, dict):
        seen: set[int] = set()
        for group, each in types.items():
            for index in indexes(group, len(value)):
                if index in seen:
                    raise ValueError(f"item {index} has types twice")
                seen.add(index)
                yield index, each
    elif types.keys() <= value.keys():
        yield from types.items()
    else:
        for key in _once(memo, _required_fields, types):
            if key not in value:
                raise ValueError(f"it has no field {label(key)!r}")
        yield from ((key, types[key]) for key in value if key in types)


def indexes(group: str, length: int) -> range | list[int]:
    if group == "*":
        return range(length)
    listed = list(map(int, group.split(","))) if len(group) <= _INDEX_LENGTH_MAX * length else [length]
    if not 0 <= min(listed) <= max(listed) < length:
        raise ValueError("an item that has types is missing")
    return listed


def lost_fields(value: Any, types: Any, memo: Memo) -> Mapping[str, str]:
    """Returns what each lost field of an object was, by one layer of its types.

    It is empty unless the object lacks one of them. Objects share it, so it may also have fields that this one has.
    """
    if not isinstance(value, dict):
        return {}
    lost: dict[str, str] = {}
    if isinstance(types, dict):
        lost = lost if types.keys() <= value.keys() else _once(memo, _lost_by_name, types)
    elif isinstance(types, list) and len(types) > 2:
        if types[0] == "lostSymbols":
            lost = {f"Symbol({label(key)})": "under a symbol" for key in types[2:LENGTH_MAX]}
        elif types[0] in _WITH_MEMBERS and len(types) == 4 and isinstance(types[3], list):
            lost = _once(memo, _lost_members, types[3], types[2])
    return {} if lost.keys() <= value.keys() else lost


def _once[T](memo: Memo, compute: Callable[..., T], *inputs: Any) -> T:
    if (key := (compute, *map(id, inputs))) not in memo:
        memo[key] = compute(*inputs), inputs
    known: T = memo[key][0]
    return known


def _required_fields(types: dict[str, Any]) -> list[str]:
    return [key for key, each in types.items() if each == [] or name_of(each) not in ("undefined", "lost")]


def _lost_by_name(types: dict[str, Any]) -> dict[str, str]:
    return {key: label(it[2]) for key, it in types.items() if isinstance(it, list) and it[2:] and it[0] == "lost"}


def _lost_members(members: list[Any], class_name: Any) -> dict[str, str]:
    names = (each for each in members if isinstance(each, str) and each not in _CONVERSIONS)
    return dict.fromkeys(names, f"a member of {label(class_name)}")


def listed_dates(value: Any) -> Any:
    """Returns the types that "dates" stands for in this JSON."""
    if type(value) is str:
        return "Date" if _DATE.fullmatch(value) else None
    types = {}
    for key, each in value.items() if type(value) is dict else enumerate(value) if type(value) is list else ():
        if own := listed_dates(each):
            types[str(key)] = own
    return types or None


def as_in_0_6(types: Any) -> Any:
    """Replaces the names that 0.6.0 didn't read in Python with an unknown one."""
    if isinstance(types, dict):
        return {key: as_in_0_6(each) for key, each in types.items()}
    if isinstance(types, list):
        return [*map(as_in_0_6, types[:2]), *types[2:]]
    return "unknown" if types in ("Date", "dates", "Set") else types
