"""The requests that find runs, act on many of them, and erase them."""

from collections.abc import Generator, Mapping, Sequence
from dataclasses import replace
from typing import Any, Literal, TypeAlias
from urllib.parse import quote, urlencode

from ._answers import Erased, RunCount, RunSearch, RunSelector, erased_of, run_count_of
from ._errors import Incomplete, InvalidRequest
from ._http import Request, path_of
from ._lease import logger
from ._model import Duration, Json, fields_of, milliseconds
from ._packing import to_json

BulkAction: TypeAlias = Literal["cancel", "replay", "purge", "erase", "retry"]

_ERASE_SECONDS = 20
"""An erasure waits for unfinished runs to end."""
_WIPE_SECONDS = 20
"""How long one request waits for a wipe."""


CountBy: TypeAlias = Literal["state", "processor", "job", "key"]


class BulkCount(int):
    """The number of runs that `bulk_runs` returns."""

    undo_incomplete: Sequence[str] = ()
    """After the action "erase": as in `Erased`."""
    unprepared_tasks: Sequence[str] = ()
    """The tasks whose runs may have been missed, because no worker has computed their labels and keys."""
    other_apps: Sequence[str] = ()
    """After "erase" by labels: the other apps that still have runs with these labels, as far as the token may see."""


def _conditions(given: Mapping[str, Any], known: frozenset[str]) -> Json:
    if unknown := given.keys() - known:
        raise TypeError(f"there is no condition {min(unknown)!r}: use {', '.join(sorted(known))}")
    for name, value in given.items():
        if value is None or (isinstance(value, str | Mapping | Sequence) and not value):
            raise InvalidRequest(f"{name} is {value!r}: give a value, or leave it out to match all runs")
    conditions: Json = to_json(fields_of(given))
    if not isinstance(conditions.get("states", []), list):
        raise InvalidRequest(f'states is {given["states"]!r}: give a list, such as ["DEAD"]')
    if not isinstance(labels := conditions.get("labels", {}), dict):
        raise InvalidRequest(f'labels is {labels!r}: give a dict, such as {{"tenant": "acme"}}')
    for name, value in labels.items():
        values = value if isinstance(value, list) else [value]
        if "=" in name or not values or not all(isinstance(each, str) for each in values):
            raise InvalidRequest(f"the label {name!r} is {value!r}: give a name without =, and a string or a list")
    return conditions


def _query(path: str, search: RunSearch, **options: object) -> Request:
    query = _conditions(search, RunSearch.__optional_keys__)
    lists = {name: each if isinstance(each, list) else [each] for name, each in query.pop("labels", {}).items()}
    query["label"] = [f"{name}={value}" for name, values in lists.items() for value in values]
    if "states" in query:
        query["state"] = ",".join(query.pop("states"))
    query.update((name, value) for name, value in options.items() if value is not None)
    texts = {name: str(value).lower() if isinstance(value, bool) else value for name, value in query.items()}
    return Request("GET", f"{path}?{urlencode(texts, doseq=True, quote_via=quote)}", repeatable=True)


def search_page(search: RunSearch, after: str | None, *, with_values: bool) -> Request:
    return _query("/runs", search, after=after, withValues=bool(with_values), limit=100 if with_values else 1_000)


def warn_of_unprepared(answer: Json, named: Sequence[str] = ()) -> list[str]:
    """Warns of the tasks whose runs a selection may miss, unless they are `named` already. Returns all of them."""
    if added := [name for name in answer.get("unpreparedTasks", ()) if name not in named]:
        logger.warning(
            "some runs may be missed, because no worker has computed the labels and keys of runs of %s: "
            "start the workers of these tasks, and try again. "
            "Find the runs that never get them by the label taskd.no-labels=true or taskd.no-key=true",
            ", ".join(added),
        )
    return [*named, *added]


def count_runs(search: RunSearch, by: CountBy | None, by_label: str | None, limit: int, within: Duration) -> Request:
    within_ms = milliseconds(within)
    request = _query("/run-counts", search, by=by, byLabel=by_label, groups=limit, withinMs=within_ms)
    return replace(request, held=within_ms / 1000)


def count_of(raw: Json) -> RunCount:
    warn_of_unprepared(raw)
    return run_count_of(raw)


def _flags(**flags: bool) -> Json:
    return {name: flag for name, flag in flags.items() if flag}


def erase_run(run_id: str, *, force: bool, with_undo_incomplete: bool) -> Request:
    body = _flags(force=force, withUndoIncomplete=with_undo_incomplete) or None
    return Request("POST", path_of("runs", run_id, "erase"), body, repeatable=True, held=_ERASE_SECONDS)


def erasure_of(raw: Json | None) -> Erased:
    """An erasure that has nothing to report is answered without a body."""
    return erased_of(raw) if raw else Erased([])


def bulk_steps(
    app: str, action: BulkAction, selector: RunSelector, *, dry_run: bool, force: bool, with_undo_incomplete: bool
) -> Generator[Request, Any, BulkCount]:
    """Yields requests, whose answers must be sent in. Returns the number of runs."""
    path = path_of("apps", app, "bulk", "runs")
    # The count fixes the selection, which makes all later requests safe to repeat.
    body = {
        "action": action,
        **_conditions(selector, RunSelector.__optional_keys__),
        **_flags(force=force, withUndoIncomplete=with_undo_incomplete),
    }
    answer = yield Request("POST", path, {**body, "dryRun": True}, repeatable=True, held=_ERASE_SECONDS)
    count: int = answer["matched"] if dry_run else 0
    incomplete: list[str] = []
    skipped = 0
    while not dry_run and answer["next"] is not None:
        try:
            answer = yield Request("POST", path, answer["next"], repeatable=True, held=_ERASE_SECONDS)
        except Incomplete as error:
            error.done += count
            error.skipped += skipped
            error.undo_incomplete = [*incomplete, *error.undo_incomplete]
            error.args = (f"{error}. Done: {error.done}, skipped: {error.skipped}, remaining: {error.remaining}",)
            raise
        skipped += answer.get("skipped", 0)
        count += answer["done"]
        incomplete += answer.get("undoIncomplete", ())
    result = BulkCount(count)
    result.undo_incomplete = incomplete
    result.unprepared_tasks = warn_of_unprepared(answer)  # Each step repeats the whole search.
    result.other_apps = answer.get("otherApps", [])
    if result.other_apps:
        logger.warning(
            "other apps have runs with these labels too: %s; repeat the erasure in each", ", ".join(result.other_apps)
        )
    return result


def wipe_steps(app: str) -> Generator[Request, Any, list[str]]:
    """Like `bulk_steps`. Returns what is left."""
    answer: Json = {"next": {"waitMs": 1000 * _WIPE_SECONDS}}
    while answer["next"] is not None:
        answer = yield Request(
            "POST", path_of("apps", app, "wipe"), answer["next"], repeatable=True, held=_WIPE_SECONDS
        )
    return list(answer["left"])


def remove_app(app: str, *, erase: bool, force: bool, with_undo_incomplete: bool) -> Request:
    path = path_of("apps", app)
    query = "&".join(
        f"{name}=true" for name in _flags(erase=erase, force=force, withUndoIncomplete=with_undo_incomplete)
    )
    return Request("DELETE", f"{path}?{query}" if query else path, repeatable=erase, held=_ERASE_SECONDS)


def get_retention(app: str) -> Request:
    return Request("GET", path_of("apps", app, "retention"), repeatable=True)


def put_retention(
    app: str, succeeded: Duration | None, failed: Duration | None, expected_version: int | None
) -> Request:
    times = {"succeededMs": succeeded, "failedMs": failed}
    body = {name: milliseconds(each) for name, each in times.items() if each is not None}
    if expected_version is not None:
        body["expectedVersion"] = expected_version
    return Request("PUT", path_of("apps", app, "retention"), body, repeatable=expected_version is None)
