"""Evaluates annotations, including those that are text or use names that only a type checker imports."""

import ast
import contextlib
import functools
import inspect
import logging
import sys
from annotationlib import Format, get_annotations
from collections.abc import Callable, Mapping
from types import SimpleNamespace
from typing import Any, get_type_hints


def signature_of(function: Callable[..., Any]) -> inspect.Signature:
    return inspect.signature(function, annotation_format=Format.FORWARDREF)


def locals_around(function: Callable[..., Any]) -> dict[str, Any]:
    """Returns the variables of the function that defines `function`, if that is still executing."""
    code, frame = getattr(_innermost(function), "__code__", None), inspect.currentframe()
    while frame and code and code.co_flags & inspect.CO_NESTED:
        if any(each is code for each in frame.f_code.co_consts):
            return dict(frame.f_locals)
        frame = frame.f_back
    return {}


def result_type(function: Callable[..., Any], names: Mapping[str, Any] | None = None) -> Any:
    try:
        written = function if isinstance(function, type) else signature_of(function).return_annotation
    except TypeError, ValueError:  # Some built-in functions have no signature.
        return Any
    return evaluated(written, function, locals_around(function) if names is None else names)


def field_types(owner: type, names: Mapping[str, Any]) -> dict[str, Any]:
    types = {}
    for base in reversed(owner.__mro__):
        nested = {name: each for name, each in vars(base).items() if isinstance(each, type)}
        known = {**names, base.__name__: base, **nested}
        written = get_annotations(base, format=Format.FORWARDREF)
        types.update({name: evaluated(each, base, known) for name, each in written.items()})
    return types


def evaluated(written: Any, owner: Any, names: Mapping[str, Any]) -> Any:
    """Evaluates one annotation of a function or class. One that can't be evaluated is `Any`, with a warning."""
    if written is inspect.Parameter.empty:
        return Any
    owner = _innermost(owner)
    module = sys.modules.get(getattr(owner, "__module__", ""))
    scope = getattr(owner, "__globals__", None) or getattr(module, "__dict__", {})
    known = {**names, **{each.__name__: each for each in getattr(owner, "__type_params__", ())}}
    while True:
        try:
            return get_type_hints(SimpleNamespace(__annotations__={"it": written}), scope, known, True)["it"]
        except Exception as error:
            missing = error.name if isinstance(error, NameError) else None
            if missing and missing not in known and (found := _import(missing, module)) is not None:
                known[missing] = found
                continue
            _warn_once(repr(written), getattr(owner, "__qualname__", "a function"), str(error))
            return Any


@functools.cache
def _warn_once(annotation: str, owner: str, why: str) -> None:
    text = "values for the annotation %s of %s stay plain JSON (%s): define or import its types in that module"
    logging.getLogger("taskd").warning(text, annotation, owner, why)


def _innermost(function: Any) -> Any:
    function = inspect.unwrap(function)
    return _innermost(function.func) if isinstance(function, functools.partial) else function


@functools.cache
def _import(name: str, module: Any) -> Any:
    """Executes the module's import of this one name, such as an import under `if TYPE_CHECKING`."""
    with contextlib.suppress(Exception):
        for node in ast.walk(ast.parse(inspect.getsource(module))):
            if isinstance(node, ast.Import | ast.ImportFrom):
                node.names = [each for each in node.names if (each.asname or each.name.partition(".")[0]) == name]
                if node.names:
                    scope = {"__package__": module.__package__}
                    exec(ast.unparse(node), scope)
                    return scope[name]
    return None
