"""Tells the server how a marked try has ended, unless a stored outcome does that. Runs on the event loop.

The server marks each try of a step with an undo. Without further news, it assumes that the try may have had its effect.
"""

import asyncio

from ._errors import TaskdError
from ._lease import Lease
from ._model import Json
from ._turns import Ask, Turns


class Marks:
    def __init__(self, lease: Lease, turns: Turns) -> None:
        self._lease, self._turns = lease, turns

    def start_fields(self, ask: Ask) -> Json:
        """Returns the body of a request to `starts`."""
        fields: Json = {"name": ask.entry}
        if ask.undo and ask.kind == "step":
            fields["hasUndo"] = True
        if not ask.is_cancellable and self._lease.run.get("isCancelled"):
            fields["cancellable"] = False
        return fields

    def started(self, ask: Ask, answer: Json) -> None:
        if "index" in answer and ask.undo:
            ask.marked_key = answer["idempotencyKey"]
            self._turns.learn_index(answer["index"])

    def end_try(
        self, ask: Ask, *, is_unknown: bool = False, is_late: bool = False, start: asyncio.Task[Json] | None = None
    ) -> asyncio.Task[None]:
        """Ends the try if it is marked, even if the caller is cancelled. The request `start` may still mark it."""

        async def send() -> None:
            if start is not None:
                await asyncio.wait([start])
                if not start.cancelled() and start.exception() is None:
                    self.started(ask, start.result())
            if ask.marked_key is None:
                return
            ask.marked_key = None
            await self._post({"name": ask.entry, "isUnknown": is_unknown} | ({"isLate": True} if is_late else {}))

        return self._turns.request(send())

    def end_late_try(self, entry: str) -> None:
        self._turns.request(self._post({"name": entry, "endsLateTry": True}))

    async def _post(self, body: Json) -> None:
        try:
            answer = await self._lease.post("try-ends", body)
        except TaskdError as error:
            return self._lease.give_up(error)
        if "index" in answer:
            self._turns.learn_index(answer["index"])
