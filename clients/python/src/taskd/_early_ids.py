"""Ids that a program chooses before it submits a run, as Django's backend does inside a transaction.

The run has the id as a label, so the id works for as long as the run is kept. The client takes it for a run's id.
"""

import hashlib
import re
import uuid
from collections.abc import Generator
from dataclasses import replace
from typing import Any

from ._errors import NotFound
from ._http import Request, path_of
from ._many_runs import search_page
from ._model import Json, RunKey

LABEL = "django-id"
_FORM = re.compile(r"django-[0-9a-f]{32}")


def new_early_id(*shared: object) -> str:
    """Submissions that give the same values get the same id. Without values, it is random."""
    return f"django-{hashlib.sha256(ascii(shared).encode()).hexdigest()[:32] if shared else uuid.uuid4().hex}"


def is_early_id(run_id: object) -> bool:
    return isinstance(run_id, str) and bool(_FORM.fullmatch(run_id))


def early_id_of(run: Json) -> str | None:
    """Children and parts only inherit the label."""
    return None if "caller" in run or "part" in run else run.get("labels", {}).get(LABEL)


def run_path(run: str | RunKey) -> Generator[Request, Any, str]:
    """Like `resolve`, but returns the run's path in the HTTP API."""
    if isinstance(run, RunKey):
        return path_of("apps", run.app, "idempotency-keys", run.idempotency_key)
    return path_of("runs", (yield from resolve(run)))


def search_for(early_id: str, after: str | None = None, **conditions: Any) -> Request:
    search: Any = {"labels": {LABEL: early_id}, **conditions}
    return replace(search_page(search, after, with_values=False), early_id=early_id)


def resolve(run_id: str | RunKey) -> Generator[Request, Any, str]:
    """Yields requests, whose answers must be sent in. For an early id, returns the id of its newest run."""
    if isinstance(run_id, RunKey):
        path = yield from run_path(run_id)
        return str((yield Request("GET", path, repeatable=True))["id"])
    if not is_early_id(run_id):
        return run_id
    page: Json = {"next": None}
    while True:
        page = yield search_for(run_id, page["next"])
        if found := next(filter(early_id_of, page["runs"]), None):
            return str(found["id"])
        if page["next"] is None:
            causes = "its transaction has not committed, it is still in the outbox, or it is no longer kept"
            error = NotFound(f"no run has the id {run_id}: {causes}")
            error.code = "NOT_FOUND"
            raise error
