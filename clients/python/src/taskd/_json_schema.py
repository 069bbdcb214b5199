"""Describes the arguments and signals of a task as JSON Schema. What can't be described is any value.

The server reads which fields a schema keeps: see src/model/dropped-field.ts.

The schema is a part of the task's declaration, and a different declaration counts as a new release. So it must be the
same in each process: it has no defaults and no examples, which may be times or random, and no order that a set decides.
"""

import functools
import json
import warnings
from collections.abc import Callable, Mapping, Sequence
from inspect import Parameter
from typing import Any, Union, get_args, get_origin

from ._model import Json

_SIMPLE = {str: "string", int: "integer", float: "number", bool: "boolean"}
_VARYING = ("default", "examples")
_BY_NAME = ("properties", "patternProperties", "$defs")


class Schemas:
    """Makes the schemas of several annotations, which share their definitions."""

    def __init__(self) -> None:
        self._definitions: Json = {}

    def of(self, annotation: Any) -> Json:
        if get_origin(annotation) is Union:  # A sentinel stands for a value that is left out.
            members = [each for each in get_args(annotation) if type(each) is not sentinel]
            annotation = Union[*members] if members else Any
        if annotation is Any:
            return {}
        if type(annotation) is type and annotation in _SIMPLE:  # The import of pydantic is slow.
            return {"type": _SIMPLE[annotation]}
        import pydantic

        try:
            with warnings.catch_warnings():
                warnings.simplefilter("ignore")
                adapter = pydantic.TypeAdapter(annotation)
                schema: Json = _stable(adapter.json_schema(by_alias=False, schema_generator=_generator()))
            json.dumps(schema, allow_nan=False)
        except Exception:
            return {}
        definitions = schema.pop("$defs", {})
        # Two classes may have the same name.
        if any(self._definitions.get(name, each) != each for name, each in definitions.items()):
            return {}
        self._definitions |= definitions
        return schema

    def of_keywords(self, parameters: Sequence[Parameter], type_of: Callable[[Parameter], Any]) -> Json:
        """Returns the schema of an object with a field for each parameter."""
        named = [each for each in parameters if each.kind not in (each.VAR_POSITIONAL, each.VAR_KEYWORD)]
        others = [self.of(type_of(each)) for each in parameters if each.kind is each.VAR_KEYWORD]
        return {
            "type": "object",
            "properties": {each.name: self.of(type_of(each)) for each in named},
            "required": [each.name for each in named if each.default is each.empty],
            "additionalProperties": others[0] if others else False,
        }

    def whole(self, schema: Json) -> Json:
        return {**schema, "$defs": self._definitions} if self._definitions else schema


def has_fields(schema: Json) -> bool:
    """True if the schema may describe a class, or a union of classes."""
    return any(keyword in schema for keyword in ("properties", "$ref", "anyOf", "oneOf"))


def signal_schemas(annotations: Mapping[str, Any]) -> Json:
    """Returns the schemas of the signals whose values may have fields."""
    found: Json = {}
    for name, annotation in annotations.items():
        if annotation not in (None, type(None), *_SIMPLE):
            schemas = Schemas()
            found[name] = schemas.whole(schemas.of(annotation))
    return found


@functools.cache
def _generator() -> Any:
    """Returns a generator that lists the aliases of each field, because a value may have them instead of its name."""
    from pydantic.json_schema import GenerateJsonSchema

    def with_aliases(described: Json, field: Any) -> Json:
        names = {*_first_keys(field.get("validation_alias")), *_first_keys(field.get("serialization_alias"))}
        return {**described, "x-aliases": sorted(names)} if names else described

    class Generator(GenerateJsonSchema):
        def model_field_schema(self, schema: Any) -> Json:
            return with_aliases(super().model_field_schema(schema), schema)

        def dataclass_field_schema(self, schema: Any) -> Json:
            return with_aliases(super().dataclass_field_schema(schema), schema)

        def typed_dict_field_schema(self, schema: Any) -> Json:
            return with_aliases(super().typed_dict_field_schema(schema), schema)

    return Generator


def _first_keys(alias: Any) -> list[str]:
    """An alias is a name, a path, or a list of paths."""
    if not isinstance(alias, list):
        return [alias] if alias else []
    return [path[0] for path in alias] if isinstance(alias[0], list) else alias[:1]


def _stable(schema: Any) -> Any:
    if isinstance(schema, list):
        return [_stable(each) for each in schema]
    if not isinstance(schema, Mapping):
        return schema
    stable: Json = {}
    for keyword, value in sorted(schema.items()):
        if keyword in _BY_NAME:
            stable[keyword] = {name: _stable(each) for name, each in sorted(value.items())}
        elif keyword in ("enum", "required", "anyOf", "oneOf"):
            stable[keyword] = sorted(value if keyword == "enum" else _stable(value), key=json.dumps)
        elif keyword not in _VARYING:
            stable[keyword] = _stable(value)
    return stable
