"""Tells which options of a run or a job come from its task. Those follow the task's current declaration on the server.

The option `from_task` maps their names to the task's values. It has the values so that a caller can still replace an
option in the dict, as in `{**submission(task), "priority": 9}`. The options are those of src/model/setting-origins.ts.
"""

from collections.abc import Callable, Mapping
from typing import Any

FROM_TASK = "from_task"

START_OPTIONS = ("delay", "overlap", "debounce")
"""None switches these off, also in a call by name."""

_MERGED = {"labels": "ownLabels", "uses": "ownUses"}
_INHERITABLE = {"attempts_max", "delays", "timeout", "priority", "key", "concurrency", "rate", "share", "ordered"}
_INHERITABLE |= {*_MERGED, "strategy", "tags", "worker", "worker_zone", "parts", "broadcast", "summary", "overlap"}
_INHERITABLE |= {"start_within", "finish_within", "allow_failures"}
_SWITCHABLE = {*_INHERITABLE, *START_OPTIONS}


def inherited(of_task: Mapping[str, Any], of_caller: Mapping[str, Any]) -> dict[str, Any]:
    """Returns the value of `from_task`. In `of_task`, None is the result of a function."""
    values = {}
    for name, value in of_task.items():
        if name in _INHERITABLE and name not in of_caller:
            values[name] = value
        elif _is_added(name, of_caller.get(name)) and isinstance(value, Mapping | None):
            values[name] = {key: each for key, each in (value or {}).items() if key not in of_caller[name]}
    return values


def with_switched_off(options: dict[str, Any]) -> dict[str, Any]:
    """For a processor, whose options all count as the caller's. The server must not fill in those that are None."""
    is_off = any(each is None and name in _SWITCHABLE for name, each in options.items())
    return {FROM_TASK: {}, **options} if is_off else options


def origin_fields(options: Mapping[str, Any], field_name: Callable[[str], str]) -> dict[str, list[str]]:
    """Returns the fields of a request that stand for `from_task`."""
    of_task = options[FROM_TASK]
    kept = [name for name, each in of_task.items() if options.get(name) == each or _is_added(name, options.get(name))]
    off = [name for name, each in options.items() if each is None and name in _SWITCHABLE and name not in kept]
    fields = {"switchedOff": list(map(field_name, off))}
    for name, field in _MERGED.items():
        if name in kept and _is_added(name, options.get(name)):
            given = of_task[name] or {}
            fields[field] = [key for key, each in options[name].items() if key not in given or given[key] != each]
    return {"fromTask": list(map(field_name, kept)), **{field: names for field, names in fields.items() if names}}


def _is_added(name: str, value: object) -> bool:
    """A caller's labels and budgets are added to those of the task."""
    return name in _MERGED and isinstance(value, Mapping)
