"""The options of workers, processors and contexts arrive in the requests. test/support/options has the clients'."""

import asyncio
import inspect
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from typing import Any

import pytest
from conftest import Taskd, until

import taskd
from taskd._http import Request, _Tries
from taskd._lease import STORING, Lease
from taskd._model import Json
from taskd._times import time_of
from taskd.testing import Signal, arun_batch, run_processor
from taskd.testing._kit_worker import KitWorker

NOWHERE = "no server"
NOON = datetime(2031, 4, 5, 12, tzinfo=UTC)
DEFAULTS: Any = {"priority": 3, "timeout": 1.5, "labels": {"team": "shop"}}
CHANGES: Any = {"priority": 4, "delay": 60, "labels": {"tenant": "acme"}}
MERGED = {"priority": 4, "timeoutMs": 1_500, "delayMs": 60_000, "labels": {"team": "shop", "tenant": "acme"}}

Use = Callable[[Any], Any]
Wrap = Callable[[Use], Use]


@pytest.fixture(params=["plain", "async"])
def wrap(request: pytest.FixtureRequest) -> Wrap:
    """Makes a processor of either kind from a function that makes one call of its context."""

    def as_async(use: Use) -> Use:
        async def processor(ctx: taskd.AsyncContext) -> Any:
            return await use(ctx)

        return processor

    return as_async if request.param == "async" else lambda use: use


@pytest.fixture
def stored(monkeypatch: pytest.MonkeyPatch) -> list[Json]:
    """The bodies with which `run_processor` stores steps and waits."""
    bodies, post = [], KitWorker.post

    async def noting(worker: KitWorker, lease: Lease, operation: str, body: Json, retry_for: float) -> Any:
        if operation in STORING:
            bodies.append(body)
        return await post(worker, lease, operation, body, retry_for)

    monkeypatch.setattr(KitWorker, "post", noting)
    return bodies


@pytest.fixture
def sent(monkeypatch: pytest.MonkeyPatch) -> list[Any]:
    """The bodies of all requests to the server."""
    bodies, begin = [], _Tries.__init__

    def noting(tries: _Tries, server: Any, request: Request, retry_for: float) -> None:
        bodies.append(request.body)
        begin(tries, server, request, retry_for)

    monkeypatch.setattr(_Tries, "__init__", noting)
    return bodies


def failing(error: Exception) -> Use:
    def fail(_: object) -> None:
        raise error

    return fail


LOGIN: dict[str, tuple[Any, str, Any]] = {
    "slots": (7, "slots", 7),
    "lost_after": (timedelta(minutes=2), "silentMsMax", 120_000),
    "name": ("laptop", "name", "laptop"),
    "tags": (["gpu"], "tags", ["gpu"]),
    "zone": ("north", "zone", "north"),
    "job_set": ("web", "jobSet", "web"),
}
"""For each option of `Worker`: a value, its field in the login, and the value there."""


def test_the_login(server: Taskd, app: str, sent: list[Any]) -> None:
    worker = taskd.Worker(app, url=server.url, **{name: value for name, (value, _, _) in LOGIN.items()})
    worker.processor(name="index", batch=taskd.Batch(size=5, wait=0.25))(lambda contexts, items: items)
    with worker:
        assert sent[0].items() >= {field: value for _, field, value in LOGIN.values()}.items()
        assert sent[0]["batches"] == {"index": {"size": 5, "waitMs": 250}}
    local = {"outbox", "app", "url", "drain_timeout", "plain_json", "pool", "middleware"}
    local |= {"step_retry", "catch_up", "removed"}
    assert inspect.signature(taskd.Worker).parameters.keys() - local == LOGIN.keys()


def test_a_processor_submits_with_its_options(worker: taskd.Worker, sent: list[Any]) -> None:
    mail = worker.processor(lambda ctx, to: None, name="mail", **DEFAULTS)
    changed = mail.options(idempotency_key="once", **CHANGES)
    run_id = changed.submit("ann")
    assert asyncio.run(changed.asubmit(to="ann")) == run_id
    assert sent == [{"processor": "mail", "arguments": {"to": "ann"}, "idempotencyKey": "once", **MERGED}] * 2
    mail.submit("bob")
    assert (sent[-1]["priority"], sent[-1]["labels"]) == (3, {"team": "shop"})
    with pytest.raises(taskd.ResultTimeout):
        mail.result(run_id, timeout=0)
    with pytest.raises(taskd.ResultTimeout):
        asyncio.run(mail.aresult(run_id, timeout=0))


CHILD = taskd.Worker("depot", url=NOWHERE).processor(lambda ctx: None, name="ship", **DEFAULTS)
SHIP = {"processor": "ship", "arguments": None}


@pytest.mark.parametrize(
    ("use", "fields"),
    [
        (lambda ctx: ctx.sleep("a", 1.5), {"delayMs": 1_500}),
        (lambda ctx: ctx.sleep("a", timedelta(days=2)), {"delayMs": 172_800_000}),
        (lambda ctx: ctx.sleep("a", NOON), {"until": "2031-04-05T12:00:00.000+00:00"}),
        (lambda ctx: ctx.wait_for("a", timeout=2.5), {"timeoutMs": 2_500}),
        (lambda ctx: ctx.wait_for("a", timeout=0), {"timeoutMs": 0}),
        (lambda ctx: ctx.call("a", "ship", [1]), {"run": {**SHIP, "arguments": [1]}}),
        (lambda ctx: ctx.call("a", "ship", app="far", key="k"), {"run": {**SHIP, "app": "far", "key": "k"}}),
        (lambda ctx: ctx.call("a", CHILD, **CHANGES), {"run": {**SHIP, "app": "depot", **MERGED}}),
        (lambda ctx: ctx.call("a", CHILD, app="far", **CHANGES), {"run": {**SHIP, "app": "far", **MERGED}}),
        (lambda ctx: ctx.patched("a"), {}),
    ],
)
def test_waits_and_calls(wrap: Wrap, stored: list[Json], use: Use, fields: Json) -> None:
    run_processor(wrap(use), signals=[Signal("a")], children={"ship": lambda _: None})
    assert stored[0].items() >= {"name": "a", **fields}.items()


@pytest.mark.parametrize(("method", "args"), [("step", [lambda _: "1.5"]), ("wait_for", []), ("call", ["ship"])])
def test_returns(method: str, args: list[Any]) -> None:
    def plain(ctx: taskd.Context) -> str:
        return repr(getattr(ctx, method)("a", *args, returns=Decimal))

    async def awaiting(ctx: taskd.AsyncContext) -> str:
        return repr(await getattr(ctx, method)("a", *args, returns=Decimal))

    for each in (plain, awaiting):
        assert run_processor(each, signals=[Signal("a", "1.5")], children={"ship": lambda _: "1.5"}) == "Decimal('1.5')"


GROWING = taskd.Retry(attempts_max=5, delays=[1, 2.5, timedelta(minutes=1)])
OVERRIDDEN = taskd.Retry(attempts_max=2, delays=[9])


@pytest.mark.parametrize(
    "retries", [(GROWING, None, None), (OVERRIDDEN, GROWING, None), (OVERRIDDEN, OVERRIDDEN, GROWING)]
)
def test_the_nearest_retry_sets_the_delays_of_a_step(wrap: Wrap, stored: list[Json], retries: Any) -> None:
    of_worker, of_processor, of_step = retries
    function = wrap(lambda ctx: ctx.step("a", failing(OSError()), retry=of_step))
    with pytest.raises(taskd.StepFailed):
        run_processor(
            taskd.Worker("shop", url=NOWHERE, step_retry=of_worker).processor(function, step_retry=of_processor)
        )
    assert [each.get("retryAfterMs") for each in stored] == [1_000, 2_500, 60_000, 60_000, None]


@pytest.mark.parametrize(
    ("error", "seconds"),
    [
        (OSError(), [1, 5, 10, 30, 60, 120, 300, 600, 1_200, 1_800, 3_600, 7_200, 14_400]),
        (taskd.RetryAfter(7), [7] * 13),
        (taskd.NonRetryable("no"), []),
    ],
)
def test_the_error_and_the_default_delays(stored: list[Json], error: Exception, seconds: list[int]) -> None:
    with pytest.raises(taskd.StepFailed):
        run_processor(lambda ctx: ctx.step("a", failing(error), retry=taskd.Retry()))
    assert [each["retryAfterMs"] / 1000 for each in stored[:-1]] == seconds


@pytest.mark.parametrize("error", [taskd.RetryAfter, taskd.Throttled])
@pytest.mark.parametrize("delay", [2 * 86_400, timedelta(days=2)])
def test_an_error_sets_the_delay_of_its_run(
    server: Taskd, client: taskd.Client, worker: taskd.Worker, app: str, error: Any, delay: Any
) -> None:
    run_id = worker.processor(failing(error(delay))).submit()
    with worker:
        until(lambda: (stats := server.get(f"/apps/{app}"))["failedAttemptsTotal"] or "throttledTotal" in stats)
    throttles = server.get(f"/apps/{app}").get("throttles")
    due = (
        datetime.fromtimestamp(throttles[0]["untilMs"] / 1000, UTC)
        if throttles
        else time_of(client.get(run_id).raw["due"])
    )
    assert due and round((due - datetime.now(UTC)) / timedelta(hours=1)) == 48


@pytest.mark.parametrize(("plain_json", "kind"), [(False, "Decimal"), (True, "str")])
def test_plain_json(plain_json: bool, kind: str) -> None:
    def price(_: str) -> Decimal:
        return Decimal(1)

    @taskd.Worker("shop", url=NOWHERE, plain_json=plain_json).processor
    def kinds(ctx: taskd.Context, amount: Decimal) -> list[str]:
        return [type(each).__name__ for each in (amount, ctx.step("a", price))]

    assert run_processor(kinds, {"amount": "1"}) == [kind, kind]


def test_the_options_of_a_test_run(worker: taskd.Worker) -> None:
    @worker.processor(batch=taskd.Batch(size=1, wait=0))
    def facts(contexts: list[taskd.Context], items: list[int]) -> list[Any]:
        return [[contexts[0].attempt, contexts[0].labels, items[0]]]

    options: Any = {"attempt": 3, "labels": {"a": "b"}}
    assert run_processor(facts, 7, **options) == [3, {"a": "b"}, 7]
    assert asyncio.run(arun_batch(facts, [7], **options)) == [[3, {"a": "b"}, 7]]
    assert worker.processor(lambda ctx, a, b: (ctx, a, b))(1, 2, b=3) == (1, 2, 3)


@pytest.mark.parametrize(
    ("use", "message"),
    [
        (lambda _: taskd.Batch(size=0, wait=1), "size of a batch"),
        (lambda _: taskd.Batch(size=1, wait=-1), "wait of a batch"),
        (lambda _: taskd.Retry(attempts_max=0), "attempts_max is 0"),
        (lambda _: taskd.Retry(delays=[1, -1]), "durations from 0"),
        (lambda _: taskd.Retry(delays=[float("inf")]), "no duration"),
        (lambda _: taskd.Throttled(1, ""), "name of a budget"),
        (lambda _: taskd.Throttled(1, "m" * 129), "name of a budget"),
        (lambda _: taskd.ProcessPool(memory_bytes_max=0), "memory_bytes_max"),
        (lambda worker: worker.processor(print, retries=1), "no option 'retries'"),
        (lambda worker: worker.processor(print, step_retry=3), "write taskd.Retry"),
        (lambda worker: worker.processor("mail"), "is no function"),
        (lambda worker: [worker.processor(print) for _ in range(2)], "two processors"),
        (lambda worker: worker.processor(lambda ctx, *args: None).submit(1), "need names"),
        (lambda worker: asyncio.run(worker.serve()), "no processors"),
    ],
)
def test_wrong_options_are_refused(worker: taskd.Worker, use: Use, message: str) -> None:
    with pytest.raises(Exception, match=message):
        use(worker)
