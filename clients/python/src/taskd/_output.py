"""The values that one execution emits, until the server has stored them.

Values are numbered from 0 in each lease, so a request can be repeated at any server. The scheduler drops the numbers
that it has, and what a resumed run emits again. `emit` waits only if the buffer is full, or if the run's limit may be
near. The limit is unknown at first, so the first value waits too. In a batch, only the first of all runs does.
"""

import asyncio
import itertools
import json
import threading
from collections import deque
from typing import NamedTuple

from ._errors import Interrupted, InvalidRequest, TaskdError
from ._lease import Lease
from ._model import Json
from ._packing import json_text, pack
from ._payloads import Payload

_VALUE_BYTES_MAX = 64 * 1024
_BUFFER_BYTES_MAX = 256 * 1024
_OVERHEAD_BYTES = 64
"""At least what the request and the run's limit add to a value."""
_REQUEST_VALUES_MAX = 1_000


class Emitted(NamedTuple):
    value: Payload
    step: str | None
    size: int
    is_beside_step: bool
    """A step was executing. The value may be one of its own, which no later execution emits again."""


def emitter_of(error: BaseException | None) -> str | None:
    """If the error is the refusal of a value, returns the id of the run that has emitted it."""
    return getattr(error, "_taskd_emitter", None)


def _stored_bytes(types: object) -> int:
    """The size of a payload's trailer. See docs/internals/payloads.md."""
    return 0 if types is None else 4 * (len(json_text(types).encode(errors="backslashreplace")) + 8)


class Output:
    """Only `prepared` and `offer` may be called from other threads than that of the event loop."""

    def __init__(self, lease: Lease) -> None:
        self._lease = lease
        self._changing, self._sending = threading.Lock(), asyncio.Lock()
        self._unstored: deque[tuple[Json, int]] = deque()
        self._added = self._stored = self._unstored_bytes = self._room_bytes = 0
        self.is_new = False
        """A step has executed, or the code has got an outcome that it lacked before. No later value may be skipped."""
        self._sender: asyncio.Task[None] | None = None
        self._is_planned = False
        self._refusal: TaskdError | None = None
        self._is_told = self._is_lost = self._is_closed = False

    @property
    def untold_refusal(self) -> TaskdError | None:
        """Why values are missing, unless `emit` has raised that. The attempt must then fail."""
        return None if self._is_told else self._refusal

    @property
    def has_unstored(self) -> bool:
        return bool(self._unstored)

    def prepared(self, value: object, step: str | None, *, is_beside_step: bool) -> Emitted:
        """Copies the value, because the processor may change it before it is sent."""
        try:
            payload = pack(value, "the emitted value", "note")
            text = json_text(payload.json)
            if (size := len(text.encode(errors="backslashreplace")) + _stored_bytes(payload.types)) > _VALUE_BYTES_MAX:
                raise InvalidRequest(f"the emitted value has {size} bytes, above {_VALUE_BYTES_MAX}: emit it in pieces")
        except InvalidRequest as refusal:
            self._mark(refusal)
            raise
        size += _OVERHEAD_BYTES + (6 * len(step) if step else 0)
        return Emitted(Payload(json.loads(text), payload.types), step, size, is_beside_step)

    def offer(self, one: Emitted) -> bool:
        """Returns False if the caller must use `add` instead."""
        with self._changing:
            if not self._added and (batch := self._lease.batch) and batch.has_stored_output:
                self._room_bytes = _BUFFER_BYTES_MAX
            if self._is_closed or self._unstored_bytes + one.size > min(self._room_bytes, _BUFFER_BYTES_MAX):
                return False
            self._append(one)
            if not self._is_planned:
                self._plan()
        return True

    async def add(self, one: Emitted) -> None:
        """Stores the earlier values, and then this one, so that a refusal costs none of those."""
        await self.store_all()
        if self._is_closed:
            raise Interrupted("emit was called after the processor had ended: await the code that emits")
        if not (self._refusal or self._is_lost):
            with self._changing:
                self._append(one)
            await self.store_all()
        if self._refusal:
            self._is_told = True
            raise self._refusal.with_traceback(None)
        if self._is_lost:
            self._lease.check()  # The other runs of a batch go on.

    async def store_all(self) -> None:
        if self._unstored:  # Another step may keep emitting, so don't wait for an empty buffer.
            await asyncio.shield(self._store_up_to(self._added))

    async def flush(self) -> None:
        """Stores the values so far. Raises if a step must not be stored, because its output may be missing."""
        await self.store_all()
        if self._is_lost:
            raise Interrupted(self._lease.why)
        if refusal := self.untold_refusal:
            raise refusal

    async def close(self) -> None:
        with self._changing:
            self._is_closed = True
        await self.store_all()
        if self._sender is not None:
            self._sender.cancel()

    def _mark(self, refusal: TaskdError) -> None:
        vars(refusal)["_taskd_emitter"] = self._lease.run["id"]

    def _append(self, one: Emitted) -> None:
        fields = one.value.fields("value")
        if step := one.step:
            fields["step"] = step
        elif self.is_new:
            fields |= {"isNew": True, "isBesideStep": one.is_beside_step}
        self._unstored.append((fields, one.size))
        self._added += 1
        self._unstored_bytes += one.size

    def _plan(self) -> None:
        self._is_planned = bool(self._unstored)
        if self._is_planned:
            (self._lease.batch or self._lease).call_later(self._start_sender)

    def _start_sender(self) -> None:
        if not self._is_closed:
            self._sender = asyncio.create_task(self._send())

    async def _send(self) -> None:
        await self.store_all()
        with self._changing:
            self._plan()

    async def _store_up_to(self, count: int) -> None:
        async with self._sending:
            while self._stored < count and self._unstored:
                await self._store_next()

    async def _store_next(self) -> None:
        with self._changing:
            values = [fields for fields, _ in itertools.islice(self._unstored, _REQUEST_VALUES_MAX)]
        try:
            answer = await self._lease.post("output", {"index": self._stored, "values": values})
        except TaskdError as error:
            with self._changing:
                self._room_bytes = 0
                self._unstored.clear()
            if isinstance(error, InvalidRequest):
                self._refusal = error
                self._mark(error)
            else:
                self._is_lost = True
                self._lease.give_up(error)
            return
        with self._changing:
            self._stored += len(values)
            self._unstored_bytes -= sum(self._unstored.popleft()[1] for _ in values)
            self._room_bytes = answer["roomBytes"]
        if batch := self._lease.batch:
            batch.has_stored_output = True
