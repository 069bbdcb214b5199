"""Finds the class of a stored error among those that this process has. It never imports a module."""

import contextlib
import gc
from collections import OrderedDict
from collections.abc import Iterable
from weakref import WeakSet

from ._payloads import imported, path_of

Kind = type[BaseException]

_KEPT_MAX = 1_000
_kept: OrderedDict[tuple[str, str], Kind] = OrderedDict()
"""The classes of the latest errors. Without this reference, the collector would free one that a step has made."""
_OF_BOTOCORE = "botocore.errorfactory:"
_loaded_clients: WeakSet[type] = WeakSet()
"""The classes of those clients of botocore that have made their classes of errors. Each client has a class."""


def lineage_of(kind: Kind) -> list[str]:
    """Returns the paths of the class and its bases, the nearest first. A copy's class has those of the original."""
    if "_taskd_classes" in vars(kind):
        return list(vars(kind)["_taskd_classes"])
    return [path_of(each) for each in kind.__mro__ if issubclass(each, BaseException) and each is not BaseException]


def class_path(error: BaseException) -> str:
    return [*lineage_of(type(error)), path_of(BaseException)][0].replace(":", ".")


def keep(kind: Kind) -> None:
    if imported(path := path_of(kind)) is not kind and "_taskd_classes" not in vars(kind):
        _kept[path, kind.__name__] = kind
        if len(_kept) > _KEPT_MAX:
            _kept.popitem(last=False)


def loaded_classes() -> set[Kind]:
    return _family_of(BaseException)


def _family_of[T](base: type[T]) -> set[type[T]]:
    found = [base]
    for kind in found:
        found += (each for each in type.__subclasses__(kind) if each.__base__ is kind)
    return set(found)


def _load_errors_of_botocore() -> None:
    """`except s3.exceptions.NoSuchKey` would make that class only after the copy has been raised without it.

    Only the collector knows the clients. That search is slow, so it is done only while there is a new one.
    """
    base = imported("botocore.client:BaseClient")
    family = _family_of(base) - {base} if base else ()
    if new := {each for each in family if each not in _loaded_clients and not type.__subclasses__(each)}:
        for client in gc.get_referrers(*new):
            if id(type(client)) in map(id, new):
                with contextlib.suppress(Exception):  # Another thread is still making it.
                    _ = client.exceptions
                    _loaded_clients.add(type(client))


def _named(path: str, name: str | None) -> list[Kind]:
    kind = imported(path)
    if kind is not None and issubclass(kind, BaseException) and path_of(kind) == path:
        return [kind]
    found = (each for each in loaded_classes() if name in (None, each.__name__) and path_of(each) == path)
    return [each for each in found if "_taskd_classes" not in vars(each)]


class ErrorClasses:
    """The classes that one execution can give to the copies of errors."""

    def __init__(self, forgotten: Iterable[Kind] = ()) -> None:
        self._forgotten = frozenset(forgotten)
        self._given: dict[tuple[str, str], Kind] = {}

    def named(self, path: str, name: str | None = None) -> list[Kind]:
        """A class that is defined in a function exists once for each call, and a copy must match each `except`.

        `name` tells apart the classes that a factory has renamed.
        """
        if path.startswith(_OF_BOTOCORE):  # Any worker with a client has these, so none is forgotten.
            _load_errors_of_botocore()
            return _named(path, name)
        return [each for each in _named(path, name) if each not in self._forgotten]

    def note_copy(self, path: str, name: str, kind: Kind) -> None:
        """A copy has got the class `kind`, for an original with this path and name."""
        self._given.pop((path, name), None)
        self._given[path, name] = kind

    @property
    def lacked(self) -> str | None:
        """The name of the latest class that a copy lacks. The code may also have defined it after getting the copy."""
        for (path, name), kind in reversed([*self._given.items()]):
            if not (wanted := _named(path, name)) or not all(issubclass(kind, each) for each in wanted):
                return path.replace(":", ".")
        return None
