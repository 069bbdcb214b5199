"""A worker for python-flows.ts, with the package that PYTHONPATH names: flows.py URL APP"""

import os
import sys

import taskd

url, app = sys.argv[1:]
worker = taskd.Worker(app, url=url)


def execute(name: str, step: str) -> str:
    # Unlike print, one write can't mix with that of another thread.
    os.write(1, f"executed {name} {step}\n".encode())
    return f"{name} {step}"


@worker.processor
def flow(ctx: taskd.Context, name: str) -> str:
    first = ctx.step("first", lambda key: execute(name, "first"))
    ctx.sleep("nap", 0.3)
    called = ctx.call("child", "child", name)
    signal = ctx.wait_for("go")
    return ",".join([first, called, signal, ctx.step("last", lambda key: execute(name, "last"))])


@worker.processor
def child(ctx: taskd.Context, name: str) -> str:
    return execute(name, "child")


worker.run()
