"""`python load.py MODULE RUNS`: submits runs one after another, and then waits while a worker executes them.

Before and after each phase it prints a line, and waits for the answer of ../python.mjs, which measures.
"""

import importlib
import sys
import time

side, runs = importlib.import_module(sys.argv[1]), int(sys.argv[2])
warm_up = runs // 4
text = "x" * 100


def wait_for(number: int) -> None:
    end = time.monotonic() + 120
    while (result := side.result(ids[number])) is None:
        assert time.monotonic() < end, f"run {number} has no result after 120 s"
        time.sleep(0.02)
    assert result == number + len(text), f"run {number} has the result {result}"


ids = [side.submit(number, text) for number in range(warm_up)]
input("submitting\n")
ids += [side.submit(number, text) for number in range(warm_up, warm_up + runs)]
input("submitted\n")
wait_for(warm_up - 1)
input("executing\n")
wait_for(len(ids) - 1)
input("executed\n")
for number in range(0, len(ids), 50):
    wait_for(number)
input("checked\n")
