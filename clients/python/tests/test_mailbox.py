"""The mailbox against a real server. The stories have the rules that hold on all hosts."""

import asyncio
import json
import re
import subprocess
from collections.abc import Callable
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from typing import Any

import pytest
from conftest import ROOT, Taskd, until

import taskd


@dataclass
class Item:
    name: str
    price: Decimal


TEA = Item("tea", Decimal("4.50"))
SIGNALS = {"add": Item, "checkout": None}


def plain_cart(ctx: taskd.Context, user: str, items: tuple[Item, ...] = ()) -> tuple[Item, ...]:
    for _ in range(2):
        message = ctx.wait_for(["add", "checkout"])
        if message.name == "checkout":
            return items
        items += (message.value,)
        ctx.set_status({"count": len(items)})
        message.reply(sum(each.price for each in items))
    return ctx.restart({"user": user, "items": items})


async def async_cart(ctx: taskd.AsyncContext, user: str, items: tuple[Item, ...] = ()) -> tuple[Item, ...]:
    for _ in range(2):
        message = await ctx.wait_for(["add", "checkout"])
        if message.name == "checkout":
            return items
        items += (message.value,)
        await asyncio.gather(ctx.set_status({"count": len(items)}), message.reply(sum(each.price for each in items)))
    return ctx.restart({"user": user, "items": items})


def cart_of(worker: taskd.Worker, function: Callable[..., Any] = plain_cart) -> taskd.Task[..., Any]:
    return worker.task(function, name="cart", idempotency_key=lambda user: user, signals=SIGNALS)


def log_of(client: taskd.Client, run_id: str) -> str:
    return "\n".join(each.text for each in client.watch(run_id) if each.type == "log")


def node(server: Taskd, code: str) -> Any:
    """Executes code that has the exports as `taskd`, a `client` and the `servers`. Returns what it has printed."""
    start = "const taskd = { ...(await import('taskd/client')), ...(await import('taskd/worker')) };"
    start += "const servers = process.argv[1];"
    script = f"{start} const client = new taskd.TaskdClient({{ servers }}); {code}; await client.close();"
    command = ["node", "--input-type=module", "-e", script, server.connection]
    return json.loads(subprocess.check_output(command, cwd=ROOT, timeout=120))


@pytest.mark.parametrize("function, pool", [(plain_cart, "thread"), (async_cart, "thread"), (plain_cart, "process")])
def test_a_cart(server: Taskd, client: taskd.Client, app: str, function: Callable[..., Any], pool: Any) -> None:
    worker, ann = taskd.Worker(app, url=server.url, slots=1, pool=pool), {"user": "ann"}
    cart = cart_of(worker, function)
    first = cart.signal(ann, "add", TEA, idempotency_key="1")
    assert client.signal(cart, ann, "add", TEA, idempotency_key="1") == taskd.SentSignal(first.id, True)
    with worker:
        assert cart.ask(ann, "add", TEA, returns=Decimal, idempotency_key="2") == Decimal(9)
        assert client.ask(first.id, "add", TEA) == Decimal("13.50")
        assert client.ask(taskd.RunKey(app, "cart:ann"), "add", TEA) == Decimal(18)
        assert client.ask(cart, ann, "add", TEA, idempotency_key="2") == Decimal(9)
        with pytest.raises(taskd.Conflict):
            cart.ask(ann, "checkout")
        assert cart.result(first.id) == (TEA,) * 4
    run = client.get(first.id)
    assert (first.is_duplicate, run.status, run.restarts, run.unread_signals) == (False, {"count": 4}, 2, 0)


def test_the_async_client(server: Taskd, worker: taskd.Worker) -> None:
    cart, ann = cart_of(worker), {"user": "ann"}

    async def main() -> None:
        async with taskd.AsyncClient(server.url) as client:
            sent = await cart.asignal(ann, "add", TEA)
            with pytest.raises(taskd.ResultTimeout, match=f"run {sent.id} has got the signal.*same idempotency_key"):
                await client.ask(sent.id, "add", TEA, timeout=1.2, idempotency_key="late")
            async with worker:
                assert await cart.aask(ann, "add", TEA, idempotency_key="late") == Decimal(9)
                await client.signal(cart, ann, "checkout")
                assert await cart.aresult(sent.id) == (TEA, TEA)

    asyncio.run(main())


def test_an_unread_signal_starts_the_next_run(client: taskd.Client, worker: taskd.Worker) -> None:
    @worker.task(idempotency_key=lambda user: user, idempotency_for=0)
    def once(ctx: taskd.Context, user: str | None) -> None:
        message = ctx.wait_for(["say"])
        message.reply([ctx.run_id, message.value])

    first = once.signal({"user": "ann"}, "say", 1)
    assert once.signal({"user": "ann"}, "say", 2, idempotency_key="2").id == first.id
    with worker:
        second, value = once.ask({"user": "ann"}, "say", 2, idempotency_key="2")
        assert (second != first.id, value, client.get(first.id).unread_signals) == (True, 2, 0)
    assert client.cancel(once.submit(None))  # A run without a key needs no `idempotency_for`.


def test_bad_signals_are_refused_before_anything_is_stored(
    client: taskd.Client, worker: taskd.Worker, app: str
) -> None:
    cart, keyless, ann = cart_of(worker), worker.task(plain_cart), {"user": "ann"}
    for task, given, text in (
        (cart, (ann, "ad", TEA), "task 'cart' has no signal 'ad': did you mean 'add'?"),
        (cart, (ann, "add", {"name": 7, "price": 1}), "task 'cart': the value of signal 'add'.name is 7"),
        (cart, (ann, "checkout", True), "the value of signal 'checkout' is True"),
        (cart, ({"user": 7}, "checkout"), "the argument user is 7"),
        (cart, (ann, ""), "the name of a signal is ''"),
        (keyless, (ann, "checkout"), "task 'plain_cart' has no idempotency_key"),
    ):
        for send in (task.signal, task.ask):
            with pytest.raises(taskd.InvalidRequest, match=re.escape(text)):
                send(*given)
    with pytest.raises(TypeError, match="give its arguments, the signal's name, and its value"):
        client.signal(cart, "add", TEA)  # type: ignore[call-overload]
    assert not [each for each in client.search() if each.app == app]


@pytest.mark.parametrize(
    "signals, text", [(["add"], "a type for each name"), ({"": int}, "name ''"), ({"a": 1}, "has 1")]
)
def test_a_bad_declaration(signals: Any, text: str) -> None:
    with pytest.raises(TypeError, match=text):
        taskd.declare_task("shop", signals=signals)(plain_cart)


def test_the_worker_checks_signals_too(client: taskd.Client, worker: taskd.Worker) -> None:
    @worker.task(signals={"count": int})
    def flow(ctx: taskd.Context) -> list[Any]:
        with pytest.raises(taskd.InvalidRequest, match="has no signal 'other'"):
            ctx.wait_for(["count", "other"])
        ctx.sleep("again", 0.01)
        return [ctx.wait_for("count", until=datetime.now(UTC) + timedelta(hours=1))]

    run_id = flow.submit()
    for value in ("seven", 7):
        client.signal(run_id, "count", value)
    with worker:
        assert flow.result(run_id) == [7]
    assert log_of(client, run_id).count("was set aside") == 1


def test_a_list_that_has_lost_a_race_is_taken_over(client: taskd.Client, worker: taskd.Worker) -> None:
    @worker.task
    async def flow(ctx: taskd.AsyncContext) -> Any:
        waiting = asyncio.create_task(ctx.wait_for(["a", "b"]))
        await ctx.sleep("short", 0.01)
        waiting.cancel()
        with pytest.raises(taskd.InvalidRequest, match="the earlier wait is still open"):
            await ctx.wait_for("a")
        await ctx.set_status("again")
        message = await ctx.wait_for(["b", "a"])
        return [message.name, message.value, abs(message.sent - datetime.now(UTC)) < timedelta(minutes=5)]

    with worker:
        run_id = flow.submit()
        until(lambda: client.get(run_id).status)
        client.signal(run_id, "b", 2)
        assert flow.result(run_id) == ["b", 2, True]
    assert client.get(run_id).unread_signals == 0


def test_a_submit_of_itself_and_a_restart(client: taskd.Client, worker: taskd.Worker) -> None:
    events: list[str] = []
    worker.on("suspended", lambda attempt, _: events.append("suspended"))
    worker.on("completed", lambda attempt, result: events.append(result))

    @worker.task(idempotency_key="only")
    def flow(ctx: taskd.Context, round: int) -> str:
        if round == 2:
            return "done"
        assert {flow.submit(2), *flow.submit_many([{"round": 2}])} == {ctx.run_id}
        return ctx.restart({"round": 2})

    with worker:
        assert flow.result(run_id := flow.submit(1)) == "done"
    assert log_of(client, run_id).count("return ctx.restart(arguments)") == 1
    assert events == ["suspended", "done"]


def test_a_node_sender_reaches_a_python_flow(server: Taskd, worker: taskd.Worker, app: str) -> None:
    cart_of(worker)

    @worker.task(idempotency_key="only")
    def echo(ctx: taskd.Context) -> None:
        message = ctx.wait_for(["say"])  # The first signal can't be decoded, and is set aside.
        message.reply(repr(message.value))

    code = """
        const cart = taskd.task({ app: 'APP', name: 'cart', idempotencyKey: ({ user }) => user });
        const echo = taskd.task({ app: 'APP', name: 'echo', idempotencyKey: () => 'only' });
        const codec = { encode: () => Uint8Array.of(255), decode: () => null };
        const other = new taskd.TaskdClient({ servers, codec });
        await other.runs.signal((await client.submit(echo)).id, 'say', 'hello');
        await other.close();
        const total = await client.ask(cart, { user: 'ann' }, 'add', { name: 'tea', price: '4.50' });
        console.log(JSON.stringify([total, await client.ask(echo, undefined, 'say', Buffer.from('7'))]))
    """
    with worker:
        assert node(server, code.replace("APP", app)) == ["4.50", "b'7'"]


def test_a_python_sender_reaches_a_node_flow(server: Taskd, client: taskd.Client, app: str) -> None:
    cart = taskd.declare_task(app, name="cart", idempotency_key=lambda user: user, signals=SIGNALS)(plain_cart)
    with pytest.raises(taskd.ResultTimeout):
        client.ask(cart, {"user": "ann"}, "add", TEA, idempotency_key="1", timeout=0)
    code = """
        const cart = async ({ user }, { waitFor }) => {
          const { value, reply } = await waitFor(['add']);
          await reply(`${value.name} for ${user}`);
        };
        const worker = new taskd.Worker({ servers, app: 'APP', processors: { cart } });
        await worker.start();
        console.log(JSON.stringify((await client.runs.result('ID')).state));
        await worker.stop()
    """
    run_id = client.get(taskd.RunKey(app, "cart:ann")).id
    assert node(server, code.replace("APP", app).replace("ID", run_id)) == "SUCCEEDED"
    assert client.ask(cart, {"user": "ann"}, "add", TEA, idempotency_key="1") == "tea for ann"


@pytest.mark.parametrize(("call", "size"), [("set_status", 64 * 1024), ("restart", 64 * 1024 * 1024)])
def test_a_value_that_is_too_large_is_not_retried(
    client: taskd.Client, worker: taskd.Worker, call: str, size: int
) -> None:
    codes: list[str | None] = []

    @worker.task()
    def flow(ctx: taskd.Context, text: str = "") -> object:
        try:
            return getattr(ctx, call)({"text": "x" * size})
        except taskd.InvalidRequest as error:
            codes.append(error.code)
            raise

    with worker, pytest.raises(taskd.RunFailed, match=f"at most {size} are allowed"):
        flow.result(run_id := flow.submit())
    assert (codes, client.get(run_id).attempt) == (["TOO_LARGE"], 1)


@pytest.mark.parametrize("timeout", [-1, -0.001, timedelta(seconds=-1)])
def test_an_ask_with_a_negative_timeout_sends_nothing(client: taskd.Client, worker: taskd.Worker, timeout: Any) -> None:
    @worker.task(idempotency_key="only")
    def flow(ctx: taskd.Context) -> object:
        return ctx.wait_for("add")

    run_id = flow.submit()
    with pytest.raises(taskd.InvalidRequest, match="pass 0 seconds or more"):
        client.ask(run_id, "add", "refused", timeout=timeout)
    with pytest.raises(taskd.InvalidRequest, match="pass 0 seconds or more"):
        asyncio.run(flow.aask({}, "add", "refused", timeout=timeout))
    client.signal(run_id, "add", "sent")
    with worker:
        assert flow.result(run_id) == "sent"
