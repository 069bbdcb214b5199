"""The worker of test_pool.py, for `python -m taskd worker pooled`."""

import asyncio
import contextlib
import ctypes
import json
import os
import resource
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from decimal import Decimal
from pathlib import Path
from typing import Any

import taskd
from taskd._pool import remote

remote.STOP_GRACE = 0.1
resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
if Path("broken").exists():
    os._exit(7)
entered: list[str] = []
kept: list[bytes] = []


@contextlib.contextmanager
def note(ctx: taskd.Context) -> Iterator[None]:
    entered.append(ctx.run_id)
    yield


pool = taskd.ProcessPool(**json.loads(os.environ["POOL"]))
worker = taskd.Worker(os.environ["APP"], slots=int(os.environ["SLOTS"]), pool=pool, middleware=[note], lost_after=30)
worker.processor(name="pid")(lambda ctx: os.getpid())


def say(*words: object) -> None:
    os.write(1, f"{' '.join(map(str, words))}\n".encode())


@worker.processor
def gated(ctx: taskd.Context) -> str:
    say(os.getpid())
    while not Path("go").exists():
        time.sleep(0.02)
    return "done"


@worker.processor
def hold_gil(ctx: taskd.Context) -> None:
    say(os.getpid(), subprocess.Popen(["sleep", "600"]).pid)
    ctypes.PyDLL(None).sleep(600)


@worker.processor
def fail(ctx: taskd.Context, how: str) -> Any:
    ctx.log.info("last words")
    if how == "segfault":
        signal.raise_signal(signal.SIGSEGV)
    if how == "_exit":
        os._exit(3)
    return sys.exit(4) if how == "exit" else iter(())


@worker.processor
def grow(ctx: taskd.Context) -> int:
    kept.append(b"x" * 120_000_000)
    return os.getpid()


@worker.processor
def plain(ctx: taskd.Context, price: Decimal, text: str) -> Any:
    ctx.log.info("before")
    total = ctx.step("total", lambda key: str(price * 3))
    ctx.wait_for("go")
    ctx.log.info("after")
    return [total, text, entered[-1] == ctx.run_id]


@worker.processor
async def coroutine(ctx: taskd.AsyncContext) -> Any:
    one, _ = await asyncio.gather(ctx.step("one", lambda key: 1), ctx.sleep("nap", 0.1))
    return [one, entered[-1] == ctx.run_id]


@worker.processor
def pay(ctx: taskd.Context) -> None:
    ctx.step("reserve", lambda key: None)
    charge = ctx.step("charge", lambda key: gated(ctx))
    try:
        ctx.wait_for("never")
    except taskd.Cancelled:
        ctx.step("refund", lambda key: Path("refunded").write_text(charge), cancellable=False)


@worker.processor
def throttled(ctx: taskd.Context) -> int:
    def ask(key: str) -> None:
        ctx.emit("token")
        if not Path("asked").exists():
            Path("asked").touch()
            raise taskd.Throttled(0.01)

    ctx.emit("before")
    ctx.step("ask", ask)
    return ctx.attempt


@worker.processor
def paying(ctx: taskd.Context) -> str:
    def ask(key: str) -> str:
        ctx.used({"tokens": 3})
        return gated(ctx)

    return str(ctx.step("ask", ask, uses={"line": 1, "tokens": 10}))


@worker.processor(batch=taskd.Batch(size=4, wait=600))
def batch(contexts: list[taskd.Context], items: list[str]) -> list[Any]:
    for context, item in zip(contexts, items, strict=True):
        context.log.info(item)
        context.emit(item)
        context.emit("again")
    say(os.getpid())
    contexts[0].stopping.wait(60)
    return [ValueError("stopped"), iter(()), taskd.Throttled(600), [each.stopping.is_set() for each in contexts]]
