import asyncio
import os
import signal
import threading
from contextlib import nullcontext, suppress
from datetime import date
from decimal import Decimal
from typing import Any
from uuid import UUID, uuid4

from asgiref.sync import async_to_sync, sync_to_async
from django.db import connection, transaction
from django.tasks import task
from pydantic import BaseModel, Field

from taskd import InvalidRequest, Throttled
from taskd.django.backends import submission


def query(sql: str, *values: Any) -> Any:
    with connection.cursor() as cursor:
        cursor.execute(sql, values)
        return cursor.fetchone()[0]


class Declined(Exception):
    pass


@task
def connection_id() -> Any:
    return query("select pg_backend_pid()")


@task
async def add(first: Decimal, *more: Decimal, **named: Decimal) -> Decimal:
    return first + sum(more) + sum(named.values())


@task
def decline(message: str) -> None:
    raise Declined(message) from KeyError("card")


@task(attempts_max=1)
def decline_all() -> None:
    raise ExceptionGroup("all", [Declined()])


class Change(BaseModel):
    id: UUID = Field(default_factory=uuid4)
    name: str | None = None


@task
def fields_set(*changes: Change) -> list[list[str]]:
    return [sorted(each.model_fields_set) for each in changes]


@task(takes_context=True, attempts_max=2, delays=[0.01])
def flaky(context: Any) -> list[Any]:
    first = context.taskd.step("first", lambda _: context.attempt)
    assert context.attempt == 2
    return [first, context.task_result.id]


@task
def crash() -> None:
    os.kill(os.getpid(), signal.SIGKILL)


@task(takes_context=True)
def stepping(context: Any) -> Any:
    context.taskd.sleep("a day", 86_400)
    return context.taskd.step("seven", lambda _: 7)


@task(timeout=0.2)
async def hang() -> None:
    await asyncio.sleep(600)


@task(takes_context=True)
async def async_connection_id(context: Any) -> Any:
    await context.taskd.sleep("a moment", 0.01)
    return await context.taskd.step("query", lambda _: sync_to_async(connection_id.call)())


@task(takes_context=True)
def chain(context: Any) -> Any:
    return context.taskd.call("add", **submission(add, Decimal(1), tip=Decimal(2)))


@task(takes_context=True)
def traceparent(context: Any) -> Any:
    return context.taskd.raw["traceparent"]


@task(takes_context=True)
def talk(context: Any, is_refused: bool) -> None:
    context.taskd.emit("hello")
    if is_refused:
        raise Throttled(1)


@task(takes_context=True)
def transact(context: Any, database: str, catches: bool = False) -> list[str]:
    done: list[str] = []
    context.taskd.step("inside", lambda _: transaction.atomic(database)(done.append)("inside"))
    with suppress(InvalidRequest) if catches else nullcontext(), transaction.atomic(database):
        context.taskd.step("around", lambda _: done.append("around"))
    context.taskd.sleep("a moment", 0.01)
    return [context.taskd.step("after", lambda _: "after"), *(each for each in done if each == "around")]


@task(takes_context=True)
def transact_manually(context: Any) -> None:
    transaction.set_autocommit(False)
    try:
        context.taskd.step("around", lambda _: None)
    finally:
        transaction.set_autocommit(True)


@task(takes_context=True)
async def transact_async(context: Any, has_helper: bool) -> None:
    if has_helper:
        await sync_to_async(transaction.atomic(async_to_sync(context.taskd.step)))("around", lambda _: None)
        return
    await sync_to_async((block := transaction.atomic()).__enter__)()
    try:
        await context.taskd.step("around", lambda _: None)
    finally:
        await sync_to_async(block.__exit__)(None, None, None)


@task(takes_context=True)
async def step_beside_a_transaction(context: Any) -> Any:
    has_begun, may_end = threading.Event(), threading.Event()

    @transaction.atomic
    def hold(_: str) -> bool:
        has_begun.set()
        return may_end.wait(60)

    holding = asyncio.ensure_future(context.taskd.step("hold", sync_to_async(hold)))
    await asyncio.to_thread(has_begun.wait, 60)
    asyncio.get_running_loop().call_soon(may_end.set)
    return [await context.taskd.step("beside", lambda _: "beside"), await holding]


@task(takes_context=True)
def describe(context: Any, price: Decimal, day: date) -> Any:
    return [price, day, context.taskd.labels, context.attempt]


@task(takes_context=True)
async def async_describe(context: Any, price: Decimal, day: date) -> Any:
    return [price, day, context.taskd.labels, context.attempt]


@task(takes_context=True, attempts_max=3, delays=[0])
def unlucky(context: Any) -> None:
    errors = [KeyError("card"), SystemExit(1), Declined('remote:\n  File "a.py"\nValueError: no')]
    raise errors[context.attempt - 1]


@task
def total(price: Any, quantity: int) -> Any:
    return price * quantity


@task(attempts_max=5)
def unstorable() -> object:
    return object()


@task(cron="0 3 1 1 *", arguments={"to": "ops"})
def yearly(to: str) -> str:
    return to
