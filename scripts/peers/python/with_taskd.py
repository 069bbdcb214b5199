"""taskd's side of `bench python`. As a program, it is the worker."""

import os

import taskd

client = taskd.Client(os.environ["BENCH_URL"])
worker = taskd.Worker(
    "bench", url=os.environ["BENCH_URL"], slots=int(os.environ["BENCH_SLOTS"]), pool=os.environ["BENCH_POOL"]
)


@worker.processor
def add(ctx: taskd.Context, number: int, text: str) -> int:
    return number + len(text)


def submit(number: int, text: str) -> str:
    return add.submit(number=number, text=text)


def result(run_id: str) -> int | None:
    return client.get(run_id).result


if __name__ == "__main__":
    worker.run()
