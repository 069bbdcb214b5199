"""Submits the tasks of a backend that has no outbox."""

import math
import time
from datetime import datetime
from typing import NamedTuple

from .._client import Client
from .._early_ids import early_id_of
from .._errors import Conflict, InvalidRequest, OutcomeUnknown, Unavailable
from .._http import Request, path_of
from .._own_duplicate import warn_of_own_duplicate
from ._results import django_time, update
from ._tasks import TaskResult

EXTRA_SECONDS = 1
"""The time limit of a request that must not hold its caller up."""


def key_is_taken(task: str, key: str | None, run_id: str, other_task: str) -> InvalidRequest:
    taken = f"its idempotency key {key!r} belongs to run {run_id} of {other_task}"
    return InvalidRequest(f"{task} was not enqueued, because {taken}: put the task's name into the key")


class Ready(NamedTuple):
    """The body of a submit, with the idempotency key and the early id that are in it."""

    body: bytes
    key: str | None
    early_id: str | None


class Submitter:
    """Belongs to one backend, and so to one thread or async request."""

    def __init__(self, app: str) -> None:
        self._app = app
        self._gave_up_at = -math.inf

    def submit(self, client: Client, result: TaskResult, ready: Ready, held_since: float = math.inf) -> datetime | None:
        """Makes the result name the run, and returns when that was created.

        A task that was held back while an earlier one has waited for the server in vain gets only one short try.
        Otherwise the end of a transaction would wait `retry_for` for each of its tasks.
        """
        body, key, early_id = ready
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
        except Conflict as error:  # Like `key_is_taken`, which a transaction gets before its commit.
            raise InvalidRequest(str(error)) from None
        self._gave_up_at, run_id = -math.inf, answer["id"]
        warn_of_own_duplicate(self._app, run_id)
        # Only an earlier run comes with its labels, and it may have another early id, or none.
        if result.id != (early_id_of(answer) if "labels" in answer else early_id):
            update(result, id=run_id)
        return django_time(answer.get("created"))
