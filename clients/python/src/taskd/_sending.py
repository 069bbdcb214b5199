"""Makes the payload for a receiver whose types the sender knows, by trying the receiver's conversion."""

import contextlib
import dataclasses
from collections.abc import Callable, Iterator
from typing import Any

from ._errors import InvalidRequest
from ._packing import Purpose, is_plain, pack
from ._payloads import Payload
from ._records import (
    MAPPINGS,
    SCALARS,
    SEQUENCES,
    changes,
    class_of,
    fields_of,
    has_factory,
    is_default,
    is_model,
    is_record,
    is_same,
    is_wrapper,
    other_class,
    read_keys,
    values_of,
)


def carried(
    value: Any,
    field: str,
    convert: Callable[[Payload], Any],
    *,
    payload: Payload | None = None,
    purpose: Purpose = "input",
    completes: bool = True,
    omits_unset: bool = True,
    counterpart: Callable[[Payload, Any], Any] = lambda _, converted: converted,
) -> tuple[Payload, Any]:
    """Returns what to send, and what `convert` makes of it. Raises if the receiver would refuse or change the value.

    With `completes`, a dict for a record gets the fields that its conversion generates. With `omits_unset`, the JSON
    lacks the unset fields of models. `counterpart` finds `value` in the result of `convert`. `payload` is that
    of `value`, if the caller has made it.
    """

    def tried(payload: Payload) -> tuple[Any, Any]:
        converted = convert(payload.where("refused") if purpose == "input" and payload.types is not None else payload)
        return converted, counterpart(payload, converted)

    payload = payload or pack(value, field, purpose)
    converted, arrived = tried(payload)
    if payload.types is None and (arrived is value or is_plain(arrived)):
        return payload, converted
    has_dicts = False
    for path, sent, got, is_inside in _records_in(value, arrived, field, False):
        has_dicts |= isinstance(sent, dict)
        if purpose == "input" and is_record(sent):
            _check_record(path, sent, got, is_inside)
    if completes and has_dicts:
        with contextlib.suppress(Exception):  # A generated value need not pass the validators.
            again = tried(payload)[1]
            if (full := completed(value, arrived, again, arrived)) is not value:
                kept = tried(pack(full, field, purpose))[1]
                full = pack(completed(value, arrived, again, kept), field, purpose)
                payload, (converted, arrived) = dataclasses.replace(full, given=payload), tried(full)
    if omits_unset and "'unset'" in repr(payload.types):
        short = payload.without_unset()
        with contextlib.suppress(Exception):  # A receiver without the class needs all fields.
            if is_same(tried(short)[1], arrived):
                payload = dataclasses.replace(short, given=payload.given)
    return payload, converted


def _check_record(path: str, sent: Any, arrived: Any, is_inside: bool) -> None:
    if class_of(sent) is not class_of(arrived):
        if isinstance(sent, class_of(arrived)):
            raise InvalidRequest(f"{path} {other_class(sent, arrived)}")
    elif is_inside:  # It was validated as a part of another model, so its own round trip says nothing.
        for change in changes(sent, arrived):
            if change.problem:
                raise InvalidRequest(f"{path}{change.place} {change.problem}")


def _records_in(sent: Any, arrived: Any, path: str, is_inside: bool) -> Iterator[tuple[str, Any, Any, bool]]:
    """Yields the parts that have arrived as records, and whether each is inside a model that was sent as a dict."""
    if is_record(arrived):
        yield path, sent, arrived, is_inside
    if not is_model(sent):
        form = "{}.{}" if is_record(sent) else "{}[{!r}]"
        for key, each, got in members(sent, arrived):
            yield from _records_in(each, got, form.format(path, key), is_inside or is_model(arrived))


def members(sent: Any, arrived: Any) -> Iterator[tuple[Any, Any, Any]]:
    """Yields the key of each member that may contain records, the member, and what it has become."""
    if is_wrapper(arrived):
        arrived = arrived.root
    pairs: Any = ()
    if isinstance(sent, SEQUENCES):
        got = arrived if isinstance(arrived, SEQUENCES) and len(arrived) == len(sent) else ()
        pairs = zip(range(len(sent)), sent, got, strict=False)
    elif isinstance(sent, MAPPINGS) and isinstance(arrived, MAPPINGS):
        if sent.keys() <= arrived.keys():
            pairs = ((key, each, arrived[key]) for key, each in sent.items())
        elif len(sent) == len(arrived):  # The annotation has converted the keys.
            pairs = zip(sent, sent.values(), arrived.values(), strict=True)
    elif is_record(arrived) and (isinstance(sent, dict) or is_record(sent)):
        given, fields = sent if isinstance(sent, dict) else values_of(sent), fields_of(arrived)
        keys = ((key_in(given, name, fields.get(name)), each) for name, each in values_of(arrived).items())
        pairs = ((key, given[key], each) for key, each in keys if key is not None)
    return (each for each in pairs if type(each[1]) not in SCALARS)


def key_in(given: dict[Any, Any], name: str, field: Any) -> str | None:
    return next((each for each in (*read_keys(name, field), name) if each in given), None)


def completed(sent: Any, first: Any, second: Any, kept: Any) -> Any:
    """Adds the generated fields of `first` that `kept` has too. `second` is the result of another conversion."""
    if not isinstance(sent, (dict, *SEQUENCES)):
        return sent
    added = {}
    triples = zip(members(sent, first), members(sent, second), members(sent, kept), strict=True)
    for (key, each, one), (*_, two), (*_, three) in triples:
        if (member := completed(each, one, two, three)) is not each:
            added[key] = member
    if not isinstance(sent, dict):
        items = [added.get(index, each) for index, each in enumerate(sent)]
        return sent if not added else tuple(items) if isinstance(sent, tuple) else items
    if is_record(first) and not is_wrapper(first):
        fields, seconds, thirds = fields_of(first), values_of(second), values_of(kept)
        for name, value in values_of(first).items():
            if name not in fields or key_in(sent, name, fields[name]) or not is_same(value, thirds[name]):
                continue
            is_made = has_factory(fields[name]) and name not in getattr(first, "model_fields_set", ())
            if not is_default(value, fields[name]) if is_made else not is_same(value, seconds[name]):
                with contextlib.suppress(InvalidRequest):  # A default need not have a JSON form.
                    added[(*read_keys(name, fields[name]), name)[0]] = pack(value)
    return sent | added if added else sent
