"""The worker of test_events.py. Its listeners, and Sentry, append lines of JSON to files."""

import asyncio
import contextvars
import json
import os
import signal
import sys
import threading
import time
from typing import Any

import sentry_sdk
from sentry_sdk.transport import Transport

import taskd
from taskd._pool import remote, threads

remote.STOP_GRACE = 0.3
setattr(threads, "STOP_GRACE", 0.3)  # noqa: B010
worker = taskd.Worker(os.environ["APP"], slots=2, drain_timeout=0)
begun: contextvars.ContextVar[str] = contextvars.ContextVar("begun")
prepared: list[int] = []


def append(file: str, value: object) -> None:
    with open(file, "a") as lines:
        lines.write(json.dumps(value, default=str) + "\n")


class ToFile(Transport):
    def capture_envelope(self, envelope: Any) -> None:
        if event := envelope.get_event():
            append("sentry", event)


sentry_sdk.init("http://key@127.0.0.1/1", transport=ToFile, auto_enabling_integrations=False)
worker.on("ready", lambda: append("events", ["", "ready"]))
worker.on("child_started", lambda: prepared.append(os.getpid()))
worker.on("started", lambda attempt: 1 / 0)


@worker.on("started")
def started(attempt: taskd.Attempt) -> None:
    begun.set(f"{attempt.id} {threading.get_ident()}")
    append("events", [attempt.id, "started"])


@worker.on("completed")
async def completed(attempt: taskd.Attempt, result: object) -> None:
    await asyncio.sleep(0)
    append("events", [attempt.id, "completed", result, attempt.is_final])


@worker.on("failed")
def failed(attempt: taskd.Attempt, error: BaseException) -> None:
    what = error.cause if isinstance(error, taskd.AttemptStopped) else type(error).__name__
    append("events", [attempt.id, "failed", what, attempt.is_final])


worker.on("stopped", lambda attempt, cause: append("events", [attempt.id, "stopped", cause, attempt.is_final]))
worker.on("suspended", lambda attempt, why: append("events", [attempt.id, "suspended", bool(why), attempt.is_final]))


@worker.processor
def plain(ctx: taskd.Context, how: str) -> Any:
    sentry_sdk.set_tag(how, "yes")
    if (how == "retried" and ctx.attempt == 1) or how == "dead":
        raise KeyError(how)
    if how == "exit":
        sys.exit(1)
    if how == "crash":
        os.kill(os.getpid(), signal.SIGKILL)
    if how == "sleep":
        ctx.sleep("a moment", 0.3)
    if how == "throttled" and not os.path.exists(ctx.run_id):
        append(ctx.run_id, 1)
        raise taskd.Throttled(0.01)
    if how == "flow":
        ctx.step("one", lambda _: 1)
    if how in ("checks", "flow") and not ctx.raw["isCancelled"]:
        append("events", [ctx.run_id, "waits"])
        ctx.stopping.wait()
        ctx.check()
    if how == "stuck":
        time.sleep(60)
    run = taskd.current_run()
    is_shared = begun.get() == f"{run and run.id} {threading.get_ident()}"
    return iter(()) if how == "object" else [is_shared, prepared == [os.getpid()]]


@worker.processor
async def awaiting(ctx: taskd.AsyncContext, seconds: float) -> bool:
    await asyncio.sleep(seconds)
    return begun.get().startswith(ctx.run_id)


@worker.processor(batch=taskd.Batch(size=2, wait=30))
def pair(contexts: list[taskd.Context], items: list[int]) -> list[int | Exception]:
    return [each or ValueError() for each in items]
