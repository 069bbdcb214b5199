"""A worker for values.ts, with the package that PYTHONPATH names: values.py URL"""

import sys

import taskd

worker = taskd.Worker("python-values", url=sys.argv[1])


@worker.task
def show(ctx: taskd.Context, value):
    return repr(value)


@worker.task
def flow(ctx: taskd.Context, value):
    child = ctx.call("child", "bytes", app="node-children")
    ctx.step("first", lambda key: 1)
    ctx.wait_for("go")
    return [repr(value), repr(child), repr(ctx.call("again", "bytes", app="node-children"))]


worker.run()
