"""What the sender of a signal gets, against a real server."""

import asyncio

import pytest
from conftest import Taskd, until

import taskd


class OutOfStockError(Exception):
    def __init__(self, left: int) -> None:
        super().__init__(f"only {left} left")
        self.left = left


def cart(ctx: taskd.Context, user: str) -> None:
    while (message := ctx.wait_for(["add"], about="tea")).value != 0:
        if message.value > 2:
            message.reject(OutOfStockError(2))
        else:
            message.reply("added")


def test_a_bad_signal_fails_its_sender(server: Taskd, client: taskd.Client, worker: taskd.Worker, app: str) -> None:
    task, ann = worker.task(cart, idempotency_key=lambda user: user, signals={"add": int}), {"user": "ann"}

    async def ask_too_many(run_id: str) -> None:
        async with taskd.AsyncClient(server.url) as other:
            await other.ask(run_id, "add", 3, about="tea")

    with worker:
        assert task.ask(ann, "add", 1, about="tea") == "added"
        until(lambda: client.count(app=app, waits_for_signal="add").total == 1)
        [run] = client.search(app=app, waits_for_signal="add")
        assert list(run.awaited_signals) == [taskd.AwaitedSignal("add", None, about="tea")]
        with pytest.raises(taskd.AskRejected, match="only 2 left") as rejected:
            task.ask(ann, "add", 3, about="tea")
        assert isinstance(rejected.value.cause, OutOfStockError)
        assert (rejected.value.run_id, rejected.value.cause.left) == (run.id, 2)
        with pytest.raises(taskd.AskRejected) as rejected:
            asyncio.run(ask_too_many(run.id))
        assert isinstance(rejected.value.cause, OutOfStockError)
        with pytest.raises(taskd.InvalidRequest, match='its signals are "add"'):
            client.signal(run.id, "ad", 1)
        with pytest.raises(taskd.InvalidRequest, match="aside"):
            client.ask(run.id, "add", "one", about="tea")
        task.signal(ann, "add", 0, about="tea")
        client.result(run.id)
    assert client.get(run.id).refused_signals == 1
