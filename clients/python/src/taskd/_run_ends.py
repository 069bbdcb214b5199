"""Lets any number of calls on one event loop wait for the ends of runs, on few connections."""

import asyncio
import contextvars
from typing import Any

from ._errors import TaskdError
from ._http import AsyncHttp, Request

_ALONE_MAX = 64
_GROUP_MAX = 100
_JOIN_SECONDS = 0.05
"""An open request is replaced this long after a call has joined its group."""
_FAILED_SECONDS = 1
_POLL_SECONDS = 30


class RunEnds:
    """The first calls wait with a request of their own, which also brings the run. Further ones wait in groups."""

    def __init__(self, http: AsyncHttp) -> None:
        self._http = http
        self._alone = 0
        self._groups: list[_Group] = []
        """The last one takes new calls."""

    @property
    def is_crowded(self) -> bool:
        return self._alone >= _ALONE_MAX

    async def send_alone(self, request: Request, retry_for: float) -> Any:
        self._alone += 1
        try:
            return await self._http.send(request, retry_for)
        finally:
            self._alone -= 1

    async def wait(self, run_id: str, seconds: float) -> None:
        """Returns when the run has ended, when that can't be found out, or after `seconds`."""
        if not self._groups or len(self._groups[-1].waits) >= _GROUP_MAX:
            self._groups.sort(key=lambda each: -len(each.waits))
            if not self._groups or len(self._groups[-1].waits) > _GROUP_MAX // 2:
                self._groups.append(_Group(self._http))
        await self._groups[-1].wait(run_id, seconds)


class _Group:
    """Keeps one request open for the runs of its calls."""

    def __init__(self, http: AsyncHttp) -> None:
        self.waits: dict[asyncio.Event, str] = {}
        self._http = http
        self._asking: asyncio.Task[None] | None = None
        self._renewal: asyncio.TimerHandle | None = None

    async def wait(self, run_id: str, seconds: float) -> None:
        loop, over = asyncio.get_running_loop(), asyncio.Event()
        # The request belongs to none of the calls, so it must not inherit a trace or a flow from one.
        self._renewal = self._renewal or loop.call_later(_JOIN_SECONDS, self._renew, context=contextvars.Context())
        self.waits[over] = run_id
        timer = loop.call_later(seconds, over.set)
        try:
            await over.wait()
        finally:
            timer.cancel()
            del self.waits[over]
            if not self.waits:
                self._stop()

    def _renew(self) -> None:
        self._stop()
        self._asking = asyncio.create_task(self._ask())

    def _stop(self) -> None:
        for each in (self._asking, self._renewal):
            if each:
                each.cancel()
        self._asking = self._renewal = None

    async def _ask(self) -> None:
        while ids := [run_id for over, run_id in self.waits.items() if not over.is_set()]:
            body = {"runs": ids, "waitMs": 1000 * _POLL_SECONDS}
            request = Request("POST", "/runs/wait", body, repeatable=True, held=_POLL_SECONDS)
            try:
                ended = set((await self._http.send(request, 0))["ended"])
            except TaskdError:
                # Each call then reads its run, with its own repeats and its own error.
                await asyncio.sleep(_FAILED_SECONDS)
                ended = set(ids)
            for over, run_id in self.waits.items():
                if run_id in ended:
                    over.set()
