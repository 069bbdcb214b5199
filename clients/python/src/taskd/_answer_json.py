"""Parses the server's answers. One answer has the values of many runs, so a value that Python can't parse leaves a gap.

The objects and arrays around a gap get classes of their own. So `gap_in` needs no search for any other value.
"""

import json
import re
from typing import Any

DIGITS_MAX = 4_000
"""Of an integer in a value. Python refuses to convert more than 4,300, because the time isn't linear."""

_DEPTH_MAX = 5_000
"""Applies only after a deeper value has exhausted the stack."""
_ENVELOPE_DEPTH_MAX = 16
"""No payload begins deeper in an answer."""
_TOKENS = re.compile(r'"(?:[^"\\]++|\\.)*+"?|[\[\]{}]', re.S)


class _Gap(str):
    """Its text says what was there, and the remedy."""


class _ObjectWithGap(dict[str, Any]):
    pass


class _ArrayWithGap(list[Any]):
    pass


_WITH_GAP = frozenset((_Gap, _ObjectWithGap, _ArrayWithGap))
_TOO_LONG = _Gap(f"an integer of more than {DIGITS_MAX:,} digits: send it as a string")
_TOO_DEEP = _Gap("a part that is nested too deeply: flatten it")


def parse_answer(body: bytes | bytearray) -> Any:
    """Raises `ValueError` if the body is no JSON."""
    try:
        return json.loads(body)
    except json.JSONDecodeError:
        raise
    except ValueError, RecursionError:
        text = _shallow(body.decode())
    return json.loads(text, parse_int=_int, parse_constant=lambda _: _TOO_DEEP, object_hook=_object, array_hook=_array)


def gap_in(value: Any) -> str | None:
    """Describes the first gap in a part of an answer."""
    while type(value) in _WITH_GAP:
        if isinstance(value, str):
            return value
        members = value.values() if isinstance(value, dict) else value
        value = next((each for each in members if type(each) in _WITH_GAP), None)
    return None


def without_deep_parts(value: Any, depth: int = 0) -> Any:
    """For an answer that the parser has accepted, but that is too deep for `pickle`."""
    if not isinstance(value, dict | list):
        return value
    if depth == _ENVELOPE_DEPTH_MAX:
        level = [value]
        for _ in range(_DEPTH_MAX):
            members = (each for it in level for each in (it.values() if isinstance(it, dict) else it))
            if not (level := [each for each in members if isinstance(each, dict | list)]):
                return value
        return _TOO_DEEP
    if isinstance(value, dict):
        return _object({key: without_deep_parts(each, depth + 1) for key, each in value.items()})
    return _array([without_deep_parts(each, depth + 1) for each in value])


def _shallow(text: str) -> str:
    """Writes NaN, which no answer has, for each part that is too deep."""
    kept, start, depth = [], 0, 0
    for token in _TOKENS.finditer(text):
        if token[0] in "[{":
            depth += 1
            if depth == _DEPTH_MAX:
                kept += [text[start : token.start()], "NaN"]
                start = len(text)
        elif token[0] in "]}":
            if depth == _DEPTH_MAX:
                start = token.end()
            depth -= 1
    return "".join([*kept, text[start:]])


def _int(digits: str) -> int | _Gap:
    try:
        return int(digits)
    except ValueError:
        return _TOO_LONG


def _object(members: dict[str, Any]) -> dict[str, Any]:
    return members if _WITH_GAP.isdisjoint(map(type, members.values())) else _ObjectWithGap(members)


def _array(items: list[Any]) -> list[Any]:
    return items if _WITH_GAP.isdisjoint(map(type, items)) else _ArrayWithGap(items)
