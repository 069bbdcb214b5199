"""A worker's options and processors, and the ways to start and stop it."""

import asyncio
import contextlib
import copy
import os
import signal
import socket
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import Future
from typing import Any, Concatenate, Literal, Self, Unpack, overload

from ._background import Block, StartNotices, run_loop
from ._batch import Batch, batch_fields, checked_batch
from ._declarations import with_fitting_schemas
from ._errors import InvalidRequest, TaskdError
from ._events import IN_CHILDREN, Event, Listener, Listeners
from ._http import AsyncHttp, Server
from ._job_sync import jobs_of
from ._late_processors import Finder, find_processors
from ._lease import logger
from ._middleware import Middleware
from ._model import Duration, Json, RunOptions, function_in, milliseconds, seconds
from ._outbox.database import Source
from ._outbox.relay import Relay
from ._pool.processes import InProcesses, ProcessPool
from ._pool.program import Program, refuse_start_on_import, set_up_logging
from ._pool.threads import InThreads
from ._preparations import answer_preparations
from ._processor import BatchDecorator, Decorator, Destination, Processor, checked_catch_up
from ._removed import checked_removed
from ._retry import Retry, checked_retry
from ._session import Session
from ._task import BatchTaskDecorator, Task, TaskDecorator, TaskSettings
from ._threads import start_daemon

# The server's limits.
_SLOTS_MAX = 100
_RUNS_AT_ONCE_MAX = 20_000

_DRAIN_SECONDS = 25


class Worker:
    """Executes the runs of one app. Start it once: with `run`, `serve`, `with`, `async with` or `in_background`.

    `url` is as for `Client`. At most `slots` runs execute at once (up to 100). A drain waits `drain_timeout` for them,
    and then hands them back; keep that 5 s below the time after which the process is killed. By default, it waits
    25 s, but without a limit for a run with `attempts_max=1`, which no other worker would execute. If the server hears
    nothing for `lost_after` (3 s to 10 minutes, by default 30 s), it gives the runs to other workers.

    With `pool="process"` or a `ProcessPool`, each slot is a child process. Each `middleware` gets a run's context, and
    returns a context manager that is entered around the processor, in its thread or child.

    `step_retry` gives each step tries of its own, unless its processor or the step sets others. In the same way,
    `catch_up` is the default of that option of steps, calls and waits. `removed` lists the steps, calls, sleeps,
    signals and patches that the code no longer asks for. A name that ends in `*` stands for all that begin like it. A
    run that has stored anything else that the code skips is held, unless its processor has `catch_up`.

    Values keep their types, or are converted to their annotations. With `plain_json`, processors get plain JSON.

    The worker stores the schedules of its tasks. With a name in `job_set`, a job also stops firing when you delete its
    whole task, and replaces a job that others have stored. That needs the right "manage", and a name for each program.

    With a `taskd.outbox.Outbox` in `outbox`, the worker runs a relay for it until its drain has ended. That needs the
    right "submit" for the app of each row.
    """

    def __init__(
        self,
        app: str,
        *,
        url: str | Sequence[str] | None = None,
        slots: int = 10,
        drain_timeout: Duration | None = None,
        lost_after: Duration | None = None,
        name: str | None = None,
        tags: Sequence[str] = (),
        zone: str | None = None,
        plain_json: bool = False,
        pool: Literal["thread", "process"] | ProcessPool = "thread",
        middleware: Sequence[Middleware] = (),
        step_retry: Retry | None = None,
        catch_up: bool | None = None,
        removed: Sequence[str] | None = None,
        job_set: str | None = None,
        outbox: Source | None = None,
    ) -> None:
        if not isinstance(outbox, Source | None):
            raise TypeError(f"outbox is {outbox!r}: give a taskd.outbox.Outbox")
        if not isinstance(job_set, str | None):
            raise TypeError(f'job_set is {job_set!r}: give a name, such as "web"')
        if pool not in ("thread", "process") and not isinstance(pool, ProcessPool):
            raise ValueError(f'pool must be "thread", "process" or a taskd.ProcessPool, not {pool!r}')
        self._pool_options = ProcessPool() if pool == "process" else pool
        self._middleware, self._listeners = list(middleware), Listeners()
        self._job_set, self._outbox = job_set, outbox
        self._relay: Relay | None = None
        self._more_jobs: Json = {}
        """The jobs of Django's tasks."""
        self._finder: Finder | None = None
        self._declarer: Callable[[str], Json | None] = lambda name: None
        """Returns the declaration of a processor that stands for a task of Django."""
        self._app, self._url, self._slots = app, url, slots
        self._drain_timeout = None if drain_timeout is None else seconds(drain_timeout)
        self._profile: Json = {"name": name or socket.gethostname(), "tags": tags, "steps": True}
        self._profile |= {"announcesSteps": True, "undoesSteps": True, "checksSteps": True, "loadsValues": True}
        self._step_retry = checked_retry(step_retry)
        self._catch_up = catch_up is not None and checked_catch_up(catch_up)
        self._removed = () if removed is None else checked_removed(removed)
        if lost_after is not None:
            self._profile["silentMsMax"] = milliseconds(lost_after)
        if zone is not None:
            self._profile["zone"] = zone
        self._processors: dict[str, Processor[..., Any]] = {}
        self._destination, self._plain_json = Destination(app, url), plain_json
        self._loop: asyncio.AbstractEventLoop | None = None
        self._session: Session | None = None
        self._connecting: Future[None] = Future()
        """Is done when the part of the start that needs no server has succeeded."""
        self._ready: Future[None] = Future()
        self._draining = asyncio.Event()

    @property
    def tasks(self) -> list[Task[..., Any]]:
        """The tasks that were registered so far, for `Client.sync_jobs`."""
        return [each for each in self._processors.values() if isinstance(each, Task)]

    @overload
    def task[**P, R](
        self,
        function: Callable[Concatenate[Any, P], R],
        /,
        *,
        name: str | None = None,
        step_retry: Retry | None = None,
        catch_up: bool | None = None,
        removed: Sequence[str] | None = None,
        **settings: Unpack[TaskSettings],
    ) -> Task[P, R]: ...
    @overload
    def task[R](  # type: ignore[overload-cannot-match]
        self,
        function: Callable[..., R],
        /,
        *,
        name: str | None = None,
        step_retry: Retry | None = None,
        catch_up: bool | None = None,
        removed: Sequence[str] | None = None,
        **settings: Unpack[TaskSettings],
    ) -> Task[..., R]: ...
    @overload
    def task(
        self,
        /,
        *,
        name: str | None = None,
        step_retry: Retry | None = None,
        catch_up: bool | None = None,
        removed: Sequence[str] | None = None,
        **settings: Unpack[TaskSettings],
    ) -> TaskDecorator: ...
    @overload
    def task(
        self, /, *, batch: Batch, name: str | None = None, **settings: Unpack[TaskSettings]
    ) -> BatchTaskDecorator: ...
    def task(
        self,
        function: Any = None,
        /,
        *,
        name: str | None = None,
        step_retry: Retry | None = None,
        catch_up: bool | None = None,
        removed: Sequence[str] | None = None,
        batch: Batch | None = None,
        **settings: Unpack[TaskSettings],
    ) -> Any:
        """Registers a function as `processor` does, and returns a `Task`.

        The worker declares the settings to the server. They hold however a run began, unless its caller has set
        others. Only a call that gets the task applies `idempotency_key`, `start_within` and `delay`. With `cron`,
        `every`, `after_end` or `after`, the task has a job, which the worker stores when it starts.

        The arguments are checked against the function's parameters and annotations, at the submit and in the worker.
        """

        def register(function: Callable[..., Any]) -> Task[..., Any]:
            key = _name_of(function, name, "task")
            if isinstance(function, Task):
                function._check_app(self._app, "the worker")
            task: Task[..., Any] = Task(
                function, key, self._destination, settings, self._plain_json, batch=checked_batch(batch)
            )
            self._add(task, step_retry, catch_up, removed)
            return task

        return register if function is None else register(function)

    def attach[**P, R](
        self,
        task: Task[P, R],
        /,
        *,
        step_retry: Retry | None = None,
        catch_up: bool | None = None,
        removed: Sequence[str] | None = None,
    ) -> Callable[[Callable[..., Any]], Task[P, R]]:
        """Registers the decorated function for a task from `declare_task`, which keeps its types and settings."""
        if not isinstance(task, Task):
            raise TypeError(f"{task!r} is no task: write @worker.attach(task), with the result of @taskd.declare_task")
        task._check_app(self._app, "the worker")

        def register(function: Callable[..., Any]) -> Task[P, R]:
            attached = task._attached(function, self._destination)
            self._add(attached, step_retry, catch_up, removed)
            return attached

        return register

    @overload
    def processor[**P, R](
        self,
        function: Callable[Concatenate[Any, P], R],
        /,
        *,
        name: str | None = None,
        step_retry: Retry | None = None,
        catch_up: bool | None = None,
        removed: Sequence[str] | None = None,
        **options: Unpack[RunOptions],
    ) -> Processor[P, R]: ...
    @overload
    def processor[R](  # type: ignore[overload-cannot-match]
        self,
        function: Callable[..., R],
        /,
        *,
        name: str | None = None,
        step_retry: Retry | None = None,
        catch_up: bool | None = None,
        removed: Sequence[str] | None = None,
        **options: Unpack[RunOptions],
    ) -> Processor[..., R]: ...
    @overload
    def processor(
        self,
        /,
        *,
        name: str | None = None,
        step_retry: Retry | None = None,
        catch_up: bool | None = None,
        removed: Sequence[str] | None = None,
        **options: Unpack[RunOptions],
    ) -> Decorator: ...
    @overload
    def processor(
        self, /, *, batch: Batch, name: str | None = None, **options: Unpack[RunOptions]
    ) -> BatchDecorator: ...
    def processor(
        self,
        function: Any = None,
        /,
        *,
        name: str | None = None,
        step_retry: Retry | None = None,
        catch_up: bool | None = None,
        removed: Sequence[str] | None = None,
        batch: Batch | None = None,
        **options: Unpack[RunOptions],
    ) -> Any:
        """Registers a function under its own name, or under `name`. `options` hold for all its runs.

        It gets a `Context`, or an `AsyncContext` if it is `async`, and then the run's arguments: a JSON object as
        keyword arguments, and any other value except null as one argument. Plain functions run in threads.

        With `batch`, it gets a list of contexts and a list of their runs' arguments, and takes one slot. It returns a
        list with a result or an exception for each run.
        """

        def register(function: Callable[..., Any]) -> Processor[..., Any]:
            key = _name_of(function, name, "processor")
            if isinstance(function, Task):
                raise TypeError(f"{function.name!r} is a task: give it a function with @worker.attach(task)")
            processor: Processor[..., Any] = Processor(
                function, key, self._destination, options, self._plain_json, batch=checked_batch(batch)
            )
            self._add(processor, step_retry, catch_up, removed)
            return processor

        return register if function is None else register(function)

    def _add(
        self,
        processor: Processor[..., Any],
        step_retry: Retry | None,
        catch_up: bool | None,
        removed: Sequence[str] | None,
    ) -> None:
        name, kind = processor.name, "task" if isinstance(processor, Task) else "processor"
        if name in self._processors:
            raise ValueError(f"there are two {kind}s named {name!r}: give one of them another name")
        if self._loop is not None:
            raise RuntimeError(f"the worker has started: register {name!r} before that")
        if processor.batch and step_retry is not None:
            if isinstance(processor, Task):
                raise TypeError(f"task {name!r}: batch can't be combined with step_retry: leave one of them out")
            logger.warning("processor %r ignores step_retry, because a batch has no steps: leave it out", name)
        processor.step_retry = checked_retry(step_retry) or self._step_retry
        processor.catch_up = self._catch_up if catch_up is None else checked_catch_up(catch_up)
        processor.removed = self._removed if removed is None else checked_removed(removed)
        self._processors[name] = processor

    @overload
    def on[L: Listener](self, event: Event, /) -> Callable[[L], L]: ...
    @overload
    def on[L: Listener](self, event: Event, listener: L, /) -> L: ...
    def on(self, event: Event, listener: Listener | None = None, /) -> Any:
        """Calls `listener` each time the event occurs. Without a listener, returns a decorator.

        Each "started" `(attempt)` is followed by one of "completed" `(attempt, result)`, "failed" `(attempt, error)`,
        "stopped" `(attempt, cause)` and "suspended" `(attempt, throttled or None)`. Their listeners are called where
        the processor executes, and before the report. "ready" `()`, "error" `(error)` and "fatal" `(error)` are about
        the worker itself.

        A listener of an attempt sees the real exception, and the task sees the context variables that a listener for
        "started" sets. In a process pool, its variables are the child's, so a counter there doesn't reach the worker's
        process. If the child has died, or the thread doesn't stop, another thread of the worker calls the listener.

        "child_started" `()` occurs in each child of a process pool, before its first run. Open its connections there.

        A listener may be `async`. Its error is logged, and affects no run. But one in "child_started" fails that
        child's start.
        """
        known = self._listeners.of(event)
        if listener is None:
            return lambda listener: self.on(event, listener)
        if not callable(listener):
            raise TypeError(f"the listener for {event!r} is {listener!r}: give a function")
        self._set_listeners(event, (*known, listener))
        return listener

    def off(self, event: Event, listener: Listener, /) -> None:
        self._set_listeners(event, tuple(each for each in self._listeners.of(event) if each != listener))

    def _set_listeners(self, event: Event, listeners: tuple[Listener, ...]) -> None:
        if self._loop is not None and event in IN_CHILDREN and isinstance(self._pool_options, ProcessPool):
            raise RuntimeError(f"the worker has started its children: change the listeners for {event!r} before that")
        self._listeners.by_event[event] = listeners

    def _emit(self, event: Event, *details: object) -> Future[None] | None:
        if not self._listeners.of(event):
            return None
        loop = asyncio.get_running_loop()
        return start_daemon("taskd listener", lambda: self._listeners.emit(lambda: loop, event, *details))

    def set_slots(self, slots: int) -> None:
        """Changes `slots`, also while the worker runs. Returns at once; any thread may call it.

        Runs above a lower limit go on, and no other begins until there are fewer. The worker logs in again, which hands
        back the runs that it has taken ahead. A process pool starts or ends children.
        """
        batch_size = max((each.batch.size for each in self._processors.values() if each.batch), default=1)
        slots_max = min(_SLOTS_MAX, _RUNS_AT_ONCE_MAX // batch_size)
        if isinstance(slots, bool) or not isinstance(slots, int) or not 1 <= slots <= slots_max:
            raise InvalidRequest(f"slots is {slots!r}: give a whole number from 1 to {slots_max}")
        self._slots = slots
        if self._loop is not None:
            with contextlib.suppress(RuntimeError):  # The loop has closed.
                self._loop.call_soon_threadsafe(self._resize)

    def _resize(self) -> None:
        if self._session is not None and not self._draining.is_set():
            self._pool.resize(self._slots)
            self._session.resize(self._slots)

    def run(self) -> None:
        """Works until SIGTERM or SIGINT, and then drains. A second signal hands the runs back at once.

        Sets up logging to standard error, unless the program has configured it.
        """
        set_up_logging()
        previous = {each: signal.getsignal(each) for each in (signal.SIGTERM, signal.SIGINT)}

        def restore() -> None:
            while previous:
                signal.signal(*previous.popitem())

        async def main() -> None:
            serving = asyncio.create_task(self.serve())

            def stop(*_: object) -> None:
                serving.get_loop().call_soon_threadsafe(serving.cancel if self._draining.is_set() else self.drain)

            for each in previous:
                signal.signal(each, stop)
            try:
                with contextlib.suppress(asyncio.CancelledError):
                    await serving
            finally:
                restore()

        if hasattr(os, "register_at_fork"):  # With these handlers, a child of `multiprocessing` would ignore SIGTERM.
            os.register_at_fork(after_in_child=restore)
        run_loop(main)

    async def serve(self) -> None:
        """Works on the current event loop until `drain` has finished. Cancel it to hand the runs back at once.

        Outlasts outages of the server, and waits until the cluster's upgrade is complete. Raises if the server refuses
        the login, for example with `NotAllowed`.
        """
        self._refuse_second_start()
        refuse_start_on_import()
        if not self._processors:
            raise RuntimeError("the worker has no processors: decorate a function with @worker.task")
        profile = self._login_profile()
        self._http = AsyncHttp(Server(self._url))
        self._loop = asyncio.get_running_loop()
        self._pool = self._create_pool()
        await self._work(profile)

    def _copy_for(self, url: str) -> Self:
        """Returns a worker that has not started, for a test server. It uses threads, so that a test's mocks apply."""
        other = copy.copy(self)
        other._url, other._pool_options = url, "thread"
        other._loop, other._session, other._ready, other._draining = None, None, Future(), asyncio.Event()
        other._connecting = Future()
        return other

    def _create_pool(self) -> InThreads | InProcesses:
        if not isinstance(options := self._pool_options, ProcessPool):
            return InThreads(self._program())
        return InProcesses(self._program(), options.start_method, self._slots, self.drain)

    def _program(self) -> Program:
        pool = self._pool_options
        limits = (pool.runs_max, pool.memory_bytes_max) if isinstance(pool, ProcessPool) else (None, None)
        return Program(self, self._processors, self._middleware, *limits, listeners=self._listeners)

    def _declarations(self, names: Iterable[str]) -> Json:
        found = {name: self._processors[name] for name in names}
        made = {name: self._declarer(name) if (own := it._declared()) is None else own for name, it in found.items()}
        return {name: each for name, each in made.items() if each is not None}

    def _login_profile(self) -> Json:
        profile = {**self._profile, "processors": list(self._processors)}
        if declarations := self._declarations(self._processors):
            profile["tasks"] = with_fitting_schemas(declarations)
        if jobs := jobs_of(self._app, self.tasks) | self._more_jobs:
            profile["jobs"] = jobs
        if self._job_set is not None:
            profile["jobSet"] = self._job_set
        for task in self.tasks:
            _warn_of_small_batches(task)
        if batches := {name: batch_fields(each.batch) for name, each in self._processors.items() if each.batch}:
            profile["batches"] = batches
        return profile

    async def _work(self, profile: Json) -> None:
        execute = self._pool.execute
        session = self._session = Session(self._http, self._app, {**profile, "slots": self._slots}, execute)
        self._relay = Relay(self._outbox, self._http.server) if self._outbox else None
        tasks = [asyncio.create_task(self._keep(session)), asyncio.create_task(self._drain(session))]
        computing = {it.name: it for it in self.tasks if any(function_in(*each) for each in it._of_run.items())}
        if computing:
            tasks.append(asyncio.create_task(answer_preparations(self._http, session, computing)))
        if self._finder is not None:
            tasks.append(asyncio.create_task(self._add_late(session, self._finder)))
        try:
            done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            for task in done:
                task.result()
        finally:
            self._session = None
            for task in tasks:
                task.cancel()
            async with contextlib.AsyncExitStack() as stack:
                if self._relay:  # It ends last, because the draining runs may add rows.
                    stack.push_async_callback(self._relay.aclose)
                stack.push_async_callback(self._http.transport.aclose)
                stack.push_async_callback(session.log_out)
                stack.push_async_callback(self._pool.close)  # A child that ends may wake runs, which needs the login.
                await session.hand_back()

    def drain(self) -> None:
        """Takes no more runs, and ends the worker when its runs have ended. Returns at once; any thread may call it."""
        if self._loop is None:
            self._draining.set()
        elif not self._loop.is_closed():
            self._loop.call_soon_threadsafe(self._draining.set)

    @property
    def is_connected(self) -> bool:
        """For probes. False until the worker has logged in, while it has lost its server, and after `drain`."""
        session = self._session
        return session is not None and session.is_connected and not self._draining.is_set()

    def __enter__(self) -> Self:
        """Works in a background thread, and drains at the end of the block. Returns when the worker has logged in."""
        self._block = Block(self, self.serve, self.drain, self._ready)
        return self._block.__enter__()

    def __exit__(self, *_: object) -> None:
        self._block.__exit__()

    async def __aenter__(self) -> Self:
        """Like `with`, but on the current event loop."""
        self._block = Block(self, self.serve, self.drain, self._ready)
        return await self._block.__aenter__()

    async def __aexit__(self, *_: object) -> None:
        await self._block.__aexit__()

    def in_background(self) -> Block[Self]:
        """For `with` or `async with`. Like the worker itself there, but the block begins without waiting for a server.

        An error that needs no server is raised before the block. A later one that no retry mends, such as a refused
        token or declaration, is not raised: the worker stops, logs it, and emits the event "fatal".
        """
        self._refuse_second_start()
        return Block(self, self._serve_in_background, self.drain, self._connecting)

    async def _serve_in_background(self) -> None:
        try:
            await self.serve()
        except Exception as error:
            if not self._connecting.done():
                raise
            text = "the worker has stopped, and executes no runs: fix the error, then restart the program: %s"
            logger.error(text, error, exc_info=not isinstance(error, TaskdError))
            if emitted := self._emit("fatal", error):
                await asyncio.wrap_future(emitted)  # An `async` listener needs the loop.

    def _refuse_second_start(self) -> None:
        if self._loop is not None:
            raise RuntimeError("a worker can be started only once: create another one")

    async def _keep(self, session: Session) -> None:
        def logged_in() -> None:
            notices.end(has_started=True)
            self._logged_in()

        notices = StartNotices(
            ", ".join(each.address for each in self._http.server.endpoints),
            lambda: session.delay_cause if self._connecting.done() else "its child processes are starting",
        )
        try:
            await self._pool.open()
            self._connecting.set_result(None)
            await session.keep(logged_in, lambda error: self._emit("error", error))
        finally:
            notices.end(has_started=False)

    def _logged_in(self) -> None:
        if not self._ready.done():
            self._ready.set_result(None)
        self._emit("ready")

    async def _add_late(self, session: Session, finder: Finder) -> None:
        async for functions in find_processors(self._http, self._app, self._processors, finder):
            for name, function in functions.items():
                self._processors[name] = Processor(function, name, self._destination)
            self._pool.replace(self._program())
            try:
                declarations = self._declarations(functions)
            except InvalidRequest as error:
                logger.error("going on without the new declarations: %s", error)
                declarations = {}
            session.offer(list(self._processors), declarations)

    async def _drain(self, session: Session) -> None:
        await self._draining.wait()
        timeout = _DRAIN_SECONDS if self._drain_timeout is None else self._drain_timeout
        logger.info("draining: waiting up to %g s for %d runs", timeout, len(session.slots.executions))
        session.drain()
        with contextlib.suppress(asyncio.TimeoutError):
            await asyncio.wait_for(session.drained(), timeout)
        if self._drain_timeout is None:
            await session.hand_back_repeatable()


def _name_of(function: Callable[..., Any], name: str | None, decorator: str) -> str:
    if not callable(function):
        raise TypeError(f"{function!r} is no function: write @worker.{decorator}(name={function!r})")
    return name or function.__name__


def _warn_of_small_batches(task: Task[..., Any]) -> None:
    limit = task._settings.get("concurrency")
    if task.batch and isinstance(limit, int) and 0 < limit < task.batch.size:
        text = "task %r has concurrency %d, which counts runs, so the runs of one key never fill a batch of %d: %s"
        logger.warning(text, task.name, limit, task.batch.size, "raise it, or limit the calls with Batch(uses=…)")
