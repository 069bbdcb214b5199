"""The arguments and values of Django's tasks, and how one is called."""

from __future__ import annotations

import functools
from collections.abc import Callable, Mapping, Sequence
from inspect import Parameter
from typing import Any

from .._annotations import evaluated, result_type, signature_of
from .._context import AsyncContext, Context
from .._errors import InvalidRequest, mark_final, mark_refusal
from .._json_schema import Schemas
from .._model import Json
from .._packing import pack
from .._payloads import Payload
from .._sending import carried
from .._values import converted
from ._frameworks import framework_of

# Each framework has its own classes.
Task = Any
TaskResult = Any


class UnsupportedType(InvalidRequest, TypeError):
    """Django documents a `TypeError` for an argument that can't be stored."""


def arguments_of(task: Task, args: Sequence[Any], kwargs: Mapping[str, Any], *, completes: bool = True) -> Payload:
    """Returns the arguments of the run. Raises if the function can't get them as they are."""
    _check_names(task, args, kwargs)

    def carry(value: Any, name: str, parameter: Parameter | None) -> Payload:
        try:
            payload = pack(value, field := f"the argument {name}")
        except InvalidRequest as refusal:
            raise UnsupportedType(f"Unsupported type in the arguments of {task.module_path}: {refusal}") from None
        convert = functools.partial(_converted, task, parameter=parameter)
        return carried(value, field, convert, payload=payload, completes=completes)[0]

    args, kwargs = _for_each(task, args, kwargs, carry)
    return pack({"args": args, "kwargs": kwargs, "queue_name": task.queue_name, "priority": task.priority}).copy()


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

    def convert() -> tuple[list[Any], Json]:
        _check_names(task, result.args, result.kwargs)
        parts = arguments.members("arguments") if arguments.json else {}
        args, kwargs = (parts[name].members(name) if name in parts else {} for name in ("args", "kwargs"))
        return _for_each(task, list(args.values()), kwargs, lambda each, _, it: _converted(task, each, it))

    try:
        args, kwargs = ctx._journal.acceptance.arguments(convert)
    except (TypeError, InvalidRequest) as error:
        mark_refusal(error)
        raise
    if task.takes_context:
        args = [framework_of(task).context_class(task_result=result, taskd=ctx), *args]
    return task.func(*args, **kwargs)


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
    parameters, schemas = _parameters(task), Schemas()
    if hasattr(task.func, "__wrapped__") or any(each.kind is each.POSITIONAL_ONLY for each in parameters):
        return None
    kwargs = schemas.of_keywords(parameters, lambda each: evaluated(each.annotation, task.func, {}))
    return schemas.whole({"type": "object", "properties": {"kwargs": kwargs}})


def _check_names(task: Task, args: Sequence[Any], kwargs: Mapping[str, Any]) -> None:
    """Raises `TypeError` if an argument is missing or unknown."""
    if not hasattr(task.func, "__wrapped__"):  # A decorator may add arguments of its own.
        try:
            signature_of(task.func).bind(*([None] if task.takes_context else []), *args, **kwargs)
        except TypeError as error:
            raise TypeError(f"{task.module_path}: {error}") from None


def _parameters(task: Task) -> list[Parameter]:
    return list(signature_of(task.func).parameters.values())[1 if task.takes_context else 0 :]


def _for_each(
    task: Task, args: Sequence[Any], kwargs: Mapping[str, Any], change: Callable[[Any, str, Parameter | None], Any]
) -> tuple[list[Any], Json]:
    """Replaces each argument with `change(value, name, parameter)`."""
    parameters = _parameters(task)
    by_position = [each for each in parameters if each.kind <= Parameter.POSITIONAL_OR_KEYWORD]
    by_name, by_kind = {each.name: each for each in parameters}, {each.kind: each for each in parameters}
    more, others = by_kind.get(Parameter.VAR_POSITIONAL), by_kind.get(Parameter.VAR_KEYWORD)
    changed = [change(each, it.name, it) for each, it in zip(args, by_position, strict=False)]
    changed += [change(each, f"*args[{i}]", more) for i, each in enumerate(args[len(by_position) :])]
    return changed, {name: change(each, name, by_name.get(name, others)) for name, each in kwargs.items()}


def _converted(task: Task, payload: Payload, parameter: Parameter | None) -> Any:
    if parameter is None or payload.json is parameter.default is None:
        return payload.value("an argument")
    return converted(payload, evaluated(parameter.annotation, task.func, {}), f"the argument {parameter.name}")
