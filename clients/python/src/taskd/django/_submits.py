"""Submits the tasks of a backend that has no outbox."""

from __future__ import annotations

import functools
import math
import time
from datetime import datetime
from typing import Any

from .._client import Client
from .._early_ids import LABEL, early_id_of
from .._errors import InvalidRequest, OutcomeUnknown, TaskdError, Unavailable
from .._http import Request, path_of
from .._model import encode
from .._outbox.checks import check_run
from .._own_duplicate import warn_of_own_duplicate
from .._submissions import body_of
from ._results import django_time, update
from ._tasks import TaskResult

EXTRA_SECONDS = 1
"""The time limit of a request that must not hold its caller up."""


def check_settings(client: Client, app: str, run: Any) -> None:
    """Refuses bad settings while the transaction can still roll back. An outage doesn't refuse."""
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


@functools.lru_cache(maxsize=1_024)
def _ask_to_check(client: Client, settings: bytes) -> None:
    client._http.send(Request("POST", "/runs/check", settings, timeout=EXTRA_SECONDS), 0)


class Submitter:
    """Belongs to one backend, and so to one thread or async request."""

    def __init__(self, app: str) -> None:
        self._app = app
        self._gave_up_at = -math.inf

    def submit(
        self, client: Client, result: TaskResult, body: bytes, key: str | None, held_since: float = math.inf
    ) -> datetime | None:
        """Makes the result name the run, and returns when that was created. `key` is the idempotency key in `body`.

        A task that was held back while an earlier one has waited for the server in vain gets only one short try.
        Otherwise the end of a transaction would wait `retry_for` for each of its tasks.
        """
        is_hurried = held_since <= self._gave_up_at
        limit = EXTRA_SECONDS if is_hurried else Request.timeout
        path = f"{path_of('apps', self._app, 'runs')}?describe=true"
        request = Request("POST", path, body, repeatable=bool(key), timeout=limit, is_quota_final=True)
        try:
            answer = client._http.send(request, 0) if is_hurried else client._send(request)
        except (Unavailable, OutcomeUnknown) as error:
            if error.code != "QUOTA":
                self._gave_up_at = time.monotonic()
            raise
        self._gave_up_at, run_id = -math.inf, answer["id"]
        warn_of_own_duplicate(self._app, run_id)
        if key not in (None, result.id) and (other := answer.get("processor")):
            taken = f"its idempotency key {key!r} belongs to run {run_id} of {other}"
            name = result.task.module_path
            raise InvalidRequest(f"{name} was not enqueued, because {taken}: put the task's name into the key")
        # Only an earlier run comes with its labels, and it may have another early id, or none.
        if not result.id or ("labels" in answer and early_id_of(answer) != result.id):
            update(result, id=run_id)
        return django_time(answer.get("created"))
