"""The options of runs and jobs, and their JSON form."""

import functools
import math
import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Any, Literal, NotRequired, TypeAlias, TypedDict

from ._errors import InvalidRequest
from ._origins import FROM_TASK, START_OPTIONS, origin_fields
from ._packing import json_text, pack
from ._submittable import Submittable

Duration: TypeAlias = timedelta | float
"""A number means seconds."""

Json: TypeAlias = dict[str, Any]

BODY_BYTES_MAX = 65 * 1024 * 1024
"""64 MiB for a value, and 1 MiB for the other fields. The server checks both."""

DURATIONS = (
    "timeout",
    "start_within",
    "finish_within",
    "delay",
    "every",
    "after_end",
    "after_within",
    "jitter",
    "missed_within",
)
"""The options that the HTTP API takes in milliseconds."""

SCHEDULES = ("cron", "every", "after_end", "after")
RUN_OVERLAPS = ("cancel-previous", "skip")
"""The other values of `overlap` are only for jobs."""

ATTEMPTS_DEFAULT = 14


class FixedOptions(TypedDict, total=False):
    """The settings that runs and jobs share, except those that a task may compute."""

    attempts_max: int
    delays: Sequence[Duration] | None
    timeout: Duration | None
    start_within: Duration | None
    finish_within: Duration | None
    priority: int
    concurrency: int | None
    rate: tuple[int, Duration] | None
    share: int | None
    ordered: bool
    strategy: str | None
    tags: Sequence[str]
    worker: str | None
    worker_zone: str | None
    parts: int | None
    broadcast: bool
    summary: str | Submittable[Any] | None
    allow_failures: bool


class WorkOptions(FixedOptions, total=False):
    """The settings that runs and jobs share. They are those of the HTTP API, in snake case and without `Ms`."""

    labels: Mapping[str, str] | None
    key: str | None
    uses: Mapping[str, int] | None


class Debounce(TypedDict):
    """Merges the submits with one key into one run, which gets the last arguments."""

    key: str | Callable[..., str]
    """Only a task can have a function here."""
    delay: Duration
    """The run is due when the key has had no submit for this long."""
    max_delay: NotRequired[Duration | None]
    """It is due at the latest this long after its first submit. Default: no limit."""


class RunOptions(WorkOptions, total=False):
    delay: Duration
    run_at: datetime
    overlap: Literal["cancel-previous", "skip"] | None
    debounce: Debounce | None
    idempotency_for: Duration
    """The run keeps its `idempotency_key` for this long after its submit, and until it has ended. Default: a day."""


class ScheduleOptions(TypedDict, total=False):
    """The settings of a job that a task may declare too."""

    arguments: Any
    cron: str | None
    dialect: str | None
    zone: str | None
    every: Duration | None
    after_end: Duration | None
    after: Sequence[str | Submittable[Any]] | None
    after_any: bool
    after_within: Duration | None
    shared_with: Sequence[str] | None
    start: datetime | None
    end: datetime | None
    jitter: Duration | None
    calendars: Sequence[str] | None
    only_workdays: bool
    overlap: str | None
    queue_max: int | None
    missed: str | None
    missed_within: Duration | None
    description: str | None
    owner: str | None
    external_id: str | None


class JobOptions(WorkOptions, ScheduleOptions, total=False):
    set: str | None
    paused: bool
    expected_version: int


class JobChange(JobOptions, total=False):
    processor: str


@dataclass(frozen=True)
class RunKey:
    """Names a run by the `idempotency_key` of its submission, instead of its id."""

    app: str
    idempotency_key: str


def seconds(duration: Duration) -> float:
    if isinstance(duration, timedelta):
        return duration.total_seconds()
    if not isinstance(duration, int | float) or not math.isfinite(duration):
        raise InvalidRequest(f"{duration!r} is no duration: pass a timedelta, or a number of seconds")
    return duration


def milliseconds(duration: Duration) -> int:
    return round(seconds(duration) * 1000)


def with_defaults(defaults: Mapping[str, Any], options: Mapping[str, Any]) -> Any:
    """Each option replaces its default, but labels are added to the default ones. `labels=None` removes those."""
    merged = {**defaults, **options}
    if isinstance(defaults.get("labels"), Mapping) and isinstance(options.get("labels"), Mapping):
        merged["labels"] = {**defaults["labels"], **options["labels"]}
    return merged


@functools.lru_cache(256)
def _field_name(option: str) -> str:
    name = re.sub("_(.)", lambda match: match[1].upper(), option)
    return "idempotencyMs" if option == "idempotency_for" else f"{name}Ms" if option in (*DURATIONS, "delays") else name


def fields_of(options: Mapping[str, Any], app: str | None = None) -> Json:
    """Converts keyword arguments to the fields of a request for `app`. The server refuses unknown ones."""
    fields: Json = {}
    for option, value in with_names(options, app).items():
        name = _field_name(option)
        if option == "arguments":
            payload = pack(value, "arguments")
            # Without null, an edit would keep the types of the stored arguments.
            fields |= {"arguments": payload.json, "argumentsTypes": payload.types}
        elif option in DURATIONS:
            fields[name] = None if value is None else milliseconds(value)
        elif option == "idempotency_for":
            fields[name] = milliseconds(value)
        elif option == "delays":
            fields[name] = None if value is None else [milliseconds(each) for each in value]
        elif option == FROM_TASK:
            fields |= origin_fields(options, _field_name)
        elif option in ("labels", "uses") and isinstance(value, Mapping):
            fields[name] = dict(value)
        elif option == "debounce" and value is not None:
            fields[name] = _debounce_fields(value)
        elif option == "rate" and value is not None:
            if not isinstance(value, tuple | list) or len(value) != 2:
                raise InvalidRequest(f"rate is {value!r}: give a count and a duration, such as (100, 60)")
            fields[name] = {"count": value[0], "perMs": milliseconds(value[1])}
        elif isinstance(value, datetime):
            if value.utcoffset() is None:
                raise InvalidRequest(f"{option} has no time zone: use, for example, datetime.now(timezone.utc)")
            fields[name] = value.isoformat(timespec="milliseconds")
        else:
            fields[name] = value
    return fields


def _debounce_fields(debounce: object) -> Json:
    """A function for the key is left out. The server checks the ranges."""
    known = Debounce.__annotations__.keys()
    if not isinstance(debounce, Mapping) or not {"key", "delay"} <= debounce.keys() <= known:
        raise InvalidRequest(f'debounce is {debounce!r}: write taskd.Debounce(key="…", delay=5), and maybe max_delay')
    fields: Json = {} if callable(debounce["key"]) else {"key": debounce["key"]}
    fields["delayMs"] = milliseconds(debounce["delay"])
    most = debounce.get("max_delay")
    return fields if most is None else fields | {"maxDelayMs": milliseconds(most)}


def function_in(option: str, value: Any) -> Callable[..., Any] | None:
    """Returns the function that computes this setting of a task, if it has one."""
    given = value.get("key") if option == "debounce" and isinstance(value, Mapping) else value
    return given if callable(given) else None


def with_names(options: Mapping[str, Any], app: str | None) -> Mapping[str, Any]:
    """Replaces the tasks in `summary` and `after`. With `app`, it checks that the summary is of that app."""
    if isinstance(summary := options.get("summary"), Submittable):
        summary._check_app(app or summary._app, "the run with this summary")
        options = {**options, "summary": summary.name}
    if isinstance(after := options.get("after"), Submittable):
        raise InvalidRequest(f"after is the task {after.name!r}: give a list")
    if isinstance(after, list | tuple):
        options = {**options, "after": [_upstream(each, app) for each in after]}
    return options


def _upstream(job: object, app: str | None) -> object:
    if not isinstance(job, Submittable):
        return job
    return job.name if job._app == app else {"app": job._app, "job": job.name}


def run_fields_of(options: Mapping[str, Any], app: str | None = None) -> Json:
    """Like `fields_of`, for a submission. It leaves out what can't be null there, or need not be."""
    fields = fields_of(options, app)
    if FROM_TASK not in options and (off := [each for each in START_OPTIONS if options.get(each, "") is None]):
        fields["switchedOff"] = list(map(_field_name, off))
    if function_in("debounce", options.get("debounce")):
        raise InvalidRequest("the key of debounce is a function: give a string, or declare it with @worker.task")
    for name in ("idempotencyKey", "overlap", "debounce", "delayMs", "argumentsTypes"):
        if fields.get(name, "") is None:
            del fields[name]
    return fields


def encode(body: Json) -> bytes:
    # For a lone surrogate, Python's escape is also the one of JSON.
    data = json_text(body).encode(errors="backslashreplace")
    if len(data) > BODY_BYTES_MAX:
        raise InvalidRequest(f"the request has {len(data)} bytes, above 64 MiB: store the value, and pass its address")
    return data
