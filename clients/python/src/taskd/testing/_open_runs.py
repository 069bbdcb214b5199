"""Tells before a deploy which unfinished runs the new code would not fit. The server has the rule."""

import asyncio
import collections
import contextlib
import functools
import sys
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, cast
from urllib.parse import quote

from .._client import Client
from .._errors import Conflict, NotFound, TaskdError
from .._execution import perform
from .._http import Request, path_of
from .._lease import Lease
from .._middleware import Middleware
from .._model import Json
from .._numbered import signals_of, taken_signal
from .._past import PATCH_PREFIX, RETURN
from .._processor import Processor
from .._threads import Threads, start_daemon
from .._turns import entry_name, list_entry

_SAMPLES_MAX = 20
_TRIES_MAX = 16
_SECONDS_MAX = 10
_LINGER_SECONDS = 1


@dataclass(frozen=True)
class UnfitRun:
    """A run that would wait for other code, or fail."""

    id: str
    step: str
    """The new step, call or wait that would be held back. Empty with `error`."""
    missing: str
    """The stored step to which the code has not come, by the name that `removed` takes. Empty with `error`."""
    error: str | None = None
    """The first line of what the code raises, where earlier code did not."""
    lacked_class: str | None = None
    """The class of a stored error that the code has got without it. An `except` for that class is then not entered."""


@dataclass(frozen=True)
class OpenRunsReport:
    """What `check_open_runs` has found."""

    open: int
    """The number of the tasks' unfinished runs, without cancelled ones."""
    checked: int
    """How many runs were tried. One that has stored no step fits any code, and is not tried."""
    unfit: list[UnfitRun]


def check_open_runs(
    client: Client, tasks: Sequence[Processor[..., Any]], *, all: bool = False, middleware: Sequence[Middleware] = ()
) -> OpenRunsReport:
    """Executes new code on copies of the tasks' unfinished runs, and returns those that it doesn't fit.

    It calls no step's function, stores nothing, and needs only the right to see runs. But code outside steps executes.
    Without `all`, it tries up to 20 of the runs that have stored the same steps.

    Code that raises doesn't fit either, unless the run waits for a retry after the same error, or the code passes on a
    stored failure that earlier code has not got past.

    A try ends where the code returns, raises, only waits, or would call the function of a step. So it can't see what
    follows a new step with `catch_up`. A run doesn't count as checked if its try takes 10 s, if it goes on meanwhile,
    or if it has a value above 1 MiB.
    """
    if not tasks or any(not isinstance(each, Processor) for each in tasks):
        raise TypeError(f"tasks is {tasks!r}: give a list of what @worker.task or @worker.processor has returned")
    open_count, chosen = 0, {}
    for task in tasks:
        counts = collections.Counter[str]()
        for run in _open_runs(client, task):
            open_count += 1
            counts[run["sequence"]] += 1
            if run["sequence"] is not None and (all or counts[run["sequence"]] <= _SAMPLES_MAX):
                chosen[run["id"]] = task
    ends = start_daemon("taskd check", lambda: asyncio.run(_try_all(client._send, chosen, middleware))).result()
    unfit = [UnfitRun(run_id, **end) for run_id, end in zip(chosen, ends, strict=True) if end]
    return OpenRunsReport(open_count, len(ends) - ends.count(None), unfit)


def _open_runs(client: Client, task: Processor[..., Any]) -> Iterator[Json]:
    path = path_of("apps", task._destination.app, "tasks", task.name, "open-runs")
    try:
        page = client._send(Request("GET", path, repeatable=True))
    except NotFound:  # Before its first deploy, the app doesn't exist.
        return
    yield from page["runs"]
    while page["next"] is not None:
        page = client._send(Request("GET", f"{path}?after={quote(page['next'], safe='')}", repeatable=True))
        yield from page["runs"]


async def _try_all(
    send: Callable[[Request], Any], runs: dict[str, Processor[..., Any]], middleware: Sequence[Middleware]
) -> list[Json | None]:
    """A try that only waits makes room for the next."""
    asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(_TRIES_MAX))
    places = asyncio.Semaphore(_TRIES_MAX)
    tries = []
    with contextlib.closing(Threads()) as threads:
        for run_id, task in runs.items():
            await places.acquire()
            leave = functools.cache(places.release)  # Only the first call counts.
            tries.append(asyncio.create_task(_try(send, run_id, task, middleware, threads, leave)))
        return await asyncio.gather(*tries)


async def _try(
    send: Callable[[Request], Any],
    run_id: str,
    task: Processor[..., Any],
    middleware: Sequence[Middleware],
    threads: Threads,
    leave: Callable[[], None],
) -> Json | None:
    """Returns the fields of an `UnfitRun`, or none if the code fits. Returns None if the try says nothing."""
    try:
        run = await asyncio.to_thread(send, Request("GET", path_of("runs", run_id, "copy"), repeatable=True))
        lease = _DryLease(send, run, leave)
        timer = lease.loop.call_later(_SECONDS_MAX, lease.abandon, "the check has taken too long")
        [(operation, body)] = await perform(lease, task, middleware, threads.start, _LINGER_SECONDS)
        timer.cancel()
        if lease.refusal:
            raise lease.refusal
        if lease.is_abandoned or lease.is_woken:
            return None
        if operation == "reports" and "error" in body:
            failure = {name: body[name] for name in {"error", "failedStep", "trail"} & {*body}}
            if (await lease.ask("failures", failure | {"removed": task._skippable}))["isNew"]:
                error = f"{type(lease.error).__name__}: {lease.error}" if lease.error else body["error"]
                return {"step": "", "missing": "", "error": error.partition("\n")[0]}
        # Code that only waits must have come to all stored steps too. Otherwise its run is held when it goes on.
        if "check" in body and (missing := (await lease.ask("checks", body["check"]))["missing"]):
            body["mismatch"] = {"step": RETURN, "missing": missing[0]}
        if "mismatch" not in body:
            return {}
        shown = _as_shown(body["mismatch"], run["steps"])
        return {"step": shown["step"], "missing": shown["missing"], "lacked_class": lease.error_classes.lacked}
    except Conflict:
        return None
    finally:
        leave()


def _as_shown(mismatch: Json, steps: Sequence[Json]) -> Json:
    """Names the missing step as `removed` lists it. For a worker, the server does that."""
    stored = next((each for each in steps if each["name"] == mismatch["missing"]), None)
    if stored is None or mismatch["step"] == mismatch["missing"]:
        return mismatch
    if "signals" in stored or "signal" in stored:
        return mismatch | {"missing": taken_signal(stored) or signals_of(stored)[0]}
    return mismatch | {"missing": stored["name"].removeprefix(PATCH_PREFIX)}


class _DryLease(Lease):
    """Lets no step begin. What the code stores stays in memory, and none of its waits ends."""

    is_copy = True
    refusal: TaskdError | None = None
    is_woken = _is_held = False

    def __init__(self, send: Callable[[Request], Any], run: Json, on_wait: Callable[[], None]) -> None:
        super().__init__(cast(Any, None), run)
        self._send, self._entries, self._on_wait = send, run["entries"], on_wait

    async def post(self, operation: str, body: Json, **options: Any) -> Any:
        if operation in ("checks", "patches"):
            fields = {name: body[name] for name in {"name", "trail", "catchUp", "removed"} & {*body}}
            answer = await self.ask(operation, fields)
            self._is_held |= bool(answer.get("held"))
            return answer
        if operation == "changes":
            if "lingers" not in body:
                await self.loop.create_future()
            # As on a worker, work outside steps gets time to come to a missing step.
            if self._is_held:
                self._on_wait()
            await asyncio.sleep(_LINGER_SECONDS + 2 * self.run.get("busyMs", 0) / 1_000 if self._is_held else 0)
            return {"entries": body["knownEntries"], "steps": [], "mustLeave": True}
        if operation == "wait-groups":
            return {"steps": [self._stored(kind, each) for kind in ("waits", "sleeps") for each in body[kind]]}
        if operation in ("steps", "sleeps", "waits", "calls", "statuses", "replies"):
            return self._stored(operation, body)
        if operation == "times":
            return self._stored(operation, body) | {"ended": datetime.now(UTC).isoformat()}
        if operation == "cancels":
            return self._stored(operation, body) | {"kind": body["kind"], "state": "cancelled", "isOwnCancel": True}
        return {"mayBegin": False, "mustLeave": True, "roomBytes": sys.maxsize}

    def _stored(self, operation: str, body: Json) -> Json:
        index, self._entries = self._entries, self._entries + 1
        name = (
            list_entry(body["number"]) if "names" in body else entry_name(body.get("name", ""), body.get("number", 1))
        )
        kind = {"sleeps": "sleep", "waits": "waitFor", "calls": "call"}.get(operation, "step")
        state = "waiting" if kind != "step" else "failed" if "error" in body else "succeeded"
        return {**body, "name": name, "kind": kind, "state": state, "value": None, "index": index, "place": index}

    async def ask(self, operation: str, body: Json) -> Json:
        body |= {name: self.run[name] for name in ("entries", "idempotencyBase")}
        request = Request("POST", path_of("runs", self.run["id"], "copy", operation), body, repeatable=True)
        try:
            return cast(Json, await asyncio.to_thread(self._send, request))
        except TaskdError as error:
            self.refusal = error
            self.abandon(str(error))
            raise

    def wake(self, busy_ms: int | None, warning: str | None) -> None:
        self.is_woken |= busy_ms is not None

    def throttled(self, budget: str | None) -> None:
        pass

    def write(self, text: str) -> None:
        pass

    def set_progress(self, done: float, text: str) -> None:
        pass
