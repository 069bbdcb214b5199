"""Checks the arguments of sleeps, waits and calls, and turns them into the fields of a request."""

from collections.abc import Mapping
from datetime import datetime
from typing import Any

from .._errors import InvalidRequest
from .._model import Duration, Json, RunOptions, fields_of, run_fields_of
from .._packing import pack
from .._processor import Processor
from .._undo import UndoFunction


class CallOptions(RunOptions, total=False):
    idempotency_key: None
    """A child can't have one. None switches off the task's own."""


def checked_keep(name: str, keep: bool, undo: UndoFunction | None) -> bool:
    if not isinstance(keep, bool):
        raise InvalidRequest(f"keep of the call {name!r} is {keep!r}: give True or False")
    if keep and undo is not None:
        raise InvalidRequest(f"the call {name!r} has both undo and keep: leave one of them out")
    return keep


def sleep_fields(duration: Duration | datetime) -> Json:
    return fields_of({"until" if isinstance(duration, datetime) else "delay": duration})


def wait_fields(about: str | None, timeout: Duration | None, until: datetime | None) -> Json:
    if not isinstance(about, str | None):
        raise InvalidRequest(f"about is {about!r}: give a string, such as an id")
    return _limit(timeout, until) | ({} if about is None else {"about": about})


def _limit(timeout: Duration | None, until: datetime | None) -> Json:
    if until is None:
        return {} if timeout is None else fields_of({"timeout": timeout})
    if timeout is not None:
        raise InvalidRequest("wait_for has both timeout and until: leave one of them out")
    if not isinstance(until, datetime):
        raise InvalidRequest(f"until is {until!r}: give a datetime, or use timeout for a duration")
    return fields_of({"until": until})


def call_fields(
    processor: str | Processor[..., Any],
    arguments: Any,
    app: str | None,
    options: Mapping[str, Any],
    own_app: str,
) -> Json | Exception:
    """Returns a refusal instead of raising it, because a call that is stored must not depend on the check."""
    if isinstance(processor, Processor):
        try:
            merged = processor._run_options(arguments, options)
        except Exception as error:
            return error
        shared = {"idempotency_key": "an idempotency key"} if merged.get("idempotency_key") is not None else {}
        shared |= {"overlap": "the overlap 'skip'"} if merged.get("overlap") == "skip" else {}
        shared |= {"debounce": "a debounce"} if merged.get("debounce") is not None else {}
        if shared:
            cause = f"{processor.name!r} has {' and '.join(shared.values())}, but each call has a child of its own"
            off = ", ".join(f"{name}=None" for name in shared)
            return InvalidRequest(f"{cause}: give the call {off}, or submit the task in a step")
        return call_fields(processor.name, merged.pop("arguments"), app or processor._app, merged, own_app)
    try:
        payload = pack(arguments, "arguments")
    except InvalidRequest as error:
        return error
    run = {"processor": processor, **payload.fields("arguments"), **run_fields_of(options, app or own_app)}
    return {"run": run if app is None else {**run, "app": app}}
