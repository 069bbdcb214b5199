"""A *note* is a status or a reply: a step whose value is known at once. Notes are stored in the order of their calls,
also if the code doesn't await them. Runs on the event loop.
"""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from ._errors import InvalidRequest, TaskdError
from ._lease import Lease
from ._model import Json
from ._numbered import StoredStatuses, status_entry
from ._packing import check_size, pack
from ._payloads import Payload
from ._turns import Turns

_STATUS_BYTES_MAX = 64 * 1024


@dataclass(eq=False)
class Note:
    entry: str
    is_awaited: bool = False
    storing: asyncio.Task[TaskdError | None] | None = None
    """Its result is the server's refusal. None if an earlier execution has stored the note."""

    async def stored(self) -> None:
        self.is_awaited = True
        try:
            if self.storing and (refusal := await asyncio.shield(self.storing)):
                raise refusal
        finally:
            self.is_awaited = False


class Notes:
    def __init__(self, lease: Lease, turns: Turns, store: Callable[[str, str, Json], Awaitable[None]]) -> None:
        self._lease, self._turns, self._store = lease, turns, store
        self._statuses = StoredStatuses(turns.stored)
        self._replied: set[str] = set()
        self._order = asyncio.Lock()

    def status(self, value: object, latest: float, *, may_be_overtaken: bool) -> Note:
        """See `StoredStatuses.find`."""
        payload = pack(value, "the status", "note")
        remedy = "give set_status a summary, and keep the rest elsewhere"
        check_size(payload, _STATUS_BYTES_MAX, "the status has", remedy)
        number = self._statuses.find(latest, payload.json, may_be_overtaken=may_be_overtaken)
        return self._add(status_entry(number), "statuses", {"number": number}, payload)

    def reply(self, wait: str, signal: str, value: object, rejection: Json) -> Note:
        """`wait` is the entry of the wait that has got the signal. `rejection` has the fields of an error, or none."""
        if wait in self._replied:
            raise InvalidRequest(f"reply was called twice for a message of signal {signal!r}: call it once")
        payload = pack(value, f"the reply to signal {signal!r}", "note")
        note = self._add(f"taskd.reply {wait}", "replies", {"wait": wait, **rejection}, payload)
        self._replied.add(wait)
        return note

    def _add(self, entry: str, operation: str, fields: Json, payload: Payload) -> Note:
        note = Note(entry)
        if entry not in self._turns.stored:
            note.storing = self._turns.request(self._send(note, operation, fields | payload.copy().fields("value")))
        return note

    async def _send(self, note: Note, operation: str, body: Json) -> TaskdError | None:
        try:
            async with self._order:
                await self._store(operation, note.entry, body)
        except TaskdError as refusal:
            if not note.is_awaited:
                self._lease.warn(f"{note.entry!r} was not stored: {refusal}")
            return refusal
        return None
