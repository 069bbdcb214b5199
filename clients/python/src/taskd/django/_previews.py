"""Asks the server about a task whose transaction can still roll back. An outage doesn't refuse."""

import contextlib
import functools
import math
import time
from typing import Any, NamedTuple

from .._client import Client
from .._early_ids import LABEL, early_id_of, new_early_id
from .._errors import InvalidRequest, NotFound, OutcomeUnknown, TaskdError, Unavailable
from .._http import Request, path_of
from .._model import Json, encode, milliseconds
from .._outbox.checks import check_run
from .._submissions import body_of
from ._submits import EXTRA_SECONDS

_PAUSE_SECONDS = 10
_PERIOD_MS_MAX = 3_600_000
_PERIOD_DIGITS = 12

_failed_at: dict[Client, float] = {}


def check_settings(client: Client, app: str, run: Any) -> None:
    try:
        check_run(app, run)
        # The server is asked once for each set of settings, so leave out the values that differ from task to task.
        shared = {name: each for name, each in run.items() if name not in ("arguments", "labels", "run_at", "delay")}
        keys: Any = {name: LABEL for name in ("key", "idempotency_key") if run.get(name)}
        _ask_to_check(client, encode({"run": body_of(shared | keys)}))
    except InvalidRequest as refusal:
        raise InvalidRequest(f"{refusal} (in a transaction, the run also gets the label {LABEL})") from None
    except TaskdError:
        pass
    for name in run.get("uses") or ():
        try:
            _ask_for_budget(client, app, name)
        except NotFound:
            raise InvalidRequest(f"the app has no budget {name!r}: create it first, or remove it from uses") from None
        except TaskdError:
            pass


class Ids(NamedTuple):
    result: str
    label: str
    """For the run, if the task gets one. A duplicate does if its key expires before the submit."""


def run_with_key(client: Client, app: str, run: Any) -> Json | None:
    """Returns the run that has the task's idempotency key, if the server knows one. It may be of another task."""
    earlier: Json | None = None
    if key := run.get("idempotency_key"):
        with contextlib.suppress(TaskdError):
            earlier = _ask(client, "GET", path_of("apps", app, "idempotency-keys", key))
    return earlier


def ids_of(app: str, run: Any, earlier: Json | None, waiting_id: str | None = None) -> Ids:
    """A duplicate gets the id of the `earlier` run, or else that of a task with its key that waits in the outbox."""
    if earlier and earlier["processor"] == run["processor"]:
        return Ids(early_id_of(earlier) or earlier["id"], new_early_id())
    return Ids(shared := waiting_id or _new_id(app, run), shared)


def id_prefix(app: str, run: Any) -> str:
    """The start of each new id for this task and its idempotency key."""
    return new_early_id(app, run["processor"], run["idempotency_key"])[:-_PERIOD_DIGITS]


def _new_id(app: str, run: Any) -> str:
    """Transactions that race with one idempotency key share a run, so they get the same id.

    The id changes with a period that is no longer than the key's life, so the key's next run gets another one.
    """
    if not run.get("idempotency_key"):
        return new_early_id()
    life = run.get("idempotency_for")
    period = _PERIOD_MS_MAX if life is None else min(milliseconds(life), _PERIOD_MS_MAX)
    suffix = new_early_id(period, time.time() * 1_000 // period) if period > 0 else new_early_id()
    return id_prefix(app, run) + suffix[-_PERIOD_DIGITS:]


@functools.lru_cache(maxsize=1_024)
def _ask_to_check(client: Client, settings: bytes) -> None:
    _ask(client, "POST", "/runs/check", settings)


@functools.lru_cache(maxsize=1_024)
def _ask_for_budget(client: Client, app: str, name: str) -> None:
    _ask(client, "GET", path_of("apps", app, "budgets", name))


def _ask(client: Client, method: str, path: str, body: bytes | None = None) -> Any:
    """Leaves a server that has failed alone for a while. Otherwise each task would hold its transaction up."""
    if time.monotonic() < _failed_at.get(client, -math.inf) + _PAUSE_SECONDS:
        raise Unavailable("taskd has just failed to answer")
    try:
        return client._http.send(Request(method, path, body, timeout=EXTRA_SECONDS), 0)
    except Unavailable, OutcomeUnknown:
        _failed_at[client] = time.monotonic()
        raise
