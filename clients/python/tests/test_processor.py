"""How a processor maps its parameters and its result to JSON, and what its copies keep."""

import asyncio
import contextlib
import functools
import pickle
from collections.abc import Awaitable
from datetime import date
from decimal import Decimal
from typing import Any
from unittest.mock import call, patch

import pytest
from simulated import URL
from test_values import DAY, PRICE, Line

import taskd
from taskd._packing import pack
from taskd._pool import program
from taskd.testing import run_batch, run_processor

BATCH = taskd.Batch(2, 0)


def register(function: Any, plain_json: bool = False, **options: Any) -> Any:
    return taskd.Worker("shop", url=URL, plain_json=plain_json).processor(function, **options)


def bill(ctx: Any, price: Decimal = PRICE, /, count: int = 1, *, day: date = None) -> Decimal:  # type: ignore[assignment]  # noqa: RUF013
    return price * count


def prices(contexts: Any, items: list[Decimal]) -> list[Decimal | ValueError | None]:
    return list(items)


def test_what_is_submitted() -> None:
    plain = register(bill, priority=3)
    decorated = register(functools.wraps(prices)(lambda ctx, extra: None))
    keyed = plain.options(idempotency_key="k").options(priority=0)
    for processor, given, expected in (
        (plain, call(), call("shop", "bill", None, priority=3)),
        (plain, call(PRICE, 0, day=None), call("shop", "bill", {"price": PRICE, "count": 0, "day": None}, priority=3)),
        (keyed, call(), call("shop", "bill", None, priority=0, idempotency_key="k")),
        (keyed.options(idempotency_key="new"), call(), call("shop", "bill", None, priority=0, idempotency_key="new")),
        (pickle.loads(pickle.dumps(plain)), call(), call("shop", "bill", None, priority=3)),
        (register(prices, batch=BATCH), call(0), call("shop", "prices", 0)),
        (decorated, call(extra=1), call("shop", "prices", {"extra": 1})),
    ):
        with patch.object(taskd.Client, "submit") as submit, patch.object(taskd.AsyncClient, "submit") as asubmit:
            processor.submit(*given.args, **given.kwargs)
            asyncio.run(processor.asubmit(*given.args, **given.kwargs))
        assert (
            submit.call_args == asubmit.call_args == call(*expected.args[:2], pack(expected.args[2]), **expected.kwargs)
        )
    for given in (call(), call(1, 2), call(1, other=2)):
        with pytest.raises(TypeError, match="one item"):
            register(prices, batch=BATCH).submit(*given.args, **given.kwargs)


def test_what_the_function_gets() -> None:
    def optional(ctx: Any, line: Line | None = None) -> None: ...
    def untyped(ctx: Any, line: dict[str, int]) -> None: ...

    assert register(bill).bind({"day": str(DAY), "price": "1.20"}) == ((PRICE,), {"day": DAY})
    assert register(bill).bind({"day": None, "count": 0}) == ((), {"day": None, "count": 0})
    assert repr(register(bill).bind(0)) == repr(((Decimal(0),), {}))
    assert register(optional).bind({}) == register(untyped).bind({}) == ((), {})
    with pytest.raises(taskd.InvalidRequest, match="the argument price"):
        register(bill).bind({"price": None})


@pytest.mark.parametrize(("plain_json", "price"), [(False, PRICE), (True, "1.20")])
def test_results_have_their_annotated_types(plain_json: bool, price: Any) -> None:
    child, seen = register(bill), list[Any]()

    def later(key: str) -> Awaitable[Decimal]:
        return asyncio.sleep(0, PRICE)

    def plain(ctx: taskd.Context) -> None:
        seen.append([ctx.call("a", child), ctx.step("b", bill), ctx.call("c", child, returns=str)])

    async def awaiting(ctx: taskd.AsyncContext) -> None:
        seen.append([await ctx.call("a", child), await ctx.step("b", later), await ctx.step("c", bill, returns=str)])

    for each in (plain, awaiting):
        run_processor(register(each, plain_json), children={"bill": bill})
    assert seen == [[price, price, "1.20"]] * 2
    assert run_processor(register(bill, plain_json)) == price
    assert run_batch(register(prices, plain_json, batch=BATCH), [PRICE]) == [price]


def test_a_copy_in_another_process_keeps_the_settings() -> None:
    retry = taskd.Retry(2)
    original = register(prices, True, name="other", batch=BATCH, step_retry=retry)
    data = program.dump(program.Program(object(), {"other": original}, [contextlib.nullcontext], 3, 4))
    with patch("multiprocessing.spawn.prepare"), patch("logging.basicConfig"):
        loaded = program.load(data)
    assert (loaded.middleware, loaded.runs_max, loaded.memory_bytes_max) == ([contextlib.nullcontext], 3, 4)
    for each in (loaded.processors["other"], pickle.loads(pickle.dumps(original))):
        assert (each.name, each.batch, each.step_retry, each._destination.app) == ("other", BATCH, retry, "shop")
        assert each.bind(["1"]) == ((["1"],), {})
    assert each._destination.url == URL
    assert vars(taskd.ProcessPool()) == {"start_method": "spawn", "runs_max": None, "memory_bytes_max": None}
