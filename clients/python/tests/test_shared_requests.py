"""The requests of all runs travel together, on a bounded number of connections."""

import asyncio
import json
from collections import Counter
from typing import Any

import pytest
from simulated import simulate

import taskd
from taskd._http import AsyncHttp, Request
from taskd._shared_requests import SharedRequests


class Wire:
    """Answers each item with its own id, unless `answers` has something else for the request."""

    def __init__(self, *answers: Any) -> None:
        self._answers = list(answers)
        self.requests: list[list[int]] = []
        self.alone: list[int] = []

    def send(self, *sizes: int) -> list[Any]:
        async def alone(number: int) -> str:
            self.alone.append(number)
            return "alone"

        async def send_all() -> list[Any]:
            shared: SharedRequests = SharedRequests(self._post, lambda error: shared.close(error))
            bodies = (json.dumps({"text": "x" * each}).encode() for each in sizes)
            sends = [shared.send("logs", body, lambda i=i: alone(i)) for i, body in enumerate(bodies)]  # type: ignore[misc]
            return await asyncio.gather(*sends, return_exceptions=True)

        return simulate(send_all())

    async def _post(self, data: bytes) -> Any:
        self.requests.append(ids := [each["id"] for each in json.loads(data)["requests"]])
        answers = self._answers.pop(0) if self._answers else [{"id": each, "answer": each} for each in ids]
        if isinstance(answers, Exception):
            raise answers
        return {"answers": answers}


def test_each_item_has_its_own_outcome_whichever_request_brings_it() -> None:
    refusal = {"id": 1, "status": 404, "error": {"code": "NOT_FOUND", "message": "no such run"}}
    wire = Wire([{"id": 2, "answer": None}], [], [refusal, {"id": 0, "answer": "first"}])
    first, second, third = wire.send(1, 1, 1)
    assert (first, type(second), second.code, third) == ("first", taskd.NotFound, "NOT_FOUND", None)
    assert wire.requests == [[0, 1, 2], [], []]


def test_the_items_of_a_refused_request_go_alone() -> None:
    assert Wire(taskd.InvalidRequest()).send(1, 1) == ["alone"] * 2


@pytest.mark.parametrize("lost", [taskd.OutcomeUnknown(), None], ids=["no answer", "not taskd's answer"])
def test_a_lost_answer_fails_all_open_items(lost: Any) -> None:
    wire = Wire([{"id": 0, "answer": 0}], lost)
    assert list(map(type, wire.send(1, 1, 1))) == [int, taskd.OutcomeUnknown, taskd.OutcomeUnknown]


@pytest.mark.parametrize(
    ("sizes", "counts", "alone"), [([20_000] + [16_000] * 40, [32, 8], [0]), ([1] * 2_001, [1_000, 1_000, 1], [])]
)
def test_a_request_stays_small(sizes: list[int], counts: list[int], alone: list[int]) -> None:
    (wire := Wire()).send(*sizes)
    assert (list(map(len, wire.requests)), wire.alone) == (counts, alone)


@pytest.fixture
def sent(monkeypatch: pytest.MonkeyPatch) -> Counter[str]:
    """Counts a worker's requests for runs: "all", "open", and the "most" that were open at once."""
    send, counts = AsyncHttp.send, Counter[str]()

    async def count(http: AsyncHttp, request: Request, retry_for: float) -> Any:
        is_for_run = request.path.startswith("/workers/") and not request.path.endswith(("exchange", "preparations"))
        counts.update({"all": is_for_run, "open": is_for_run})
        counts["most"] = max(counts["most"], counts["open"])
        try:
            return await send(http, request, retry_for)
        finally:
            counts["open"] -= is_for_run

    monkeypatch.setattr(AsyncHttp, "send", count)
    return counts


@pytest.mark.parametrize(("kind", "size", "most"), [("step", 1, 2), ("call", 1, 2), ("step", 20_000, 34)])
def test_a_wide_flow_needs_few_connections(
    worker: taskd.Worker, sent: Counter[str], kind: str, size: int, most: int
) -> None:
    @worker.task
    async def child(ctx: taskd.AsyncContext, text: str) -> str:
        return text

    @worker.task(attempts_max=1)
    async def wide(ctx: taskd.AsyncContext) -> list[str]:
        def one(text: str) -> Any:
            return ctx.step(text, lambda _: text * size) if kind == "step" else ctx.call(text, child, {"text": text})

        return [each[:3] for each in await asyncio.gather(*map(one, texts))]

    texts = [f"{each:03}" for each in range(300 if size == 1 else 60)]
    with worker:
        assert wide.result(wide.submit(), timeout=60) == texts
    assert sent["most"] <= most and (size > 1 or sent["all"] < len(texts))


def test_a_refused_call_harms_no_other_that_was_stored_with_it(worker: taskd.Worker) -> None:
    worker.processor(name="child")(lambda ctx: "done")

    @worker.processor(attempts_max=1)
    async def flow(ctx: taskd.AsyncContext) -> list[str]:
        calls = [ctx.call(f"{each}", "child", uses={"absent": 1} if each == 3 else {}) for each in range(7)]
        return [each if each == "done" else "refused" for each in await asyncio.gather(*calls, return_exceptions=True)]

    with worker:
        assert flow.result(flow.submit(), timeout=60) == ["done"] * 3 + ["refused"] + ["done"] * 3
