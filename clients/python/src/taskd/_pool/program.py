"""What a pool executes, and how a spawned child finds the same functions."""

import importlib
import logging
import multiprocessing.spawn
import os
import pickle
import sys
import traceback
from collections.abc import Sequence
from dataclasses import dataclass, field
from types import ModuleType
from typing import Any

from .. import _sentry, django
from .._batch import Batch
from .._errors import TaskdError
from .._events import IN_CHILDREN, Listeners
from .._lease import logger
from .._middleware import Middleware
from .._processor import Destination, Processor
from .._retry import Retry
from .._task import Task

_LOG_FORMAT = "%(asctime)s %(levelname)s %(name)s: %(message)s"
_is_loading = False


@dataclass(frozen=True)
class Program:
    worker: object
    processors: dict[str, Processor[..., Any]]
    middleware: Sequence[Middleware]
    runs_max: int | None = None
    memory_bytes_max: int | None = None
    expects_sentry: bool = False
    listeners: Listeners = field(default_factory=Listeners)

    def __post_init__(self) -> None:
        object.__setattr__(self, "middleware", django.with_tended_connections(self.middleware))
        self.listeners.around = django.tended_connections


def set_up_logging(level: int = logging.INFO) -> None:
    """Logs to standard error, unless the program has a handler. Beside Django's LOGGING, that holds only for taskd."""
    if not django.has_logging():
        logging.basicConfig(level=level, format=_LOG_FORMAT)
    elif not logger.hasHandlers():
        handler = logging.StreamHandler()
        handler.setFormatter(logging.Formatter(_LOG_FORMAT))
        logger.addHandler(handler)
        logger.setLevel(logger.level or level)


def dump(program: Program) -> bytes:
    """Names the global variables that hold the worker. For what their import doesn't register, adds pickles."""
    homes = [
        (name, variable)
        for name, module in list(sys.modules.items())
        if type(module) is ModuleType
        for variable, value in list(vars(module).items())
        if value is program.worker
    ]
    processors = {name: _dump_processor(each) for name, each in program.processors.items()}
    settings = (program.runs_max, program.memory_bytes_max, _sentry.is_set_up())
    log_level = logger.getEffectiveLevel() if logger.hasHandlers() else None
    listeners = {name: (len(each := program.listeners.of(name)), _pickled(each)) for name in IN_CHILDREN}
    middleware = _pickled(program.middleware)
    return pickle.dumps((_main_module(), homes, processors, middleware, listeners, settings, log_level))


def load(data: bytes) -> Program:
    global _is_loading
    main, homes, pickles, middleware, listeners, settings, log_level = pickle.loads(data)
    _is_loading = True
    try:
        multiprocessing.spawn.prepare(main)
        django.set_up()
        found = [getattr(importlib.import_module(name), variable, None) for name, variable in homes]
        worker = next(filter(None, found), None)
        middleware = worker._middleware if worker else _unpickled("the middleware", middleware)
        known = worker._processors if worker else {}
        processors = {key: known.get(key) or _load_processor(key, *pickles[key]) for key in pickles}
        own = worker._listeners if worker else Listeners()
        by_event = {
            name: own.of(name) if len(own.of(name)) == count else _unpickled(f"a listener for {name!r}", pickled)
            for name, (count, pickled) in listeners.items()
        }
    except TaskdError:
        raise
    except Exception:
        raise TaskdError(f"a child process can't import the processors:\n{traceback.format_exc().rstrip()}") from None
    finally:
        _is_loading = False
    if log_level is not None:
        set_up_logging(log_level)
    runs_max, memory_bytes_max, expects_sentry = settings
    return Program(worker, processors, middleware, runs_max, memory_bytes_max, expects_sentry, Listeners(by_event))


def refuse_start_on_import() -> None:
    if _is_loading:
        raise TaskdError(
            "the program starts a worker on import, and each child process imports it: "
            'put the start under if __name__ == "__main__":'
        )


def _main_module() -> dict[str, Any]:
    main = sys.modules["__main__"]
    if spec := getattr(main, "__spec__", None):
        return {"sys_argv": sys.argv, "init_main_from_name": spec.name}
    if os.path.isfile(path := getattr(main, "__file__", "")):
        return {"sys_argv": sys.argv, "init_main_from_path": path}
    return {"sys_argv": sys.argv}


def _dump_processor(
    processor: Processor[..., Any],
) -> tuple[bytes | str, str, bool, Retry | None, bool, tuple[str, ...], Batch | None]:
    # Pickle goes by the function's name. After a decorator, that name holds the processor instead.
    decorated = _pickled(processor)
    if isinstance(processor, Task) and not isinstance(decorated, bytes):
        decorated = _pickled(processor._without_settings())
    pickled = decorated if isinstance(decorated, bytes) or isinstance(processor, Task) else _pickled(processor.function)
    return (
        pickled,
        processor._destination.app,
        processor.plain_json,
        processor.step_retry,
        processor.catch_up,
        processor.removed,
        processor.batch,
    )


def _load_processor(
    name: str,
    pickled: bytes | str,
    app: str,
    plain_json: bool,
    step_retry: Retry | None,
    catch_up: bool,
    removed: tuple[str, ...],
    batch: Batch | None,
) -> Processor[..., Any]:
    function = _unpickled(f"the processor {name!r}", pickled)
    if isinstance(function, Task):
        return function
    processor: Processor[..., Any] = Processor(function, name, Destination(app), None, plain_json, step_retry, batch)
    processor.catch_up, processor.removed = catch_up, removed
    return processor


def _pickled(value: object) -> bytes | str:
    """Returns the reason if the value can't be pickled."""
    try:
        return pickle.dumps(value)
    except Exception as error:
        return str(error)


def _unpickled(what: str, pickled: bytes | str) -> Any:
    if isinstance(pickled, bytes):
        try:
            return pickle.loads(pickled)
        except (AttributeError, ImportError) as error:
            pickled = str(error)
    raise TaskdError(
        f"a child process can't import {what} ({pickled}): define it at the top level of a module, "
        'or use pool=taskd.ProcessPool(start_method="fork")'
    )
