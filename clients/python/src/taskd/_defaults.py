"""Keeps the generated fields of arguments that no sender has completed. See `RunStep.defaults` in the protocol."""

import contextlib
import functools
import json
from collections.abc import Callable, Iterable, Iterator
from typing import Any

from ._payloads import Payload
from ._records import SCALARS, SEQUENCES, fields_of, has_factory, is_model, is_record, values_of
from ._sending import completed, key_in, members

type Path = list[str | int]


class Defaults[T]:
    """Converts a run's arguments. `counterpart` finds what the payload has become in the result of `convert`."""

    def __init__(
        self, given: Payload, text: str, convert: Callable[[Payload], T], counterpart: Callable[[Payload, T], Any]
    ) -> None:
        self._given, self._convert, self._counterpart = given, convert, counterpart
        self.text = text
        """A JSON list with the path and the value of each field, or empty."""

    def converted(self) -> T:
        full, fields = self._with(self.text)
        converted = self._convert(full)
        for path, _ in fields:
            _unset(full.json, self._counterpart(full, converted), path)
        return converted

    def add_those_of(self, converted: T) -> bool:
        """Call this before any code can change `converted`. Returns whether `text` has changed."""
        with contextlib.suppress(Exception):  # A generated value need not pass the validators.
            if not _may_be_generated([converted], self._given.json):
                return False
            full, fields = self._with(self.text)
            sent, arrived = full.json, self._counterpart(full, converted)
            if added := list(_added(sent, completed(sent, arrived, arrived, arrived), [])):
                tried, _ = self._with(_text_of(fields + added))
                kept = self._counterpart(tried, self._convert(tried))
                added = list(_added(sent, completed(sent, arrived, arrived, kept), []))
            if added:
                self.text = _text_of(fields + added)
                return True
        return False

    def _with(self, text: str) -> tuple[Payload, list[Any]]:
        if text:
            with contextlib.suppress(ValueError, TypeError, LookupError):  # Another language may have its own format.
                full, fields = self._given.copy(), json.loads(text)
                for (*parents, key), value in fields:
                    holder = full.json
                    for each in parents:
                        holder = holder[each]
                    holder[key] = value
                return full, fields
        return self._given, []


def _may_be_generated(values: Iterable[Any], sent: Any) -> bool:
    """A quick test that spares most runs the comparison. It skips the unconverted parts of `sent`."""
    for each in values:
        if type(each) in SCALARS or each is sent:
            continue
        if isinstance(each, dict):
            given = sent if isinstance(sent, dict) else {}
            inner: Iterable[Any] = [value for key, value in each.items() if value is not given.get(key)]
        elif isinstance(each, SEQUENCES):
            inner = each
        elif not is_record(each):
            continue
        elif (names := _factory_fields(each.__class__)) and names - getattr(each, "model_fields_set", set()):
            return True
        else:
            inner = (vars(each) if is_model(each) else values_of(each)).values()
        if _may_be_generated(inner, sent):
            return True
    return False


@functools.lru_cache(maxsize=1_024)
def _factory_fields(kind: Any) -> frozenset[str]:
    return frozenset(name for name, field in fields_of(kind).items() if has_factory(field))


def _text_of(fields: list[Any]) -> str:
    return json.dumps(fields, separators=(",", ":"))


def _added(sent: Any, full: Any, path: Path) -> Iterator[tuple[Path, Any]]:
    if isinstance(full, Payload):
        yield path, full.json
    elif full is not sent:
        for key, each in full.items() if isinstance(full, dict) else enumerate(full):
            yield from _added(sent.get(key) if isinstance(sent, dict) else sent[key], each, [*path, key])


def _unset(sent: Any, arrived: Any, path: Path) -> None:
    """A model must have the same `model_fields_set` as in the execution that has generated the field."""
    for key in path[:-1]:
        sent, arrived = next((each[1:] for each in members(sent, arrived) if each[0] == key), (None, None))
    if is_model(arrived):
        names = [name for name, field in fields_of(arrived).items() if key_in({path[-1]: None}, name, field)]
        arrived.model_fields_set.difference_update(names)
