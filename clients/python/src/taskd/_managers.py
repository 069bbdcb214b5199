"""Context managers for the code around a step's function."""

import functools
from collections.abc import Callable, Generator
from contextlib import AbstractContextManager
from types import TracebackType


class _Manager(AbstractContextManager[None, None]):
    def __init__(self, steps: Generator[None]) -> None:
        self._steps = steps

    def __enter__(self) -> None:
        next(self._steps)

    def __exit__(self, _: object, error: BaseException | None, frames: TracebackType | None) -> None:
        if error is None:
            return next(self._steps, None)
        try:
            self._steps.throw(error)
        except BaseException as raised:
            if raised is not error and not (isinstance(error, StopIteration) and raised.__cause__ is error):
                raise
        BaseException.with_traceback(error, frames)


def context_manager[**P](steps: Callable[P, Generator[None]]) -> Callable[P, AbstractContextManager[None, None]]:
    """Like `contextlib.contextmanager`, which assigns to an error's `__traceback__`. A frozen dataclass refuses that.

    The generator may replace an error, but not swallow it.
    """
    return functools.wraps(steps)(lambda *args, **kwargs: _Manager(steps(*args, **kwargs)))
