"""A program with OpenTelemetry, which writes its spans to a file. As a script, it submits its flows."""

import json
import os

from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor, ConsoleSpanExporter

import taskd

out = open("spans.jsonl", "a")  # noqa: SIM115
exporter = ConsoleSpanExporter(out=out, formatter=lambda span: span.to_json(None) + "\n")
provider = TracerProvider()
provider.add_span_processor(BatchSpanProcessor(exporter, schedule_delay_millis=600_000))
trace.set_tracer_provider(provider)

app, options = os.environ["APP"], json.loads(os.environ["POOL"])
worker = taskd.Worker(app, slots=1, pool=taskd.ProcessPool(**options) if options else "thread")


@worker.processor
def flow(ctx: taskd.Context) -> None:
    ctx.step("charge", lambda _: 1 / (ctx.attempt - 1))
    ctx.sleep("nap", 0.05)
    ctx.wait_for("go")
    ctx.call("shipping", "ship")


@worker.processor
async def ship(ctx: taskd.AsyncContext) -> None:
    await ctx.step("label", lambda _: trace.get_tracer("shop").start_span("printer").end())


if __name__ == "__main__":
    with taskd.Client() as client:
        client.put_job(app, "daily", "flow")
        runs = [client.submit(app, "flow")]
        with trace.get_tracer("shop").start_as_current_span("request"):
            runs.append(client.run_job(app, "daily"))
            for run in runs:
                client.signal(run, "go")
        for run in runs:
            client.result(run, timeout=120)
