"""The fields of a worker's spans. test_pool.py follows whole traces through a real server."""

from collections.abc import Callable
from typing import Any

import pytest
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from simulated import execute, raising

import taskd

SUBMITTER = f"00-{10:032x}-{11:016x}-01"
Spans = Callable[[], Any]


@pytest.fixture
def spans(monkeypatch: pytest.MonkeyPatch) -> Spans:
    provider, exporter = TracerProvider(shutdown_on_exit=False), InMemorySpanExporter()
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    monkeypatch.setattr("opentelemetry.trace.get_tracer_provider", lambda: provider)
    return exporter.get_finished_spans


def messaging(operation: str, app: str, processor: str) -> dict[str, str]:
    names = ("system", "operation.name", "operation.type", "consumer.group.name", "destination.name")
    return dict(
        zip((f"messaging.{each}" for each in names), ("taskd", operation, operation, app, processor), strict=True)
    )


def test_names_kinds_and_attributes(spans: Spans) -> None:
    async def work(ctx: taskd.AsyncContext) -> None:
        await ctx.step("a", str)
        await ctx.call("b", "ship")
        await ctx.call("c", "ship", app="depot")
        await ctx.sleep("d", 0)

    steps = [{"name": "a", "kind": "step", "state": "waiting", "isDue": True, "tries": 3}]
    server = execute(work, {"app": "shop", "job": "daily", "attempt": 2, "traceparent": SUBMITTER, "steps": steps})
    a, b, c, d = ({"taskd.run": "0:1", "taskd.step.name": name} for name in "abcd")
    of_run = {"taskd.run": "0:1", "messaging.message.id": "0:1", "taskd.attempt": 2, "taskd.job": "daily"}
    assert [(each.name, each.kind.name, dict(each.attributes)) for each in spans()] == [
        ("step a", "INTERNAL", {**a, "taskd.step.try": 4}),
        ("call b", "PRODUCER", b | messaging("send", "shop", "ship")),
        ("call c", "PRODUCER", c | messaging("send", "depot", "ship")),
        ("sleep d", "INTERNAL", {**d, "taskd.step.state": "succeeded"}),
        ("process work", "CONSUMER", of_run | messaging("process", "shop", "work")),
    ]
    process = spans()[-1]
    assert process.parent.span_id == process.links[0].context.span_id == 11
    assert server.bodies("steps")[0]["traceparent"] == f"00-{10:032x}-{process.context.span_id:016x}-01"


def test_an_error_marks_its_step_and_its_run(spans: Spans) -> None:
    execute(lambda ctx: ctx.step("a", raising(OSError("down"))), {"traceparent": "garbled"})
    marks = [(each.status.is_ok, each.status.description, len(each.events)) for each in spans()]
    assert marks == [(False, "down", 1)] * 2


def test_a_wait_has_its_stored_times_and_is_no_error(spans: Spans) -> None:
    times = {"started": "1970-01-01T00:00:01.500Z", "ended": "1970-01-01T00:00:04.000Z"}
    steps = [{"name": "go #2", "signal": "go", "number": 2, "kind": "waitFor", "state": "timed-out", **times}]
    fields = {"isResumed": True, "steps": steps, "traceparent": SUBMITTER}
    execute(lambda ctx: ctx.sleep("a", 1), fields, sleeps=[{"state": "waiting"}])
    wait, process = spans()
    assert (wait.name, wait.start_time, wait.end_time, wait.parent.span_id) == ("waitFor go", 1.5e9, 4e9, 11)
    assert wait.attributes["taskd.step.state"] == "timed-out" and process.status.is_ok


def test_a_trace_that_is_not_sampled_stays_so(spans: Spans) -> None:
    server = execute(lambda ctx: ctx.call("a", "ship"), {"traceparent": f"{SUBMITTER[:-2]}00"})
    assert server.bodies("calls")[0]["traceparent"].endswith("-00") and not spans()
