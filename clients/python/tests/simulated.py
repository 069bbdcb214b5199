"""Runs a worker of `async` processors against a fake server, on an event loop with simulated time."""

import asyncio
import contextlib
import json
import selectors
from collections.abc import Awaitable, Callable
from types import SimpleNamespace
from typing import Any
from unittest.mock import patch
from uuid import UUID

import taskd
from taskd._http import AsyncHttp, Request
from taskd._model import Json, encode

URL = "http://127.0.0.1:1"
"""No request reaches the network."""
Work = Callable[..., Awaitable[Any]]


class _SkippingSelector(selectors.SelectSelector):
    now = 0.0

    def select(self, timeout: float | None = None) -> Any:
        assert timeout is not None and self.now < 3_600, "the test would wait forever"
        self.now += timeout
        return super().select(0)


def simulate[T](work: Awaitable[T]) -> T:
    selector = _SkippingSelector()
    with (
        contextlib.closing(asyncio.SelectorEventLoop(selector)) as loop,
        patch.object(loop, "time", lambda: selector.now),
        patch("taskd._throttle.time", SimpleNamespace(monotonic=loop.time)),
    ):
        return loop.run_until_complete(work)


def now() -> float:
    return round(asyncio.get_running_loop().time(), 3)


def run(token: int = 1, **fields: Any) -> Json:
    """Returns a run of the processor `work`, as the server hands it out."""
    ids = {"id": f"0:{token}", "leaseToken": token, "idempotencyBase": str(UUID(int=token))}
    ids |= {"stableId": str(UUID(int=token + 1_000)), "app": "shop", "processor": "work", "entries": 0}
    return {**ids, "attempt": 1, "attemptsMax": 14, **dict.fromkeys(("job", "deadline", "arguments")), **fields}


class FakeServer:
    """Each keyword is the end of a path, with its first answers. An answer is an error, or has the unusual fields."""

    def __init__(self, **answers: list[Any]) -> None:
        self._answers = answers
        self._latest = asyncio.Event()
        self._busy_seconds = 0.0
        self.requests: list[tuple[str, float, Json]] = []

    def serve(self, work: Work, *, drain_at: float = 100, batch: Any = None, **options: Any) -> FakeServer:
        async def processor(ctx: Any, *args: Any) -> Any:
            return await work(ctx, *args)

        async def main() -> None:
            worker = taskd.Worker("shop", url=URL, **options)
            worker.processor(name="work", batch=batch)(processor)
            asyncio.get_running_loop().call_later(drain_at, worker.drain)
            await worker.serve()

        return self.answer(main())

    def answer(self, main: Awaitable[None]) -> FakeServer:
        """Each item arrives as a request of its own."""
        with patch.object(AsyncHttp, "send", self._send), patch("taskd._shared_requests._ITEM_BYTES_MAX", 0):
            simulate(main)
        return self

    def bodies(self, operation: str) -> list[Json]:
        return [body for name, _, body in self.requests if name == operation]

    def times(self, operation: str) -> list[float]:
        return [time for name, time, _ in self.requests if name == operation]

    def exchanged(self, field: str) -> list[Any]:
        return [each for body in self.bodies("exchange") for each in body[field]]

    @property
    def report(self) -> Json:
        [only] = self.exchanged("reports") + self.bodies("reports")
        return {name: each for name, each in only.items() if name != "leaseToken"}

    async def _send(self, request: Request, retry_for: float) -> Any:
        operation = "logout" if request.method == "DELETE" else request.path.rpartition("/")[2]
        body = json.loads(request.body if isinstance(request.body, bytes) else encode(request.body or {}))
        self.requests.append((operation, now(), body))
        assert len(self.requests) < 2_000
        return await self._answer(operation, body)

    async def _answer(self, operation: str, body: Json) -> Any:
        answer = (self._answers.get(operation) or [{}]).pop(0)
        if isinstance(answer, Exception):
            raise answer
        if operation == "exchange":
            for each in answer.get("runs", ()):
                self._busy_seconds = each.get("busyMs", 0) / 1_000
            self._latest.set()
            self._latest = asyncio.Event()
            if not answer:  # The server holds an exchange until the next one arrives.
                asyncio.get_running_loop().call_later(body["waitMs"] / 1_000, self._latest.set)
                await self._latest.wait()
        if operation == "changes" and not answer:
            unchanged = {"steps": [], "entries": body["knownEntries"]}
            if "lingers" in body:
                return await asyncio.sleep(
                    (2 * self._busy_seconds + 1) * body["mayBeAtWork"], unchanged | {"mustLeave": True}
                )
            return await asyncio.sleep(5, unchanged)
        if operation == "wait-groups":
            return {"steps": [await self._answer(kind, each) for kind in ("waits", "sleeps") for each in body[kind]]}
        kind = {"sleeps": "sleep", "waits": "waitFor", "calls": "call"}.get(operation, "step")
        step = {"name": body.get("name"), "kind": kind, "state": "succeeded", "value": body.get("result")}
        lists: Json = {name: [] for name in ("runs", "unstored", "refused", "stop", "timedOut", "finishStep")}
        return {"id": "laptop~1", "mayBegin": True, "roomBytes": 2**24, **step, **lists, **answer}


def execute(work: Work, fields: Json | None = None, **answers: list[Any]) -> FakeServer:
    """Executes one run, which has `fields`."""
    return FakeServer(exchange=[{"runs": [run(**fields or {})]}], **answers).serve(work)


def raising(error: BaseException, after: float = 0) -> Work:
    async def work(*_: object) -> None:
        await asyncio.sleep(after)
        raise error

    return work
