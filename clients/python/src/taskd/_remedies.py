"""Says what to send instead of a value that can't be carried."""

from typing import Any

_MISSING = "send None for a missing value"
_MICROSECONDS = 'call floor("us") to drop its nanoseconds, or send its isoformat()'
_RESPONSE = "send the parts that you need, such as its status_code and its json() or text"
_LIST = "make a list of it"

_BY_CLASS = {
    "builtins.BaseException": "raise it, or send its str()",
    "builtins.sentinel": "leave it out, or send None",
    "builtins.memoryview": "send its tobytes() or tolist()",
    **{f"builtins.{name}": _LIST for name in ("range", "dict_keys", "dict_values", "dict_items")},
    "re.Pattern": "send its pattern and its flags",
    "http.Morsel": "send its value",
    "pandas.NaTType": _MISSING,
    "pandas.NAType": _MISSING,
    "pandas.Timestamp": _MICROSECONDS,
    "pandas.Timedelta": _MICROSECONDS,
    "pandas.DataFrame": 'send its to_dict("records")',
    "numpy.generic": "send its item()",
    "requests.Response": _RESPONSE,
    "httpx.Response": _RESPONSE,
    "httpx.URL": "send its str()",
}
"""By the package and the name of a class, so that nothing is imported."""


def remedy_for(value: Any) -> str | None:
    names = (f"{str(each.__module__).partition('.')[0]}.{each.__name__}" for each in type(value).__mro__)
    listed = next(filter(None, map(_BY_CLASS.get, names)), None)
    return listed or ("send its tolist()" if hasattr(type(value), "tolist") else None)
