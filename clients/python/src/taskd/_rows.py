"""The rows of SQLAlchemy's ORM that are records: those of SQLModel and of `MappedAsDataclass`."""

import functools
import sys
from typing import Any


def _inspected(subject: Any) -> Any:
    """A program that has not imported the ORM has no rows."""
    return sys.modules["sqlalchemy"].inspect(subject, raiseerr=False) if "sqlalchemy.orm" in sys.modules else None


@functools.lru_cache(maxsize=1024)
def mapper_of(kind: type) -> Any:
    return _inspected(kind)


def is_mapped(annotation: Any) -> bool:
    """True for `Mapped`, which wraps the type of a column."""
    return "sqlalchemy.orm" in sys.modules and annotation is sys.modules["sqlalchemy.orm"].Mapped


def relationships_of(kind: type) -> list[str]:
    return [] if (mapper := mapper_of(kind)) is None else list(mapper.relationships.keys())


def is_stored(row: Any) -> bool:
    return bool((state := _inspected(row)).has_identity and not state.was_deleted)


def has_changed(row: Any, relationship: str) -> bool:
    return bool(_inspected(row).attrs[relationship].history.has_changes())


def blank(kind: type) -> Any:
    """Makes an instance of any class without calling its `__init__`."""
    return object.__new__(kind) if (mapper := mapper_of(kind)) is None else mapper.class_manager.new_instance()


def detach(row: Any) -> None:
    """Reading a relationship of the row then raises, and `merge` leaves the related rows alone."""
    if (mapper := mapper_of(row.__class__)) is None or not _inspected(row).transient:
        return
    orm = sys.modules["sqlalchemy.orm"]
    orm.make_transient_to_detached(row)
    for each in mapper.column_attrs:  # The sender may have changed any column, so `add` must write all.
        if each.key in vars(row) and not any(getattr(column, "primary_key", True) for column in each.columns):
            orm.attributes.flag_modified(row, each.key)
