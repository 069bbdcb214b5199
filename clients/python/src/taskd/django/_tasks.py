"""The arguments and values of Django's tasks, and how one is called."""

import functools
from collections.abc import Callable, Mapping, Sequence
from inspect import Parameter
from typing import Any, NamedTuple

from .._annotations import evaluated, result_type, signature_of
from .._context import AsyncContext, Context
from .._errors import InvalidRequest, mark_final, mark_refusal
from .._json_schema import Schemas
from .._model import Json
from .._packing import pack
from .._payloads import Payload
from .._sending import carried
from .._values import Converter, converted
from ._frameworks import framework_of

# Each framework has its own classes.
Task = Any
TaskResult = Any


class UnsupportedType(InvalidRequest, TypeError):
    """Django documents a `TypeError` for an argument that can't be stored."""


class _Slot(NamedTuple):
    """Where an argument goes."""

    field: str
    parameter: Parameter | None
    is_plain: bool
    """Plain JSON needs no conversion for it."""


def arguments_of(task: Task, args: Sequence[Any], kwargs: Mapping[str, Any], *, completes: bool = True) -> Payload:
    """Returns the arguments of the run. Raises if the function can't get them as they are."""

    def carry(value: Any, slot: _Slot) -> Any:
        try:
            payload = pack(value, slot.field)
        except InvalidRequest as refusal:
            raise UnsupportedType(f"Unsupported type in the arguments of {task.module_path}: {refusal}") from None
        if payload.types is not None or not slot.is_plain:
            convert = functools.partial(_converted, task, slot=slot)
            payload = carried(value, slot.field, convert, payload=payload, completes=completes)[0]
        return payload.copy().json if payload.types is None and slot.is_plain else payload.copy()

    args, kwargs = _for_each(task, args, kwargs, carry)
    return pack({"args": args, "kwargs": kwargs, "queue_name": task.queue_name, "priority": task.priority})


def checked_form(given: Any) -> Json:
    """Returns the arguments of a run, which any client may have submitted."""
    given = {} if given is None else given
    forms = {"args": list, "kwargs": dict, "queue_name": str | None, "priority": int | float | None}
    if not isinstance(given, dict) or not all(isinstance(given[name], forms.get(name, ())) for name in given):
        form = '{"args": […], "kwargs": {…}}'
        raise mark_refusal(InvalidRequest(f"the arguments of a Django task must have the form {form}"))
    return given


def as_enqueued(task: Task, alias: str, given: Json) -> Task:
    """Restores the choices of `using`, except a queue that has since been removed from the settings."""
    queue, queues = given.get("queue_name"), framework_of(task).task_backends[alias].queues
    queue, priority = queue if queue in queues or not queues else None, given.get("priority")
    if task.backend == alias and priority in (None, task.priority) and queue in (None, task.queue_name):
        return task
    return task.using(backend=alias, priority=priority, queue_name=queue)


def call(ctx: Context | AsyncContext, result: TaskResult, arguments: Payload) -> Any:
    """Calls the task's function with arguments of their annotated types, and with the context if it takes one."""
    task = result.task

    def convert(given: Payload) -> tuple[list[Any], Json]:
        parts = given.members("arguments") if given.json else {}
        args, kwargs = (parts[name].members(name) if name in parts else {} for name in ("args", "kwargs"))
        return _for_each(task, list(args.values()), kwargs, functools.partial(_converted, task))

    def counterpart(given: Payload, converted: tuple[list[Any], Json]) -> Json:
        return (given.json or {}) | {"args": converted[0], "kwargs": converted[1]}

    try:
        args, kwargs = ctx._journal.acceptance.arguments(arguments, convert, counterpart)
    except (TypeError, InvalidRequest) as error:
        mark_refusal(error)
        raise
    if task.takes_context:
        args = [framework_of(task).context_class(task_result=result, taskd=ctx), *args]
    return ctx._journal.acceptance.call_when_stored(lambda: task.func(*args, **kwargs))


def checked_value(value: Any) -> Any:
    """Raises the error of Django's own backends if the task's return value can't be stored. A retry wouldn't help."""
    try:
        pack(value, "the result", "note")
    except InvalidRequest as refusal:
        raise mark_final(TypeError(f"Unsupported type in the return value: {refusal}")) from None
    return value


def return_value(task: Task, payload: Payload) -> Any:
    return converted(payload.where("lost"), result_type(task.func, {}), "the result")


def schema_of(task: Task) -> Json | None:
    """Describes the arguments in the form that passes each by its name. None if the function may not take that."""
    parameters, schemas = _parameters(task.func, task.takes_context), Schemas()
    if hasattr(task.func, "__wrapped__") or any(each.kind is each.POSITIONAL_ONLY for each in parameters):
        return None
    kwargs = schemas.of_keywords(parameters, lambda each: evaluated(each.annotation, task.func, {}))
    return schemas.whole({"type": "object", "properties": {"kwargs": kwargs}})


def _parameters(function: Callable[..., Any], takes_context: bool) -> list[Parameter]:
    return list(signature_of(function).parameters.values())[1 if takes_context else 0 :]


def _for_each(
    task: Task, args: Sequence[Any], kwargs: Mapping[str, Any], change: Callable[[Any, _Slot], Any]
) -> tuple[list[Any], Json]:
    """Replaces each argument with `change(value, slot)`. Raises `TypeError` if an argument is missing or unknown."""
    try:
        by_position, by_name = _slots(task.func, task.takes_context, len(args), tuple(kwargs))
    except TypeError as error:
        raise TypeError(f"{task.module_path}: {error}") from None
    changed = list(map(change, args, by_position, strict=False))
    return changed, {name: change(each, by_name[name]) for name, each in kwargs.items()}


@functools.lru_cache(1_024)
def _slots(
    function: Callable[..., Any], takes_context: bool, count: int, names: tuple[str, ...]
) -> tuple[list[_Slot], dict[str, _Slot]]:
    """For a call with `count` positional arguments, and keyword arguments with these names."""
    if not hasattr(function, "__wrapped__"):  # A decorator may add arguments of its own.
        signature_of(function).bind(*[None] * (takes_context + count), **dict.fromkeys(names))

    def slot(name: str, parameter: Parameter | None) -> _Slot:
        written = Parameter.empty if parameter is None else parameter.annotation
        annotation = evaluated(written, function, {})
        # `Any` also stands for a name that its module has not defined yet.
        is_plain = written in (Parameter.empty, Any, "Any") if annotation is Any else Converter({}).is_plain(annotation)
        return _Slot(f"the argument {name}", parameter, is_plain)

    parameters = _parameters(function, takes_context)
    by_name, by_kind = {each.name: each for each in parameters}, {each.kind: each for each in parameters}
    more, others = by_kind.get(Parameter.VAR_POSITIONAL), by_kind.get(Parameter.VAR_KEYWORD)
    slots = [slot(each.name, each) for each in parameters if each.kind <= Parameter.POSITIONAL_OR_KEYWORD][:count]
    slots += [slot(f"*args[{i}]", more) for i in range(count - len(slots))]
    return slots, {name: slot(name, by_name.get(name, others)) for name in names}


def _converted(task: Task, payload: Payload, slot: _Slot) -> Any:
    if (parameter := slot.parameter) is None or payload.json is parameter.default is None:
        return payload.value("an argument")
    return converted(payload, evaluated(parameter.annotation, task.func, {}), f"the argument {parameter.name}")
