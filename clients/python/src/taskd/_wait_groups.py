"""Stores the waits and sleeps that begin together in one request, so that the server ends them in the order of their
signals and times. Runs on the event loop.
"""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from ._branches import Branches
from ._errors import TaskdError
from ._model import Json
from ._turns import Turns

_GROUP_MAX = 1_000


@dataclass(frozen=True, eq=False)
class _Member:
    operation: str
    body: Json


class WaitGroups:
    def __init__(self, branches: Branches, turns: Turns, post: Callable[[str, Json], Awaitable[Json]]) -> None:
        self._branches, self._turns, self._post = branches, turns, post
        self._gathered: list[_Member] = []
        self._sending: asyncio.Task[dict[_Member, Json]] | None = None

    async def open(self, operation: str, body: Json) -> Json:
        """`operation` is "waits" or "sleeps". Returns the stored step."""
        if self._branches.root is not None and not self._branches.is_alone:
            if self._sending is None or len(self._gathered) == _GROUP_MAX:
                self._gathered = []
                self._sending = self._turns.request(self._send_together(self._gathered))
                self._sending.add_done_callback(self._sent)
            self._gathered.append(member := _Member(operation, body))
            if stored := (await asyncio.shield(self._sending)).get(member):
                return stored
        return await self._post(operation, body)

    async def _send_together(self, members: list[_Member]) -> dict[_Member, Json]:
        """Returns no steps if each member must be sent alone, which gives it an error of its own."""
        await self._branches.settled()
        if self._gathered is members:
            self._sending = None
        try:
            return await self._send(members) if len(members) > 1 else {}
        except TaskdError:  # One of them is wrong.
            return {}

    def _sent(self, sending: asyncio.Task[dict[_Member, Json]]) -> None:
        if not sending.cancelled():
            sending.exception()  # All its members may have been cancelled.

    async def _send(self, members: list[_Member]) -> dict[_Member, Json]:
        waits, sleeps = ([each for each in members if each.operation == kind] for kind in ("waits", "sleeps"))
        body = {"waits": [each.body for each in waits], "sleeps": [each.body for each in sleeps]}
        return dict(zip(waits + sleeps, (await self._post("wait-groups", body))["steps"], strict=True))
