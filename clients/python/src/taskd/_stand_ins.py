"""Stands for the objects in the copy of an error. Each gives the original's answer, or raises `InvalidRequest`."""

import contextlib
import json
from collections.abc import Callable, Collection, Iterator, Mapping
from types import FunctionType, SimpleNamespace
from typing import Any, NoReturn

from ._errors import InvalidRequest
from ._payloads import Lost, imported, not_arrived

REMEDY = "catch the error inside the step, and return what the flow needs"

_ABSENT = object()


def _of_class(name: str, default: Callable[..., Any] | None = None) -> Callable[..., Any]:
    """Makes an operator that calls the one of the original's class. `default` is for a class without one."""

    def operator(self: StandIn, *given: Any) -> Any:
        found = self._in_class(name)
        if isinstance(found, FunctionType):
            return found(self, *given)
        return default(self) if default and found is _ABSENT and self._kind else self._refuse()

    return operator


class StandIn(Lost):
    """Has the stored attributes of an object, which may be none. `isinstance` takes it for the original.

    The methods and properties that the original's class has in Python work on these attributes, and raise when they
    need another one. No instance of that class is made, so its `__init__` and `__del__` never execute.
    """

    __slots__ = ("_kept", "_kind", "_path", "_place", "_shadowed")
    _kept: dict[str, Any]
    _kind: type | None
    _path: str
    _place: str
    _shadowed: Collection[str]

    def __init__(
        self, place: str, path: str, what: str, kept: Mapping[str, Any] | None = None, shadowed: Collection[str] = ()
    ) -> None:
        """`path` is that of the class. `shadowed` are the lost attributes for which the class has defaults."""
        own = {
            "_kept": dict(kept or {}),
            "_kind": imported(path),
            "_path": path,
            "_place": place,
            "_shadowed": shadowed,
        }
        for name, each in (own | {"_why": not_arrived(place, what, REMEDY)}).items():
            object.__setattr__(self, name, each)

    @property  # type: ignore[misc]
    def __class__(self) -> type:
        return self._kind or type(self)

    def _in_class(self, name: str) -> Any:
        classes = self._kind.__mro__[:-1] if self._kind else ()
        return next((vars(each)[name] for each in classes if name in vars(each)), _ABSENT)

    def __getattr__(self, name: str) -> Any:
        if name.startswith("__") or name in (*StandIn.__slots__, "_why"):  # Libraries probe for such names.
            raise AttributeError(name)
        if name in self._kept:
            return self._kept[name]
        found = _ABSENT if name in self._shadowed else self._in_class(name)
        if isinstance(found, FunctionType | property | classmethod | staticmethod):
            return found.__get__(self, self._kind)
        if found is _ABSENT or hasattr(type(found), "__get__"):
            raise InvalidRequest(not_arrived(f"the attribute {name!r} of {self._place}", "not stored", REMEDY))
        return found

    def __setattr__(self, name: str, value: Any) -> None:
        self._kept[name] = value

    def __reduce__(self) -> tuple[Any, ...]:
        return StandIn, (self._place, self._path, "not stored", self._kept, self._shadowed)

    def __repr__(self) -> str:
        with contextlib.suppress(Exception):
            return str(_of_class("__repr__")(self))
        return f"<lost: {self._why}>"

    __bool__ = _of_class("__bool__", lambda it: it._in_class("__len__") is _ABSENT or len(it) > 0)
    __str__ = _of_class("__str__", _of_class("__repr__"))
    __len__, __iter__, __getitem__, __contains__ = map(
        _of_class, ("__len__", "__iter__", "__getitem__", "__contains__")
    )

    def __format__(self, form: str) -> str:  # type: ignore[override]
        return str(_of_class("__format__", lambda it: format(str(it), form))(self, form))


def stored_form(stand_in: StandIn) -> tuple[str, dict[str, Any], list[str]]:
    """Returns what `StandIn` was made from: the path of the class, the attributes, and the shadowed names."""
    return stand_in._path, stand_in._kept, list(stand_in._shadowed)


class Headers(Mapping[str, Any]):
    """The headers of an HTTP client, in which the case of a name doesn't matter. Most values are lost."""

    def __init__(self, values: dict[str, Any], lost: StandIn) -> None:
        """`lost` stands for the rest of the original."""
        self._values, self._lost = values, lost
        self._by_lower = {name.lower(): each for name, each in values.items()}

    @property  # type: ignore[misc]
    def __class__(self) -> type:
        return self._lost._kind or Headers

    def __getitem__(self, name: str) -> Any:
        return self.get(name) if is_message(self) else self._by_lower[name.lower()]

    def get(self, name: str, default: Any = None) -> Any:
        return self._by_lower.get(name.lower(), default)

    def __contains__(self, name: object) -> bool:
        return isinstance(name, str) and name.lower() in self._by_lower

    def __iter__(self) -> Iterator[str]:
        return iter(self._values)

    def __len__(self) -> int:
        return len(self._values)

    def __repr__(self) -> str:
        return repr(self._values)

    def __getattr__(self, name: str) -> NoReturn:
        if name.startswith("_"):
            raise AttributeError(name)
        self._lost._refuse()


def is_message(value: object) -> bool:
    """True for the headers of urllib, which are no `Mapping`, and give None for a missing name."""
    return isinstance(value, imported("email.message:Message") or ())


class Namespace(SimpleNamespace):
    """An object in an error that release 0.6.0 or an earlier one has stored without its class."""

    def json(self) -> Any:
        return json.loads(str(self.text))
