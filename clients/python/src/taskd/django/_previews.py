"""Asks the server about a task whose transaction can still roll back. An outage doesn't refuse."""

from __future__ import annotations

import contextlib
import functools
import math
import time
from typing import Any

from .._client import Client
from .._early_ids import LABEL, early_id_of, new_early_id
from .._errors import InvalidRequest, NotFound, OutcomeUnknown, TaskdError, Unavailable
from .._http import Request, path_of
from .._model import Json, encode, milliseconds
from .._outbox.checks import check_run
from .._submissions import body_of
from ._submits import EXTRA_SECONDS, key_is_taken

_PAUSE_SECONDS = 10
_PERIOD_MS_MAX = 3_600_000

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


def id_of_earlier_run(client: Client, app: str, run: Any) -> str | None:
    """Returns None unless a run has the task's idempotency key. Raises if that is a run of another task."""
    earlier: Json | None = None
    if key := run.get("idempotency_key"):
        with contextlib.suppress(TaskdError):
            earlier = _ask(client, "GET", path_of("apps", app, "idempotency-keys", key))
    if earlier is None:
        return None
    if earlier["processor"] != run["processor"]:
        raise key_is_taken(run["processor"], key, earlier["id"], earlier["processor"])
    return early_id_of(earlier) or str(earlier["id"])


def id_of_new_run(app: str, run: Any) -> str:
    """Transactions that race with one idempotency key share a run, so they get the same id.

    The id changes with a period that is no longer than the key's life, so the key's next run gets another one.
    """
    key, life = run.get("idempotency_key"), run.get("idempotency_for")
    period = _PERIOD_MS_MAX if life is None else min(milliseconds(life), _PERIOD_MS_MAX)
    if not key or period <= 0:
        return new_early_id()
    return new_early_id(app, run["processor"], key, time.time() * 1_000 // period)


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
    except (Unavailable, OutcomeUnknown):
        _failed_at[client] = time.monotonic()
        raise
