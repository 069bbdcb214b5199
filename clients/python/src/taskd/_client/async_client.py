"""The methods of a client."""

from collections.abc import AsyncIterator, Coroutine, Generator, Iterable, Mapping, Sequence
from contextlib import suppress
from typing import Any, Self, Unpack, cast, overload

from .._answers import (
    Erased,
    Job,
    Retention,
    Run,
    RunCount,
    RunEvent,
    RunSearch,
    RunSelector,
    SentSignal,
    Synced,
    TaskInfo,
    job_of,
    retention_of,
    run_of,
    task_info_of,
)
from .._early_ids import resolve, run_path
from .._errors import Incomplete, TaskdError
from .._http import Request, Server, path_of
from .._job_sync import stored_job, sync_request, sync_result
from .._many_runs import (
    BulkAction,
    BulkCount,
    CountBy,
    bulk_steps,
    count_of,
    count_runs,
    erase_run,
    erasure_of,
    get_retention,
    put_retention,
    remove_app,
    search_page,
    warn_of_unprepared,
    wipe_steps,
)
from .._model import Duration, JobChange, JobOptions, RunKey, RunOptions, seconds
from .._payloads import Payload
from .._signal_calls import ReplyWait, outgoing
from .._submissions import ManySubmissions, Submission, submitted_id
from .._submittable import Submittable
from .._task_info import get_task, list_tasks
from .._watch import WatchStart, watch
from .async_budgets import AsyncBudgets
from .requests import (
    cancel_run,
    checked_task,
    delete_request,
    job_path,
    list_jobs,
    put_job,
    start_run,
    submission_of,
    write_job,
)
from .result_polls import ResultWait
from .senders import AsyncSender


class AsyncClient(AsyncSender):
    """Submits and controls runs and jobs.

    `url` is an HTTP string; the default is the variable TASKD_HTTP, or else the local server. While the server is away,
    a call is repeated for `retry_for`, unless that could make its change twice. That time counts from the start of the
    call. It also limits the wait for a silent server, and for the cluster to finish its upgrade to this package's
    release. With 0, a call isn't repeated, and waits 40 s for its answer.

    For several servers, pass a list, or separate the strings or their hosts by commas. The client uses one server until
    it fails. A call that can be repeated tries each server at least once.

    Threads and forked processes can share one `Client`.

    In `async` code, event loops can share one client, and any number of calls may be made at once. On each loop, 64 of
    them send at a time, and the others wait their turn. That wait counts towards `retry_for` only while the server
    doesn't answer. Waits for results share connections. Beyond 256 calls of `ask`, further ones poll for their replies,
    and beyond 256 of `watch`, they take turns.
    """

    def __init__(self, url: str | Sequence[str] | None = None, *, retry_for: Duration = 30) -> None:
        super().__init__(Server(url, is_replaceable=url is None), seconds(retry_for))

    @property
    def budgets(self) -> AsyncBudgets:
        return AsyncBudgets(self._send)

    @overload
    async def submit(
        self,
        task: Submittable[Any],
        /,
        arguments: Any = None,
        *,
        idempotency_key: str | None = None,
        **options: Unpack[RunOptions],
    ) -> str: ...
    @overload
    async def submit(
        self,
        app: str,
        processor: str,
        arguments: Any = None,
        *,
        idempotency_key: str | None = None,
        **options: Unpack[RunOptions],
    ) -> str: ...
    async def submit(  # type: ignore[misc]
        self,
        app: str | Submittable[Any],
        processor: Any = None,
        arguments: Any = None,
        *,
        idempotency_key: str | None = None,
        **options: Unpack[RunOptions],
    ) -> str:
        """Returns the id of the new run once it is on disk, or of the run that has the `idempotency_key` already.

        A task takes the place of `app` and `processor`. Its arguments are checked, and `options` replace its settings,
        except that `labels` and `uses` are added to its own.

        With `overlap="skip"`, returns the id of the key's unfinished run, if there is one.
        If the run with the `idempotency_key` has expired, the id is an `EndedRunId`, which has its `state`.
        """
        app, run = submission_of(app, processor, arguments, idempotency_key, options)
        return submitted_id(app, await self._submit(app, run))

    @overload
    async def run[T](
        self,
        task: Submittable[Coroutine[Any, Any, T]],
        arguments: Any = None,
        *,
        idempotency_key: str | None = None,
        **options: Unpack[RunOptions],
    ) -> T: ...
    @overload
    async def run[T](
        self,
        task: Submittable[T],
        arguments: Any = None,
        *,
        idempotency_key: str | None = None,
        **options: Unpack[RunOptions],
    ) -> T: ...
    async def run(
        self,
        task: Submittable[Any],
        arguments: Any = None,
        *,
        idempotency_key: str | None = None,
        **options: Unpack[RunOptions],
    ) -> Any:
        """Submits a task, waits for the run's end, and returns its result. Raises `RunFailed`, which has the run.

        `timeout` limits each attempt, as in `submit`. To limit the wait, call `submit` and `result`.
        """
        run_id = await self.submit(checked_task(task), arguments, idempotency_key=idempotency_key, **options)
        return task._result(await self._result_of(task.name, run_id, None))

    @overload
    async def submit_many(self, app: str, runs: Iterable[Submission]) -> list[str]: ...
    @overload
    async def submit_many(self, task: Submittable[Any], arguments: Iterable[Any], /) -> list[str]: ...
    async def submit_many(self, app: str | Submittable[Any], runs: Iterable[Any]) -> list[str]:
        """Submits any number of runs in order, in few requests, and returns their ids.

        A bad run doesn't stop the others: `SubmitManyFailed` then has the id or the error of each. If all runs have an
        `idempotency_key`, the call is safe to repeat.

        With a task instead of the app, each item has the arguments of one run.
        """
        many = ManySubmissions(app, runs)
        for request in many.requests():
            try:
                many.answered(await self._send(request))
            except TaskdError as error:
                many.failed(error)
        return many.ids()

    async def get(self, run: str | RunKey) -> Run:
        return run_of(await self._send(Request("GET", await self._perform(run_path(run)), repeatable=True)))

    async def result(self, run_id: str | RunKey, *, timeout: Duration | None = None) -> Any:
        """Waits for the run's end, and returns its result. Raises `RunFailed`, or `ResultTimeout`.

        Raises `NotFound` if the run was erased.
        """
        result = await self._result_of(None, run_id, timeout)
        return result.value("the result")

    async def _result_of(self, processor: str | None, run_id: str | RunKey, timeout: Duration | None) -> Payload:
        with ResultWait(await self._perform(resolve(run_id)), timeout, processor) as wait:
            while not wait.is_over(run := run_of(await self._poll_result(wait))):
                wait.goes_on()
        return Payload.of(run.raw, "result")

    async def watch(
        self, run_id: str, *, after: str | None = None, from_: WatchStart | None = None, children: bool = False
    ) -> AsyncIterator[RunEvent]:
        """Yields a run's states, progress, log lines and output, and last an event of the type "end".

        Output arrives at once. It begins with the first value, or after the `cursor` given as `after`. States and lines
        are read twice a second, so a short state can be missed, but no line is.

        `from_` leaves out earlier output and lines: "latest" begins with what comes next, and "restart" at the run's
        last restart. `children` adds the output of the run's children and parts, and of theirs, each with its `run_id`.
        """
        steps, answer = watch(await self._perform(resolve(run_id)), after, from_, children=children), None
        with suppress(StopIteration):
            while True:
                if isinstance(step := steps.send(answer), Request):
                    answer = await self._send(step)
                else:
                    yield step

    @overload
    async def signal(
        self,
        run: str | RunKey,
        name: str,
        value: Any = None,
        *,
        about: str | None = None,
        idempotency_key: str | None = None,
        submit: Submission | None = None,
    ) -> None: ...
    @overload
    async def signal(
        self,
        task: Submittable[Any],
        arguments: Any,
        name: str,
        value: Any = None,
        /,
        *,
        about: str | None = None,
        idempotency_key: str | None = None,
    ) -> SentSignal: ...
    async def signal(
        self,
        run: str | RunKey | Submittable[Any],
        name: Any,
        value: Any = None,
        *rest: Any,
        about: str | None = None,
        idempotency_key: str | None = None,
        submit: Submission | None = None,
    ) -> SentSignal | None:
        """Sends a value to the run's `wait_for`. It is kept if the run doesn't wait yet.

        `about` ties the signal to one wait: only a `wait_for` with the same `about` takes it.

        If `run` is a `RunKey` that no run has, `submit` is submitted with that key first. That raises `Conflict` if
        the key's last run is a dead letter that has taken signals.

        With a task and its arguments, the signal goes to the run that has their `idempotency_key`, and starts one if
        the key is free. A signal that doesn't fit the task's `signals` raises `InvalidRequest`, and nothing is stored.
        """
        signal = await self._perform(outgoing(run, (name, value, *rest), about, idempotency_key, submit))
        return signal.sent(await self._send(signal.request()))

    @overload
    async def ask(
        self,
        run: str | RunKey,
        name: str,
        value: Any = None,
        *,
        about: str | None = None,
        idempotency_key: str | None = None,
        submit: Submission | None = None,
        timeout: Duration | None = None,
        returns: Any = None,
    ) -> Any: ...
    @overload
    async def ask(
        self,
        task: Submittable[Any],
        arguments: Any,
        name: str,
        value: Any = None,
        /,
        *,
        about: str | None = None,
        idempotency_key: str | None = None,
        timeout: Duration | None = None,
        returns: Any = None,
    ) -> Any: ...
    async def ask(
        self,
        run: str | RunKey | Submittable[Any],
        name: Any,
        value: Any = None,
        *rest: Any,
        about: str | None = None,
        idempotency_key: str | None = None,
        submit: Submission | None = None,
        timeout: Duration | None = None,
        returns: Any = None,
    ) -> Any:
        """Like `signal`, but waits for the flow's `reply`, and returns its value as `returns`.

        It follows the signal to the run that reads it, and raises `Conflict` if that ends without replying. After
        `timeout`, it raises `ResultTimeout`, and the signal stays. With the same `idempotency_key`, another call
        sends no second signal, and gets the first one's reply for a day.

        It raises `AskRejected` if the flow calls the message's `reject`, and `InvalidRequest` if no worker accepts
        the value.
        """
        signal = await self._perform(outgoing(run, (name, value, *rest), about, idempotency_key, submit))
        with ReplyWait(signal, timeout) as wait:
            while not wait.is_over(answer := await self._poll_reply(wait)):
                pass
        return wait.reply(answer, returns)

    async def cancel(self, run_id: str | RunKey, *, force: bool | None = None, free_key: bool = False) -> Run:
        """Cancels a run, which then undoes its steps. `force=True` skips that, and sets `is_undo_incomplete`.

        A second cancel without `force` changes nothing. `free_key=True` frees the run's idempotency key for a new run,
        also if it is already cancelled.
        """
        path = path_of("runs", await self._perform(resolve(run_id)))
        return run_of(await self._send(cancel_run(path, force, free_key=free_key)))

    async def replay(
        self,
        run_id: str,
        *,
        arguments: Any = None,
        labels: Mapping[str, str] | None = None,
        from_step: str | None = None,
        allow_failures: bool | None = None,
    ) -> str:
        """Starts a dead letter again as a new run, and returns its id. It keeps the finished steps before `from_step`.

        `arguments` replaces those of the dead letter, and `labels` are added to its own. With `allow_failures`, the
        summary of a parent runs even if some parts don't succeed.
        """
        path = await self._perform(run_path(run_id))
        request = start_run(f"{path}/replay", arguments, labels, from_step=from_step, allow_failures=allow_failures)
        answer = await self._send(request)
        return str(answer["id"])

    async def search(
        self, *, after: str | None = None, with_values: bool = True, **search: Unpack[RunSearch]
    ) -> AsyncIterator[Run]:
        """Yields waiting, running and ended runs, newest first, each once. `after` is the `cursor` of a run.

        Without `with_values`, it is faster, and `arguments` and `result` are None. Arguments above 64 KiB are always
        left out: read them with `get`.

        A time is a `datetime` with a zone. A condition that is None or empty raises `InvalidRequest`.
        """
        unprepared: list[str] = []
        while True:
            page = await self._send(search_page(search, after, with_values=with_values))
            unprepared = warn_of_unprepared(page, unprepared)
            for each in page["runs"]:
                yield run_of(each)
            if (after := page["next"]) is None:
                return

    async def count(
        self,
        *,
        by: CountBy | None = None,
        by_label: str | None = None,
        limit: int = 100,
        within: Duration = 5,
        **search: Unpack[RunSearch],
    ) -> RunCount:
        """Counts the runs that `search` would find. With `by` or `by_label`, it also returns the largest groups.

        After about `within`, it returns a lower bound.
        """
        return count_of(await self._send(count_runs(search, by, by_label, limit, within)))

    async def erase(self, run_id: str, *, force: bool = False, with_undo_incomplete: bool = False) -> Erased:
        """Erases the values, steps, log and labels of a run and its children. An unfinished run is cancelled first.

        A dead letter and its replays have copies of the same values, so the id of any of them erases them all.

        If a run has not undone its steps after 10 s, this raises `Incomplete` and erases nothing. With `force`, it
        erases the run all the same, so its effects may remain. It also raises if one of the runs has ended with
        `is_undo_incomplete`, unless you pass `with_undo_incomplete`.
        """
        run_id = await self._perform(resolve(run_id))
        return erasure_of(await self._send(erase_run(run_id, force=force, with_undo_incomplete=with_undo_incomplete)))

    async def bulk_runs(
        self,
        app: str,
        action: BulkAction,
        *,
        dry_run: bool = False,
        force: bool = False,
        with_undo_incomplete: bool = False,
        **selector: Unpack[RunSelector],
    ) -> BulkCount:
        """Applies the action to all runs that match, and returns their number. `dry_run` only counts them.

        "replay" and "purge" apply to dead runs, and "retry" to runs that wait for a retry. "erase" needs at least one
        condition, and takes `force` and `with_undo_incomplete` as the method `erase` does.

        If runs remain, or may have been missed, it does the rest, and raises `Incomplete`, which has the counts.
        """
        return await self._perform(
            bulk_steps(app, action, selector, dry_run=dry_run, force=force, with_undo_incomplete=with_undo_incomplete)
        )

    async def retention(self, app: str) -> Retention:
        return retention_of(await self._send(get_retention(app)))

    async def set_retention(
        self,
        app: str,
        *,
        succeeded: Duration | None = None,
        failed: Duration | None = None,
        expected_version: int | None = None,
    ) -> None:
        """Sets how long runs are kept after their end. It replaces both times; None stands for the server's limits.

        With `expected_version`, raises `Conflict` if the stored `version` differs. 0: no time must be set yet.
        """
        await self._send(put_retention(app, succeeded, failed, expected_version))

    async def wipe(self, app: str) -> list[str]:
        """Removes the bytes of erased and expired runs from all disks, which can take minutes. Returns what is left."""
        return await self._perform(wipe_steps(app))

    async def remove_app(
        self, app: str, *, erase: bool = False, force: bool = False, with_undo_incomplete: bool = False
    ) -> Erased:
        """Cancels an app's runs, and deletes its jobs and settings. `erase` also erases all its runs.

        It waits and raises as the method `erase` does. With `force`, the runs don't undo their steps first.
        """
        return erasure_of(
            await self._send(remove_app(app, erase=erase, force=force, with_undo_incomplete=with_undo_incomplete))
        )

    async def tasks(self, app: str) -> AsyncIterator[TaskInfo]:
        """Yields the tasks that the app's workers have declared, by name."""
        after = ""
        while after is not None:
            page = await self._send(list_tasks(app, after))
            for each in page["tasks"]:
                yield task_info_of(each)
            after = page["next"]

    async def get_task(self, app: str, name: str) -> TaskInfo:
        """Raises `NotFound` if no worker has declared the task."""
        return task_info_of(await self._send(get_task(app, name)))

    async def put_job(
        self, app: str, name: str, processor: str | Submittable[Any], **options: Unpack[JobOptions]
    ) -> Job:
        """Creates a job, or replaces its definition. A decorated processor or a task adds its own options."""
        return stored_job(await self._send(put_job(app, name, processor, options)))

    async def sync_jobs(
        self, app: str, tasks: Iterable[Submittable[Any]], *, set: str | None = None, prune: bool = False
    ) -> Synced:
        """Stores a job for each task that has a schedule, under the task's name. Many processes may call it at once.

        A job that is as declared gets no new version, and a paused one stays paused. Any other change to it is undone.
        Each job stores the name `set`. With `prune`, the jobs of that set that are no longer declared are removed.

        It makes all changes or none. Raises `InvalidRequest` for a bad task, and `Conflict` for a job of another set.
        More than 5,000 changes or 3 MiB are stored one by one.
        """
        return sync_result(await self._send(sync_request(app, tasks, set, prune=prune)))

    async def update_job(self, app: str, name: str, **options: Unpack[JobChange]) -> Job:
        """Changes some settings, such as `paused`. None resets a setting."""
        return stored_job(await self._send(write_job("PATCH", app, name, options)))

    async def get_job(self, app: str, name: str) -> Job:
        return job_of(await self._send(Request("GET", job_path(app, name), repeatable=True)))

    async def jobs(self, app: str) -> AsyncIterator[Job]:
        """Yields the jobs of an app by name."""
        after = ""
        while after is not None:
            page = await self._send(list_jobs(app, after))
            for each in page["jobs"]:
                yield job_of(each)
            after = page["next"]

    async def run_job(
        self,
        app: str,
        name: str,
        arguments: Any = None,
        *,
        labels: Mapping[str, str] | None = None,
        worker: str | None = None,
    ) -> str:
        """Runs a job now, and returns the run's id. `arguments` replaces the job's, and `labels` adds to its own.

        `worker` is the id of the only worker that gets the run, even if that worker is paused.
        """
        answer = await self._send(start_run(f"{job_path(app, name)}/run", arguments, labels, worker=worker))
        return str(answer["id"])

    async def delete_job(self, app: str, name: str, *, expected_version: int | None = None) -> None:
        """With `expected_version`, raises `Conflict` if the job's `version` differs."""
        await self._send(delete_request(job_path(app, name), expected_version))

    async def aclose(self) -> None:
        await self._http.transport.aclose()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()

    async def _perform[T](self, steps: Generator[Request, Any, T]) -> T:
        """Sends each request that `steps` yields, and passes it the answer. Returns what `steps` returns."""
        try:
            request = next(steps)
            while True:
                try:
                    answer = await self._send(request)
                except Incomplete as error:
                    request = steps.throw(error)
                else:
                    request = steps.send(answer)
        except StopIteration as end:
            return cast("T", end.value)
