"""A registered function: it converts the arguments of its runs, and submits runs of itself."""

import functools
import inspect
import sys
from collections.abc import Awaitable, Callable, Coroutine, Mapping, Sequence
from inspect import Parameter
from types import UnionType
from typing import (
    TYPE_CHECKING,
    Any,
    Concatenate,
    Final,
    Protocol,
    Self,
    Union,
    Unpack,
    get_args,
    get_origin,
    overload,
)

from ._annotations import evaluated, locals_around, result_type, signature_of
from ._batch import Batch
from ._client import AsyncClient, Client
from ._declarations import declaration_of
from ._errors import InvalidRequest
from ._json_schema import Schemas, has_fields
from ._model import Duration, JobOptions, Json, RunOptions, with_defaults
from ._origins import with_switched_off
from ._packing import pack
from ._payloads import Lost, Payload, not_arrived
from ._retry import Retry
from ._sending import carried
from ._submittable import Submittable
from ._values import Converter, UnknownClass

Bound = tuple[tuple[Any, ...], dict[str, Any]]

_VARIADIC = (Parameter.VAR_POSITIONAL, Parameter.VAR_KEYWORD)


class Destination:
    """Where the processors of a worker submit their runs. The clients are created at their first use."""

    def __init__(self, app: str, url: Any = None) -> None:
        self.app, self.url = app, url

    @functools.cached_property
    def client(self) -> Client:
        return Client(self.url)

    @functools.cached_property
    def async_client(self) -> AsyncClient:
        return AsyncClient(self.url)


class Processor[**P, R](Submittable[R]):
    """What `@worker.processor` returns. Calling it calls the function."""

    __name__: str
    __qualname__: str
    _checks_arguments = False

    def __init__(
        self,
        function: Callable[Concatenate[Any, P], R],
        name: str,
        destination: Destination,
        options: RunOptions | None = None,
        plain_json: bool = False,
        step_retry: Retry | None = None,
        batch: Batch | None = None,
    ) -> None:
        # `Final` keeps `R` covariant.
        self.function: Final[Callable[..., R]] = function.function if isinstance(function, Processor) else function
        functools.update_wrapper(self, self.function, updated=())
        self.name, self.plain_json, self._destination = name, plain_json, destination
        self._options, self.step_retry = _checked(options or {}), step_retry
        self.batch, self.catch_up = batch, False
        self.removed: tuple[str, ...] = ()
        kind = _Signature if batch is None else _BatchSignature
        self._signature = kind(self.function, plain_json, self._checks_arguments)

    @property
    def _skippable(self) -> tuple[str, ...]:
        """The stored steps that the code need not ask for."""
        return ("*",) if self.catch_up else self.removed

    def __call__(self, ctx: Any, /, *args: P.args, **kwargs: P.kwargs) -> R:
        return self.function(ctx, *args, **kwargs)

    if not TYPE_CHECKING:  # It stands in for the function, also for `inspect.iscoroutinefunction` and `pickle`.

        def __call__(self, /, *args, **kwargs):
            return self.function(*args, **kwargs)

        def __getattr__(self, name):
            return getattr(self.function, name)

        def __reduce__(self):
            if getattr(sys.modules.get(self.__module__), getattr(self, "__qualname__", ""), None) is self:
                return self.__qualname__
            to = Destination(self._destination.app, self._destination.url)
            state = {name: each for name, each in vars(self).items() if not name.startswith("_")}
            return self._reduced(to, state)

    def options(self, *, idempotency_key: str | None = None, **options: Unpack[RunOptions]) -> Self:
        """Returns a copy whose `submit` uses these options, and the defaults for all others."""
        key = {} if idempotency_key is None else {"idempotency_key": idempotency_key}
        changed = object.__new__(type(self))
        vars(changed).update(vars(self), _options={**self._merged(self._options, _checked(options)), **key})
        return changed

    def submit(self, /, *args: P.args, **kwargs: P.kwargs) -> str:
        """Submits a run with the function's arguments after `ctx`, or with one item of a batch. Returns its id."""
        to, options = self._destination, self._run_options(self._signature.arguments_of(args, kwargs), {})
        return to.client.submit(to.app, self.name, options.pop("arguments"), **options)

    async def asubmit(self, /, *args: P.args, **kwargs: P.kwargs) -> str:
        to, options = self._destination, self._run_options(self._signature.arguments_of(args, kwargs), {})
        return await to.async_client.submit(to.app, self.name, options.pop("arguments"), **options)

    @overload
    def result[T](self: Processor[P, Coroutine[Any, Any, T]], run_id: str, *, timeout: Duration | None = None) -> T: ...
    @overload
    def result(self, run_id: str, *, timeout: Duration | None = None) -> R: ...
    def result(self, run_id: str, *, timeout: Duration | None = None) -> Any:
        """Like `Client.result`, but converts the result to the function's return type.

        Raises `Conflict` for the run of another processor.
        """
        return self._result(self._destination.client._result_of(self.name, run_id, timeout))

    @overload
    async def aresult[T](
        self: Processor[P, Coroutine[Any, Any, T]], run_id: str, *, timeout: Duration | None = None
    ) -> T: ...
    @overload
    async def aresult(self, run_id: str, *, timeout: Duration | None = None) -> R: ...
    async def aresult(self, run_id: str, *, timeout: Duration | None = None) -> Any:
        return self._result(await self._destination.async_client._result_of(self.name, run_id, timeout))

    def bind(self, arguments: Any) -> tuple[tuple[Any, ...], dict[str, Any]]:
        """Converts a run's JSON to the function's arguments after `ctx`. Raises `InvalidRequest` if one doesn't fit."""
        return self._bind(arguments if isinstance(arguments, Payload) else Payload(arguments))

    def _bind(self, arguments: Payload) -> Bound:
        return self._signature.bind(arguments)

    @property
    def _app(self) -> str:
        return self._destination.app

    def _declared(self) -> Json | None:
        """Returns the declaration for the worker's login. A processor without options has none."""
        options = {name: each for name, each in self._options.items() if name != "run_at"}
        return declaration_of(self._app, self.name, options, None) or None

    def _run_options(self, arguments: Any, options: Mapping[str, Any]) -> Any:
        return with_switched_off({**self._merged(self._options, options), "arguments": self._carried(arguments)[0]})

    def _job_options(self, options: Mapping[str, Any]) -> dict[str, Any]:
        arguments, _ = self._carried(options.get("arguments"), is_job=True)
        job = with_switched_off(self._with_own_for_job(options))
        return job | ({} if arguments.json is None else {"arguments": arguments})

    def _with_own_for_job(self, options: Mapping[str, Any]) -> dict[str, Any]:
        own = {name: each for name, each in self._options.items() if name in JobOptions.__optional_keys__}
        return dict(self._merged(own, options))

    def _carried(self, arguments: Any, *, is_job: bool = False) -> tuple[Payload, Bound]:
        """Returns the arguments to send, and what the worker will bind. Raises if it would refuse or change them.

        A job's arguments get no generated fields, because each of its runs needs its own.
        """
        if self.plain_json:
            return (payload := pack(arguments, "arguments", "note")), self._bind(payload)
        return carried(
            arguments,
            "arguments",
            self._bind,
            completes=not is_job,
            omits_unset=self._has_python_workers(is_job=is_job),
            counterpart=self._signature.counterpart,
        )

    def _result(self, payload: Payload) -> Any:
        return self._signature.result_of(payload)

    def _merged(self, defaults: Mapping[str, Any], options: Mapping[str, Any]) -> Any:
        return with_defaults(defaults, options)

    def _reduced(self, to: Destination, state: dict[str, Any]) -> tuple[Any, ...]:
        return Processor, (self.function, self.name, to, self._options, self.plain_json, None, self.batch), state


class Decorator(Protocol):
    @overload
    def __call__[**P, T](self, function: Callable[Concatenate[Any, P], T], /) -> Processor[P, T]: ...
    @overload  # mypy can't take a named `ctx` off a function with `**kwargs`.
    def __call__[T](self, function: Callable[..., T], /) -> Processor[..., T]: ...  # type: ignore[overload-cannot-match]


class BatchDecorator(Protocol):
    """The result has the types of one run: `submit` takes an item, and `result` returns its value."""

    @overload
    def __call__[Item, T](
        self, function: Callable[[Any, list[Item]], Awaitable[Sequence[T | BaseException]]], /
    ) -> Processor[[Item], T]: ...
    @overload
    def __call__[Item, T](
        self, function: Callable[[Any, list[Item]], Sequence[T | BaseException]], /
    ) -> Processor[[Item], T]: ...


def _checked(options: RunOptions) -> RunOptions:
    if unknown := options.keys() - RunOptions.__optional_keys__:
        raise TypeError(f"there is no option {min(unknown)!r}: use {', '.join(sorted(RunOptions.__optional_keys__))}")
    return options


class _Signature:
    """The parameters after `ctx`. Annotations are evaluated at their first use, when all modules are imported."""

    def __init__(self, function: Callable[..., Any], plain_json: bool, checks_plain: bool) -> None:
        self._function, self._is_plain = function, plain_json
        self._names = locals_around(function)
        self._converter = Converter(self._names, checks_plain=checks_plain)
        self._result_converter = Converter(self._names)
        self._types: dict[str, Any] = {}
        try:
            found = list(signature_of(function).parameters.values())
        except TypeError, ValueError:  # Some built-in functions have no signature.
            found = [Parameter(kind.name, kind) for kind in _VARIADIC]
        self._all = found if found and found[0].kind in _VARIADIC else found[1:]
        self._named = {each.name: each for each in self._all if each.kind not in _VARIADIC}
        self._sentinels = [(each.name, each.default) for each in self._all if type(each.default) is sentinel]
        """Passing such a default is the same as leaving the argument out."""
        self._positional = [each.name for each in self._all if each.kind <= Parameter.POSITIONAL_OR_KEYWORD]
        self._others = next((each for each in self._all if each.kind is Parameter.VAR_KEYWORD), None)
        self._given_names = functools.lru_cache(64)(self._names_in_call)

    def _names_in_call(self, count: int, keywords: tuple[str, ...]) -> frozenset[str]:
        """Returns the parameters that get a value in a call of this form. Raises `TypeError` if it doesn't fit."""
        return frozenset(inspect.Signature(self._all).bind(*range(count), **dict.fromkeys(keywords)).arguments)

    def arguments_of(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> Any:
        # A decorator may add arguments of its own.
        if not hasattr(self._function, "__wrapped__"):
            self._given_names(len(args), tuple(kwargs))
        if len(args) > len(self._positional):
            raise TypeError("the arguments of a run need names: pass them as keywords, or pass a list instead of *args")
        given = dict(zip(self._positional, args, strict=False), **kwargs)
        for name, default in self._sentinels:
            if given.get(name) is default:
                del given[name]
        return given or None

    def bind(self, given: Payload) -> Bound:
        given = self._readable(given)
        if given.json is given.types is None:
            return (), {}
        if self._is_one_value(given):
            return (self._convert(given, *((self._all[0], self._all[0].name) if self._all else (None, ""))),), {}
        members = given.members("arguments").items()
        kwargs = {name: self._convert(each, self._named.get(name, self._others), name) for name, each in members}
        for name, what in given.missing().items() if given.types is not None else ():
            if name in self._named and name not in kwargs:  # Its default would hide the loss.
                kwargs[name] = Lost(not_arrived(f"the argument {name}", what, "send its value in a field"))
        names = [each.name for each in self._all if each.kind is Parameter.POSITIONAL_ONLY and each.name in kwargs]
        return tuple(map(kwargs.pop, names)), kwargs

    def counterpart(self, given: Payload, bound: Bound) -> Any:
        """Returns what `given` has become in the result of `bind`."""
        args, kwargs = bound
        if args and self._is_one_value(given):
            return args[0]
        arrived = dict(zip(self._positional, args, strict=False), **kwargs)
        return {name: arrived[name] for name in given.json or () if name in arrived}

    @property
    def takes_keywords(self) -> bool:
        return bool(self._named or self._others)

    @property
    def parameter_names(self) -> set[str] | None:
        """None if the function may take any name. A decorator may add arguments of its own, or take some away."""
        return None if self._others or hasattr(self._function, "__wrapped__") else set(self._named)

    def completed(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> dict[str, Any]:
        """Returns `kwargs` with the defaults. Raises `InvalidRequest` if an argument is missing or unknown."""
        if hasattr(self._function, "__wrapped__"):
            return kwargs
        try:
            given = self._given_names(len(args), tuple(kwargs))
        except TypeError as error:
            raise InvalidRequest(f"{error}: its arguments are ({', '.join(self._named)})") from None
        lacking = (each for each in self._named.values() if each.name not in given)
        return {each.name: each.default for each in lacking if each.kind is not each.POSITIONAL_ONLY} | kwargs

    def compute(self, function: Callable[..., Any], args: tuple[Any, ...], kwargs: dict[str, Any]) -> Any:
        """Calls the function of a setting with those of a run's arguments that it names."""
        named = {name: each.default for name, each in self._named.items() if each.default is not each.empty}
        named.update(zip(self._positional, args, strict=False), **kwargs)
        wanted = signature_of(function).parameters
        takes_all = any(each.kind is each.VAR_KEYWORD for each in wanted.values())
        return function(**{name: each for name, each in named.items() if takes_all or name in wanted})

    def schema(self) -> Json | None:
        """None if a decorator may change the parameters."""
        if hasattr(self._function, "__wrapped__"):
            return None
        schemas = Schemas()
        schema = schemas.of_keywords(self._all, self._written_type)
        if len(self._all) == 1 and schema["required"] and has_fields(only := schema["properties"][self._all[0].name]):
            schema["x-alternative"] = only  # See `_is_one_value`.
        return schemas.whole(schema)

    def result_of(self, payload: Payload) -> Any:
        return self._result_converter.convert(self._readable(payload).where("lost"), self.result_type(), "the result")

    def result_type(self) -> Any:
        if "return" not in self._types:
            self._types["return"] = Any if self._is_plain else result_type(self._function, self._names)
        return self._types["return"]

    def _readable(self, payload: Payload) -> Payload:
        return Payload(payload.json) if self._is_plain else payload

    def _is_one_value(self, given: Payload) -> bool:
        """Returns True if this is the only parameter's value, as after `client.submit(app, name, Order(…))`."""
        if not isinstance(given.json, dict) or (given.types is not None and given.details("bytes") is not None):
            return True
        if len(self._all) != 1 or hasattr(self._function, "__wrapped__"):
            return False
        only = self._all[0]
        is_missing = (
            only.kind <= Parameter.POSITIONAL_OR_KEYWORD and only.default is only.empty and only.name not in given.json
        )
        return is_missing and not self._converter.is_plain(self._type_of(only))

    def _convert(self, given: Payload, parameter: Parameter | None, name: str) -> Any:
        field = f"the argument {name}".rstrip()
        if parameter is None or given.json is parameter.default is None:
            return given.where("json").value(field)
        try:
            return self._converter.convert(given, self._type_of(parameter), field)
        except UnknownClass:
            if hasattr(self._function, "__wrapped__"):  # A decorator may load the object, for example by its id.
                return given.value(field)
            raise

    def _type_of(self, parameter: Parameter) -> Any:
        if parameter.name not in self._types:
            self._types[parameter.name] = self._written_type(parameter)
        return self._types[parameter.name]

    def _written_type(self, parameter: Parameter) -> Any:
        return evaluated(Any if self._is_plain else parameter.annotation, self._function, self._names)


class _BatchSignature(_Signature):
    """The arguments of a run are one item of the function's list, and its result is one item of the returned list."""

    def __init__(self, function: Callable[..., Any], plain_json: bool, checks_plain: bool) -> None:
        super().__init__(function, plain_json, checks_plain)
        try:
            inspect.Signature(self._all).bind([])
        except TypeError:
            if not self._all or not hasattr(function, "__wrapped__"):  # A decorator may add arguments of its own.
                raise TypeError("a batch processor gets two lists: give it the parameters (contexts, items)") from None

    def arguments_of(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> Any:
        if len(args) != 1 or kwargs:
            raise TypeError("a run of a batch processor has one item: pass it alone, and without a name")
        return args[0]

    def bind(self, given: Payload) -> Bound:
        item_type = _item_type(self._type_of(self._all[0]))
        return (self._converter.convert(self._readable(given), item_type, "the item"),), {}

    def counterpart(self, given: Payload, bound: Bound) -> Any:
        return bound[0][0]

    @property
    def takes_keywords(self) -> bool:
        return False

    @property
    def parameter_names(self) -> set[str] | None:
        return None

    def completed(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> dict[str, Any]:
        return kwargs

    def compute(self, function: Callable[..., Any], args: tuple[Any, ...], kwargs: dict[str, Any]) -> Any:
        return function(*args)

    def schema(self) -> Json | None:
        schemas = Schemas()
        return schemas.whole(schemas.of(_item_type(self._written_type(self._all[0]))))

    def result_type(self) -> Any:
        if "return" not in self._types:
            item = Any if self._is_plain else _item_type(result_type(self._function, self._names))
            kinds = get_args(item) if get_origin(item) in (Union, UnionType) else (item,)
            values = tuple(each for each in kinds if not (isinstance(each, type) and BaseException in each.__mro__))
            self._types["return"] = Union[values or Any]  # noqa: UP007
        return self._types["return"]


def _item_type(annotation: Any) -> Any:
    return (*get_args(annotation), Any)[0]


def checked_catch_up(given: object) -> bool:
    if not isinstance(given, bool):
        raise TypeError(f"catch_up is {given!r}: give True or False")
    return given
