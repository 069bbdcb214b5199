"""The messages that a wait for a list of names gives, and the value of the signal that has closed a wait."""

from collections.abc import Callable, Coroutine
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any

from ._acceptance import Acceptance
from ._errors import InvalidRequest
from ._model import Json
from ._payloads import Payload
from ._signal_types import SignalTypes


@dataclass(frozen=True)
class _BaseMessage:
    name: str
    value: Any
    """What was sent. If the task has `signals`, it has the signal's type."""
    sent: datetime
    """When the signal arrived, by the server's clock. It is the same in each execution."""


@dataclass(frozen=True)
class Message(_BaseMessage):
    """A signal, as `Context.wait_for` gives it for a list of names."""

    _reply: Callable[[object, Exception | None], None] = field(repr=False, compare=False)

    def reply(self, value: object = None) -> None:
        """Gives `ask` its answer, and returns when that is on disk. It counts as a step.

        It does no harm if the sender awaits no reply. A second reply to a message raises `InvalidRequest`.
        """
        self._reply(value, None)

    def reject(self, error: Exception) -> None:
        """Instead of `reply`: makes `ask` fail with a copy of this error. The flow goes on."""
        self._reply(None, _checked(error))


@dataclass(frozen=True)
class AsyncMessage(_BaseMessage):
    """Like `Message`, for an `AsyncContext`."""

    _reply: Callable[[object, Exception | None], Coroutine[Any, Any, None]] = field(repr=False, compare=False)

    def reply(self, value: object = None) -> Coroutine[Any, Any, None]:
        """Like `Message.reply`. It is stored even if it is not awaited."""
        return self._reply(value, None)

    def reject(self, error: Exception) -> Coroutine[Any, Any, None]:
        return self._reply(None, _checked(error))


def _checked(error: Exception) -> Exception:
    if isinstance(error, Exception):
        return error
    raise InvalidRequest(f"reject got {type(error).__name__}: give it an exception, such as ValueError(text)")


def signal_payload(stored: Json, name: str) -> Payload:
    """Raises `InvalidRequest` if the signal can't be decoded."""
    if stored.get("form") == "undecodable":
        raise InvalidRequest(
            f"signal {name!r} can't be decoded (it is not JSON): send it from a client without a codec"
        )
    return Payload.of(stored, "value")


def declared_value(stored: Json, name: str, payload: Payload, types: SignalTypes, acceptance: Acceptance) -> Any:
    """Converts a signal to its type in the option `signals`."""
    return acceptance.signal(stored, lambda: types.convert(name, payload))
