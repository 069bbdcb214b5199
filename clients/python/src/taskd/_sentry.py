"""Reports failed runs to Sentry if the program has set it up. Never imports Sentry first."""

import contextlib
import sys
from collections.abc import Iterator
from contextlib import AbstractContextManager
from typing import Any

from ._model import Json

_NOTHING = contextlib.nullcontext()


def is_set_up() -> bool:
    get_client = getattr(sys.modules.get("sentry_sdk"), "get_client", None)
    return get_client is not None and bool(get_client().is_active())


def scope_for(run: Json) -> AbstractContextManager[object]:
    """The tags, user and breadcrumbs that code sets inside this reach no other run."""
    return _scope(sys.modules["sentry_sdk"], run) if is_set_up() else _NOTHING


def report(run: Json, error: BaseException) -> None:
    if is_set_up():
        sys.modules["sentry_sdk"].capture_exception(error, tags=_tags(run))


def flush() -> None:
    """Sends the queued events. A forked child has dropped the `atexit` handler that would do that."""
    if is_set_up():
        sys.modules["sentry_sdk"].flush()


@contextlib.contextmanager
def _scope(sentry: Any, run: Json) -> Iterator[None]:
    with sentry.isolation_scope() as scope:
        scope.clear_breadcrumbs()
        scope.set_tags(_tags(run))
        sentry.get_current_scope().set_transaction_name(run["processor"], "task")
        yield


def _tags(run: Json) -> Json:
    """Leaves out arguments and labels, because an erasure can't reach them in Sentry."""
    return {f"taskd.{name}": run.get(name) for name in ("app", "processor", "attempt")} | {"taskd.run": run["id"]}
