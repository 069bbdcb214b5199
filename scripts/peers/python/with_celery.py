"""Celery's side of `bench python`. As a program, it is the worker."""

import os

from celery import Celery, chord

app = Celery("bench", broker=os.environ["BENCH_URL"], backend=os.environ["BENCH_URL"])
app.conf.task_acks_late = True


@app.task(name="add")
def add(number: int, text: str) -> int:
    return number + len(text)


@app.task(name="total")
def total(numbers: list[int]) -> int:
    return sum(numbers)


def submit(number: int, text: str) -> str:
    return add.delay(number=number, text=text).id


def result(task_id: str) -> int | None:
    return app.backend.get_task_meta(task_id)["result"]


def run(number: int, text: str) -> int:
    return add.delay(number=number, text=text).get()


def children(count: int) -> int:
    return chord(add.s(number=1, text="") for _ in range(count))(total.s()).get()


if __name__ == "__main__":
    quiet = ["--without-gossip", "--without-mingle", "--without-heartbeat"]
    app.worker_main(["worker", "--pool=prefork", f"--concurrency={os.environ['BENCH_SLOTS']}", *quiet])
