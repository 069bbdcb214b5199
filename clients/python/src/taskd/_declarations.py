"""What a worker's login says about its tasks. The server stores that, and applies it to all their runs."""

import json
from collections.abc import Mapping
from typing import Any

from ._errors import InvalidRequest
from ._model import Json, fields_of, function_in
from ._packing import to_json

# The server's limits.
_SCHEMA_BYTES_MAX = 32 * 1024
_ALL_SCHEMAS_BYTES_MAX = 512 * 1024


def declaration_of(app: str, name: str, settings: Mapping[str, Any], schema: Json | None) -> Json:
    """`settings` are options of a submit, and some may be functions. The server checks their ranges."""
    given = {option: each for option, each in settings.items() if each is not None}
    if "idempotency_key" not in given:  # It is for the keys that submits give.
        given.pop("idempotency_for", None)
    # These are invalid alone, but each submit may give what they need. Its run then carries them.
    if not (given.get("parts") or given.get("broadcast")):
        given.pop("summary", None)
    if "summary" not in given:
        given.pop("allow_failures", None)
    if given.get("strategy") == "consistent-hash" and "key" not in given:
        del given["strategy"]
    constants = {option: each for option, each in given.items() if not callable(each)}
    try:
        fields: Json = to_json(fields_of(constants, app))
    except (InvalidRequest, TypeError) as error:
        raise InvalidRequest(f"task {name!r}: {error}") from None
    computed = sorted(fields_of({option: None for option, each in given.items() if function_in(option, each)}))
    return fields | ({"computed": computed} if computed else {}) | ({"schema": schema} if schema else {})


def with_fitting_schemas(declarations: Mapping[str, Json]) -> Json:
    """Leaves out the schemas that would make the login too large. The order of imports must not decide which."""
    left, fitting = _ALL_SCHEMAS_BYTES_MAX, {}
    for name, declaration in sorted(declarations.items()):
        room, fitting[name] = min(left, _SCHEMA_BYTES_MAX), dict(declaration)
        for field in ("schema", "signalSchemas"):
            size = len(json.dumps(declaration[field], separators=(",", ":"))) if field in declaration else 0
            if size > room:
                del fitting[name][field]
            else:
                room, left = room - size, left - size
    return fitting
