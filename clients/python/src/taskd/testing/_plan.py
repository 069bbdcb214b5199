"""What a test wants executed, and the request with which the server begins it."""

import contextlib
import functools
import inspect
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from .._batch import batch_fields
from .._context import AsyncContext
from .._errors import InvalidRequest
from .._model import Duration, Json, fields_of, milliseconds
from .._packing import pack
from .._payloads import Payload
from .._processor import Destination, Processor
from .._submissions import body_of
from .._task import Task


@dataclass(frozen=True)
class Signal:
    """A signal that arrives `after` this time from the start of the run."""

    name: str
    value: Any = None
    after: Duration = 0
    about: str | None = None


class Plan:
    """`items` has the arguments of each run. `options` are those of `run_processor` or `run_batch`."""

    def __init__(
        self, given: Callable[..., Any], items: Sequence[Any], options: Mapping[str, Any], *, is_batch: bool = False
    ) -> None:
        self.processor = _with_function(
            given if isinstance(given, Processor) else Processor(given, "test", Destination("test"))
        )
        self.options, self.is_batch = options, is_batch
        self.children = {name: _child(name, each) for name, each in options.get("children", {}).items()}
        self.signals: dict[int, Signal] = dict(enumerate(options.get("signals", ())))
        """By their indexes. Those of `drive` are added."""
        retries = options.get("retries", "drive" in options)
        if "drive" in options and not callable(options["drive"]):
            raise TypeError(f"drive is {options['drive']!r}: give a function that takes the run")
        if "drive" in options and not retries:
            raise TypeError("drive needs a run that goes on after a failure: leave out retries")
        self.tasks = {
            name: each
            for name, each in self.children.items()
            if retries and isinstance(each, Task) and each.name == name
        }
        """The children whose settings the scheduler gives to a call that lacks them."""
        everyone = {**self.children, self.processor.name: self.processor}
        self.opening: Json = {
            "app": self.processor._app,
            "startMs": time.time_ns() // 1_000_000,
            "runs": [self._submission(each) for each in items],
            "values": [
                self.signal_fields(each) | {"afterMs": milliseconds(each.after)} for each in self.signals.values()
            ],
            "children": list(self.children),
            "tasks": {name: each._declared() for name, each in self.tasks.items()},
            "batches": {name: batch_fields(each.batch) for name, each in everyone.items() if each.batch},
            "attempt": options.get("attempt", 1),
            "retries": retries,
            "isDriven": "drive" in options,
        }
        if "budgets" in options:
            self.opening["budgets"] = {name: fields_of(each) for name, each in options["budgets"].items()}

    def signal_fields(self, signal: Signal, *, is_for_child: bool = False) -> Json:
        payload = _packed(signal) if is_for_child else self._carried(signal)
        return {"name": signal.name, **payload.fields("value")} | (
            {} if signal.about is None else {"about": signal.about}
        )

    def argument_fields(self, arguments: Any, *, is_for_child: bool) -> Json:
        payload = pack(arguments, "arguments") if is_for_child else self.processor._carried(arguments)[0]
        return payload.fields("arguments")

    def _carried(self, signal: Signal) -> Payload:
        try:
            return self.processor._carried_signal(signal.name, signal.value)
        except InvalidRequest:
            types, payload = self.processor._signals, _packed(signal)
            if types is None or _accepts(functools.partial(types.convert, signal.name), payload):
                raise
            return payload  # The wait refuses this value too.

    def _submission(self, arguments: Any) -> Json:
        processor = self.processor
        run: Any = {
            name: self.options[name] for name in ("attempts_max", "finish_within", "labels") if name in self.options
        }
        try:
            run = processor._run_options(arguments, run)
        except InvalidRequest:
            run["arguments"] = pack(arguments, "arguments")
            if isinstance(processor, Task) and _accepts(processor.bind, run["arguments"]):
                raise
            # The execution refuses these arguments too, and fails only their run.
        return body_of({**run, "processor": processor.name}, processor._app)  # type: ignore[typeddict-item]


def _packed(signal: Signal) -> Payload:
    return pack(signal.value, f"the value of signal {signal.name!r}")


def _accepts(convert: Callable[[Payload], object], payload: Payload) -> bool:
    with contextlib.suppress(InvalidRequest):
        convert(payload)
        return True
    return False


def _with_function(processor: Processor[..., Any]) -> Processor[..., Any]:
    if isinstance(processor, Task) and not processor.has_function:
        raise TypeError(f"task {processor.name!r} has no function: test the one that @worker.attach returns")
    return processor


def _child(name: str, given: Callable[..., Any]) -> Processor[..., Any]:
    """A mock executes on the event loop, so the mocks of a test take turns."""
    if isinstance(given, Processor):
        return _with_function(given)

    async def mock(ctx: AsyncContext, /, *_: Any, **__: Any) -> Any:
        result = given(Payload.of(ctx.raw, "arguments").value("arguments"))
        return await result if inspect.isawaitable(result) else result

    return Processor(mock, name, Destination("test"), plain_json=True)
