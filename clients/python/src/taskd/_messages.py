"""The messages that a wait for a list of names gives, and the value of the signal that has closed a wait."""

from __future__ import annotations

from collections.abc import Callable, Coroutine, Sequence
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

    _reply: Callable[[object], None] = field(repr=False, compare=False)

    def reply(self, value: object = None) -> None:
        """Gives `ask` its answer, and returns when that is on disk. It counts as a step.

        It does no harm if the sender awaits no reply. A second reply to a message raises `InvalidRequest`.
        """
        self._reply(value)


@dataclass(frozen=True)
class AsyncMessage(_BaseMessage):
    """Like `Message`, for an `AsyncContext`."""

    _reply: Callable[[object], Coroutine[Any, Any, None]] = field(repr=False, compare=False)

    def reply(self, value: object = None) -> Coroutine[Any, Any, None]:
        """Like `Message.reply`. It is stored even if it is not awaited."""
        return self._reply(value)


def signal_payload(stored: Json, awaited: str | Sequence[str]) -> Payload:
    """Raises `InvalidRequest` if the code must not get the signal."""
    name, names = stored.get("signal", awaited), [awaited] if isinstance(awaited, str) else awaited
    if name not in names:
        cause = f"this run has stored signal {name!r} for this wait, but the code now waits for {', '.join(names)}"
        raise InvalidRequest(f"{cause}: keep the name in the list, or put the change behind patched")
    if stored.get("form") == "undecodable":
        raise InvalidRequest(
            f"signal {name!r} can't be decoded (it is not JSON): send it from a client without a codec"
        )
    return Payload.of(stored, "value")


def declared_value(stored: Json, name: str, payload: Payload, types: SignalTypes, acceptance: Acceptance) -> Any:
    """Converts a signal to its type in the option `signals`."""
    try:
        return acceptance.signal(stored, lambda: types.convert(name, payload))
    except InvalidRequest as error:
        raise InvalidRequest(f"{error}: send it with the task's signal, which checks it, or widen its type") from None
