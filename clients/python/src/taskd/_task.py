"""A task: a processor whose settings hold however its run began, and whose arguments are checked.

The rules are those of src/model/declared-task.ts.
"""

import difflib
import functools
import inspect
from collections.abc import Awaitable, Callable, Coroutine, Iterable, Mapping, Sequence
from typing import Any, Concatenate, Protocol, Self, Unpack, overload

from ._annotations import signature_of
from ._answers import SentSignal
from ._batch import Batch, checked_batch
from ._declarations import declaration_of
from ._errors import InvalidRequest
from ._json_schema import signal_schemas
from ._model import (
    RUN_OVERLAPS,
    SCHEDULES,
    Debounce,
    Duration,
    FixedOptions,
    JobOptions,
    Json,
    RunOptions,
    ScheduleOptions,
    fields_of,
    function_in,
    with_defaults,
    with_names,
)
from ._origins import FROM_TASK, inherited
from ._payloads import Payload
from ._processor import Bound, Destination, Processor
from ._retry import Retry
from ._signal_types import SignalTypes


class TaskSettings(FixedOptions, ScheduleOptions, total=False):
    """The options of a submit and of a job. A function gets the run's arguments that it names, or a batch's item."""

    key: str | Callable[..., str | None] | None
    """Default: the task's name, if `concurrency`, `rate`, `share`, `ordered` or `overlap` needs a key."""
    labels: Mapping[str, str] | Callable[..., Mapping[str, str] | None] | None
    uses: Mapping[str, int] | Callable[..., Mapping[str, int] | None] | None
    idempotency_key: str | Callable[..., str | None] | None
    """It is stored as `NAME:KEY`, with the task's name, so that two tasks never share one. The task's job uses none."""
    idempotency_for: Duration
    """With 0, the key is free as soon as the run has ended, so that a signal starts the next run. Default: a day."""
    delay: Duration
    """The task's job doesn't use it."""
    debounce: Debounce | None
    """Its `key` may be a function. The task's job doesn't use it."""
    signals: Mapping[str, Any] | None
    """The type of each signal's value, by name. Senders and the worker refuse other names and wrong values."""


COMPUTABLE = ("key", "labels", "uses", "idempotency_key", "debounce")
"""A worker computes these for a run that began by name. Of `debounce`, it computes the key."""
_OF_RUNS = RunOptions.__optional_keys__ | {"idempotency_key"}
_REMEDIES = {
    "retry": "give attempts_max and delays",
    "max_retries": "did you mean attempts_max?",
    "run_at": "give it to the submit",
    "paused": "pause its job with update_job",
    "set": "give it to sync_jobs",
    "step_retry": "give it to worker.attach",
    "catch_up": "give it to worker.attach",
    "removed": "give it to worker.attach",
}


class Task[**P, R](Processor[P, R]):
    """What `@worker.task`, `@worker.attach` and `@declare_task` return."""

    _checks_arguments = True
    _declaration: Task[..., Any] | None = None
    """For an attached function: the task that has its types."""
    has_function = True
    """False for the result of `declare_task`, whose function only gives the types."""
    omit_unset = True
    """See `declare_task`."""
    _is_attached = False
    """A worker of this process has a function for this task."""

    def __init__(
        self,
        function: Callable[..., R],
        name: str,
        destination: Destination,
        settings: Mapping[str, Any],
        plain_json: bool = False,
        step_retry: Retry | None = None,
        batch: Batch | None = None,
    ) -> None:
        if isinstance(function, Task):
            raise TypeError(f"{function.name!r} is a task already: give it a function with @worker.attach(task)")
        super().__init__(function, name, destination, None, plain_json, step_retry, batch)
        self._declare(settings)

    @overload
    def run[T](self: Task[P, Coroutine[Any, Any, T]], /, *args: P.args, **kwargs: P.kwargs) -> T: ...
    @overload
    def run(self, /, *args: P.args, **kwargs: P.kwargs) -> R: ...
    def run(self, /, *args: Any, **kwargs: Any) -> Any:
        """Like `submit`, but waits for the run's end, and returns its result. Raises `RunFailed`, which has the run."""
        return self.result(self.submit(*args, **kwargs))

    @overload
    async def arun[T](self: Task[P, Coroutine[Any, Any, T]], /, *args: P.args, **kwargs: P.kwargs) -> T: ...
    @overload
    async def arun(self, /, *args: P.args, **kwargs: P.kwargs) -> R: ...
    async def arun(self, /, *args: Any, **kwargs: Any) -> Any:
        return await self.aresult(await self.asubmit(*args, **kwargs))

    def submit_many(self, arguments: Iterable[Any]) -> list[str]:
        """Like `Client.submit_many`. Each item has the arguments of one run, usually as a dict."""
        return self._destination.client.submit_many(self, arguments)

    async def asubmit_many(self, arguments: Iterable[Any]) -> list[str]:
        return await self._destination.async_client.submit_many(self, arguments)

    def signal(
        self,
        arguments: Any,
        name: str,
        value: Any = None,
        *,
        about: str | None = None,
        idempotency_key: str | None = None,
    ) -> SentSignal:
        """Sends a signal to the run that has the key of these arguments, and starts that run if the key is free."""
        client = self._destination.client
        return client.signal(self, arguments, name, value, about=about, idempotency_key=idempotency_key)

    async def asignal(
        self,
        arguments: Any,
        name: str,
        value: Any = None,
        *,
        about: str | None = None,
        idempotency_key: str | None = None,
    ) -> SentSignal:
        client = self._destination.async_client
        return await client.signal(self, arguments, name, value, about=about, idempotency_key=idempotency_key)

    def ask(
        self,
        arguments: Any,
        name: str,
        value: Any = None,
        *,
        about: str | None = None,
        idempotency_key: str | None = None,
        timeout: Duration | None = None,
        returns: Any = None,
    ) -> Any:
        """Like `signal`, but waits for the flow's reply, and returns it. See `Client.ask`."""
        client, key = self._destination.client, idempotency_key
        return client.ask(
            self, arguments, name, value, about=about, idempotency_key=key, timeout=timeout, returns=returns
        )

    async def aask(
        self,
        arguments: Any,
        name: str,
        value: Any = None,
        *,
        about: str | None = None,
        idempotency_key: str | None = None,
        timeout: Duration | None = None,
        returns: Any = None,
    ) -> Any:
        client, key = self._destination.async_client, idempotency_key
        return await client.ask(
            self, arguments, name, value, about=about, idempotency_key=key, timeout=timeout, returns=returns
        )

    def _bind(self, arguments: Payload) -> Bound:
        try:
            args, kwargs = self._signature.bind(arguments)
            return args, self._signature.completed(args, kwargs)
        except InvalidRequest as error:
            raise InvalidRequest(f"task {self.name!r}: {error}") from None

    def _declare(self, given: Mapping[str, Any]) -> None:
        """Checks the settings, and divides them between a submit and the job. The server checks their ranges."""
        if given.get("signals") is not None:
            if self.batch:
                raise TypeError(f"task {self.name!r}: batch can't be combined with signals: leave one of them out")
            self._signals = SignalTypes(self.name, given["signals"], self.function)
        try:
            given = with_names(given, self._app)
        except InvalidRequest as error:
            raise InvalidRequest(f"task {self.name!r}: {error}") from None
        for name, value in given.items():
            self._check_setting(name, value)
        self._settings = settings = {name: each for name, each in given.items() if each is not None}
        self._of_run = {name: each for name, each in settings.items() if name in _OF_RUNS}
        self._of_job = {name: each for name, each in settings.items() if name in JobOptions.__optional_keys__}
        if settings.get("overlap") not in RUN_OVERLAPS:
            self._of_run.pop("overlap", None)
        if any(map(settings.get, ("concurrency", "rate", "share", "ordered"))):
            self._of_job.setdefault("key", self.name)
        if "key" in self._of_job or "overlap" in self._of_run:
            self._of_run.setdefault("key", self.name)
        self._has_schedule = not settings.keys().isdisjoint(SCHEDULES)
        if not self._has_schedule and (only_of_job := self._of_job.keys() - self._of_run.keys()):
            what = f"overlap {settings['overlap']!r}" if min(only_of_job) == "overlap" else min(only_of_job)
            remedy = "add cron, every, after_end or after, or leave it out"
            raise InvalidRequest(f"task {self.name!r}: {what} is only for a task with a schedule: {remedy}")

    def _check_setting(self, name: str, value: Any) -> None:
        if name not in (known := TaskSettings.__optional_keys__):
            similar = [f"did you mean {each}?" for each in difflib.get_close_matches(name, known, 1)]
            remedy = _REMEDIES.get(name) or "".join(similar) or f"use {', '.join(sorted(known))}"
            raise TypeError(f"task {self.name!r}: there is no option {name!r}: {remedy}")
        if not callable(value):
            try:
                fields_of({name: value})
            except (InvalidRequest, TypeError) as error:
                raise InvalidRequest(f"task {self.name!r}: {name} is invalid: {error}") from None
        if (function := function_in(name, value)) is None:
            return
        if name == "debounce" and function is value:
            raise TypeError(f"task {self.name!r}: debounce is a function: write taskd.Debounce(key=function, delay=5)")
        if name not in COMPUTABLE or inspect.iscoroutinefunction(function):
            remedy = f"only {', '.join(COMPUTABLE)} can be computed, and not with async"
            raise TypeError(f"task {self.name!r}: {name} is a function: {remedy}")
        if (names := self._signature.parameter_names) is not None:
            wanted = signature_of(function)
            try:
                wanted.bind(**dict.fromkeys(names & wanted.parameters.keys()))
            except TypeError as error:
                remedy = f"name its parameters after those of the task ({', '.join(sorted(names))})"
                raise TypeError(f"task {self.name!r}: the function for {name} is {error}: {remedy}") from None

    def _attached(self, function: Callable[..., Any], destination: Destination) -> Self:
        """Returns a copy that executes `function`, with the types and the settings of this task."""
        if isinstance(function, Processor):
            function = function.function
        declared = self._signature.parameter_names
        own = Processor(function, self.name, destination, batch=self.batch)._signature.parameter_names
        if declared is not None and own is not None and own != declared:
            cause = f"its function takes ({', '.join(sorted(own))}) after the context"
            raise TypeError(f"task {self.name!r}: {cause}: give it the parameters ({', '.join(sorted(declared))})")
        self._is_attached = True
        attached = self.options()
        functools.update_wrapper(attached, function, updated=())
        vars(attached).update(function=function, has_function=True)
        attached._destination, attached._declaration = destination, self._declaration or self
        return attached

    def _without_settings(self) -> Self:
        """Returns a copy for a child process, which needs only `signals`. Functions often can't be pickled."""
        bare = self.options()
        bare._options, bare._settings = {}, {"signals": self._settings.get("signals")}
        return bare

    def _declared(self) -> Json:
        declaration = declaration_of(self._app, self.name, self._of_run, self._signature.schema())
        if self._signals is None:
            return declaration
        schemas = signal_schemas(self._signals.annotations())
        return declaration | {"signals": self._signals.names} | ({"signalSchemas": schemas} if schemas else {})

    def _run_options(self, arguments: Any, options: Mapping[str, Any]) -> Any:
        arguments, bound = self._carried(arguments)
        own, given = self._computed(self._of_run, bound), self._merged(self._options, options)
        if not given.get("idempotency_key", own.get("idempotency_key")):
            own.pop("idempotency_for", None)
        return {**self._overridden(own, given), "arguments": arguments}

    def _job_options(self, options: Mapping[str, Any]) -> dict[str, Any]:
        options = self._with_own_for_job(options)
        try:
            arguments, bound = self._carried(options.get("arguments", self._of_job.get("arguments")), is_job=True)
            own = self._computed(self._of_job, bound)
        except InvalidRequest as error:
            remedy = "these are the arguments of its schedule: set them in the option arguments"
            raise InvalidRequest(f"{error} ({remedy})") from None
        return self._overridden(own, options) | ({} if arguments.json is None else {"arguments": arguments})

    def _carried(self, arguments: Any, *, is_job: bool = False) -> tuple[Payload, Bound]:
        payload, bound = super()._carried(arguments, is_job=is_job)
        # The schema of a worker in another language expects an object.
        return Payload({}) if payload.json is None and self._signature.takes_keywords else payload, bound

    def _has_python_workers(self, *, is_job: bool = False) -> bool:
        # All processes must store the same job, whether or not they have the function.
        return self.omit_unset or (self._is_attached and not is_job)

    def _overridden(self, own: Json, given: Mapping[str, Any]) -> Json:
        values = {name: each for name, each in own.items() if each is not None}
        return {**self._merged(values, given), FROM_TASK: inherited(own, given)}

    def _computed(self, settings: Mapping[str, Any], bound: Bound) -> Json:
        """Replaces the functions in `settings`."""
        values = {
            name: self._signature.compute(each, *bound) if callable(each) else each for name, each in settings.items()
        }
        if function := function_in("debounce", values.get("debounce")):
            values["debounce"] = {**values["debounce"], "key": self._signature.compute(function, *bound)}
        if isinstance(key := values.get("idempotency_key"), str) and key:
            values["idempotency_key"] = f"{self.name}:{key}"
        return values

    def _merged(self, defaults: Mapping[str, Any], options: Mapping[str, Any]) -> Any:
        merged = with_defaults(defaults, options)
        if isinstance(defaults.get("uses"), Mapping) and isinstance(options.get("uses"), Mapping):
            merged["uses"] = {**defaults["uses"], **options["uses"]}
        if "run_at" in options and "delay" not in options:
            merged.pop("delay", None)
        return merged

    def _reduced(self, to: Destination, state: dict[str, Any]) -> tuple[Any, ...]:
        made = (self._declaration or self.function, self.name, to, self._settings, self.plain_json, self.batch)
        return _unpickled, made, {**state, "_options": self._options, "_declaration": self._declaration}


def _unpickled(
    typed: Callable[..., Any], name: str, to: Destination, settings: Json, plain_json: bool, batch: Batch | None
) -> Task[..., Any]:
    return Task(typed.function if isinstance(typed, Task) else typed, name, to, settings, plain_json, None, batch)


class TaskDecorator(Protocol):
    @overload
    def __call__[**P, T](self, function: Callable[Concatenate[Any, P], T], /) -> Task[P, T]: ...
    @overload  # mypy can't take a named `ctx` off a function with `**kwargs`.
    def __call__[T](self, function: Callable[..., T], /) -> Task[..., T]: ...  # type: ignore[overload-cannot-match]


class BatchTaskDecorator(Protocol):
    """The result has the types of one run, as for `BatchDecorator`."""

    @overload
    def __call__[Item, T](
        self, function: Callable[[Any, list[Item]], Awaitable[Sequence[T | BaseException]]], /
    ) -> Task[[Item], T]: ...
    @overload
    def __call__[Item, T](
        self, function: Callable[[Any, list[Item]], Sequence[T | BaseException]], /
    ) -> Task[[Item], T]: ...


@overload
def declare_task(
    app: str, *, name: str | None = None, omit_unset: bool = False, **settings: Unpack[TaskSettings]
) -> TaskDecorator: ...
@overload
def declare_task(
    app: str, *, batch: Batch, name: str | None = None, omit_unset: bool = False, **settings: Unpack[TaskSettings]
) -> BatchTaskDecorator: ...
def declare_task(
    app: str,
    *,
    name: str | None = None,
    batch: Batch | None = None,
    omit_unset: bool = False,
    **settings: Unpack[TaskSettings],
) -> Any:
    """Like `@worker.task`, but the function only gives the task's name and types, and is never executed.

    A program that submits the task then imports no code of the worker. That adds the function with `@worker.attach`.

    With `omit_unset=True`, the JSON lacks the unset fields of a model. Without it, a process that hasn't attached the
    task sends all fields, since a worker in another language may lack their defaults. Python gets them unset anyway.
    """
    if not isinstance(app, str):
        raise TypeError(f'the app of declare_task is {app!r}: write @taskd.declare_task("mail")')

    def declare(function: Callable[..., Any]) -> Task[..., Any]:
        key, checked = name or function.__name__, checked_batch(batch)
        task: Task[..., Any] = Task(function, key, Destination(app), settings, batch=checked)
        task.has_function, task.omit_unset = False, omit_unset
        return task

    return declare
