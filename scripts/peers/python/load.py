"""`python load.py MODULE`: runs the loads that ../python.mjs asks for, on the side that MODULE implements.

It reads lines of the form `LOAD NUMBER`, and answers each with an empty line when the load has ended.
"""

import importlib
import sys
import time

side = importlib.import_module(sys.argv[1])
text = "x" * 100
ids: list[str] = []


def submit(count: int) -> None:
    for _ in range(count):
        ids.append(side.submit(len(ids), text))


def enqueue(count: int) -> None:
    for number in range(count):
        side.enqueue(number, text)


def wait_for(number: int) -> None:
    end = time.monotonic() + 120
    while (result := side.result(ids[number])) is None:
        assert time.monotonic() < end, f"run {number} has no result after 120 s"
        time.sleep(0.02)
    assert result == number + len(text), f"run {number} has the result {result}"


def check(every: int) -> None:
    for number in range(0, len(ids), every):
        wait_for(number)


def awaited(count: int) -> None:
    for number in range(count):
        assert side.run(number, text) == number + len(text)


loads = {each.__name__: each for each in (submit, enqueue, wait_for, check, awaited)}
for line in sys.stdin:
    name, size = line.split()
    if name in loads:
        loads[name](int(size))
    else:
        # A flow returns the number of its steps, children or waits that have had the right outcome.
        assert getattr(side, name)(int(size)) == int(size), f"{name} has a wrong result"
    print(flush=True)
