"""The Python worker of `npm run e2e -- budgets`: `python paying-worker.py HTTP NOTES_FILE`.

Its processor does the same as `pay` in test/sim/budgets/processors.ts, and writes the same notes.
"""

import json
import logging
import os
import sys
import time

import taskd

url, notes_file = sys.argv[1:]
notes = os.open(notes_file, os.O_WRONLY | os.O_APPEND | os.O_CREAT)
worker = taskd.Worker("calls", url=url, slots=4)
stumbled = set()
# Failed tries and lost servers are expected.
logging.getLogger("taskd").setLevel(logging.CRITICAL)


@worker.processor(name="python")
def pay(ctx, **task):
    def note(kind, **more):
        # In an extra shard, the HTTP API adds a multiple of this number to the token.
        lease = {"run": ctx.run_id, "lease": ctx.raw["leaseToken"] % 2**42}
        fact = {"type": kind, **lease, **more, "by": f"python#{os.getpid()}", "atMs": time.monotonic() * 1_000}
        os.write(notes, f"{json.dumps(fact)}\n".encode())

    def work(_key):
        note("works")
        time.sleep(task["workMs"] / 1_000)
        note("rests")

    def stumble(key):
        work(key)
        if ctx.run_id not in stumbled:
            stumbled.add(ctx.run_id)
            raise RuntimeError("the step has failed")

    note("called", task=task, attempt=ctx.attempt)
    for name, function in (("first", work), ("second", stumble)):
        ctx.step(name, function, uses=task["stepUses"], retry=taskd.Retry(attempts_max=100, delays=[0.05]))
    return task["number"]


worker.run()
