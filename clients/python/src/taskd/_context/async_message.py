"""A signal that a flow has received, and can reply to."""

from collections.abc import Callable, Coroutine
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any

from .._errors import InvalidRequest


@dataclass(frozen=True)
class AsyncMessage:
    """A signal, as `AsyncContext.wait_for` returns it for a list of names."""

    name: str
    value: Any
    """What was sent. If the task has `signals`, it has the signal's type."""
    sent: datetime
    """When the signal arrived, by the server's clock. It is the same in each execution."""
    _reply: Callable[[object, Exception | None], Coroutine[Any, Any, None]] = field(repr=False, compare=False)

    def reply(self, value: object = None) -> Coroutine[Any, Any, None]:
        """Gives `ask` its answer, and returns when that is on disk. It counts as a step.

        It does no harm if the sender awaits no reply. A second reply to a message raises `InvalidRequest`.

        In `async` code, the reply is stored even if this is not awaited.
        """
        return self._reply(value, None)

    def reject(self, error: Exception) -> Coroutine[Any, Any, None]:
        """Instead of `reply`: makes `ask` fail with a copy of this error. The flow goes on."""
        if not isinstance(error, Exception):
            raise InvalidRequest(f"reject got {type(error).__name__}: give it an exception, such as ValueError(text)")
        return self._reply(None, error)
