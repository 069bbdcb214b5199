"""The base classes of `Client` and `AsyncClient`, with all that differs between threads and event loops."""

import asyncio
from typing import Any
from weakref import WeakValueDictionary

from .._http import AsyncHttp, Http, Request, Server
from .._lanes import Lanes
from .._run_ends import RunEnds
from .._signal_calls import ReplyWait
from .._submissions import Submission
from .requests import submit_request
from .result_polls import ResultWait


class Sender:
    """Sends each request at once, because a thread makes only one call at a time."""

    def __init__(self, server: Server, retry_for: float) -> None:
        self._http, self._retry_for = Http(server), retry_for

    def _send(self, request: Request) -> Any:
        return self._http.send(request, self._retry_for)

    def _submit(self, app: str, run: Submission) -> Any:
        return self._send(submit_request(app, run))

    def _poll_result(self, wait: ResultWait) -> Any:
        return self._send(wait.request())

    def _poll_reply(self, wait: ReplyWait) -> Any:
        return self._send(wait.request())


class AsyncSender:
    """Lets any number of calls share a limited number of connections."""

    def __init__(self, server: Server, retry_for: float) -> None:
        self._http, self._retry_for = AsyncHttp(server), retry_for
        self._turns: WeakValueDictionary[object, asyncio.Lock] = WeakValueDictionary()
        self._lanes = Lanes()
        self._ends: WeakValueDictionary[object, RunEnds] = WeakValueDictionary()

    async def _send(self, request: Request) -> Any:
        return await self._http.send(request, self._retry_for, self._lanes)

    async def _submit(self, app: str, run: Submission) -> Any:
        request = submit_request(app, run)
        debounce = run.get("debounce")
        if not (run.get("ordered") or run.get("overlap") or debounce):
            return await self._send(request)
        key = (run["processor"], str(debounce["key"])) if debounce else str(run.get("key"))
        # Requests on separate connections can overtake each other, so those of one key take turns.
        async with self._turns.setdefault((asyncio.get_running_loop(), app, key), asyncio.Lock()):
            return await self._send(request)

    async def _poll_result(self, wait: ResultWait) -> Any:
        ends, request = self._ends.setdefault(asyncio.get_running_loop(), RunEnds(self._http)), wait.request()
        if not ends.is_crowded:
            return await ends.send_alone(request, self._retry_for)
        await ends.wait(wait.run_id, request.held)
        return await self._send(wait.request_for(0))

    async def _poll_reply(self, wait: ReplyWait) -> Any:
        request = wait.request()
        # The waits in a full lane may never end, so this one doesn't queue behind them.
        if self._lanes.of(request.held).locked() and (pause := wait.pause()) is not None:
            await asyncio.sleep(pause)
            request = wait.request(0)
        return await self._send(request)
