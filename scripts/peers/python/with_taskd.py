"""taskd's side of `bench python`. As a program, it is the worker."""

import asyncio
import os
import uuid

import taskd

client = taskd.Client()
worker = taskd.Worker("bench", slots=int(os.environ["BENCH_SLOTS"]), pool=os.environ["BENCH_POOL"])


@worker.task
def add(ctx: taskd.Context, number: int, text: str) -> int:
    return number + len(text)


@worker.task
def three_steps(ctx: taskd.Context) -> int:
    return sum(ctx.step(name, lambda key: 1) for name in "abc")


@worker.task
def caller(ctx: taskd.Context, count: int) -> int:
    return sum(ctx.call(f"call {i}", add, {"number": 1, "text": ""}) for i in range(count))


@worker.task
async def parent(ctx: taskd.AsyncContext, count: int) -> int:
    return sum(await asyncio.gather(*(ctx.call(f"call {i}", add, {"number": 1, "text": ""}) for i in range(count))))


@worker.task
def sleeper(ctx: taskd.Context, count: int) -> int:
    for i in range(count):
        ctx.sleep(f"sleep {i}", 0.001)
    return count


@worker.task(idempotency_key=lambda user: user, signals={"say": int, "end": None})
def chat(ctx: taskd.Context, user: str) -> None:
    while (message := ctx.wait_for(["say", "end"])).name != "end":
        message.reply(1)


def submit(number: int, text: str) -> str:
    return add.submit(number=number, text=text)


def result(run_id: str) -> int | None:
    return client.get(run_id).result


def run(number: int, text: str) -> int:
    return add.run(number=number, text=text)


def steps(count: int) -> int:
    return sum(three_steps.result(each) for each in three_steps.submit_many([{}] * (count // 3)))


def calls(count: int) -> int:
    return caller.run(count=count)


def children(count: int) -> int:
    return parent.result(parent.submit(count=count))


def sleeps(count: int) -> int:
    return sleeper.run(count=count)


def asks(count: int) -> int:
    user = {"user": uuid.uuid4().hex}
    replies = sum(chat.ask(user, "say", i) for i in range(count))
    chat.signal(user, "end")
    return replies


if __name__ == "__main__":
    worker.run()
