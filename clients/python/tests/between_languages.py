"""The Python side of test/e2e/values-between-languages.long.test.ts: `python between_languages.py URL`."""

import json
import math
import random
import struct
import sys
from collections import deque
from datetime import UTC, date, datetime, time, timedelta
from typing import Any

import pydantic
from random_values import random_value

import taskd
from taskd._payloads import Lost

client, worker = taskd.Client(sys.argv[1]), taskd.Worker("python", url=sys.argv[1])


def number(value: float) -> str:
    if math.isnan(value):
        return "number NaN"
    return f"number {struct.pack('>d', value).hex()}"


def instant(value: datetime) -> str:
    return f"instant {(value - datetime(1970, 1, 1, tzinfo=UTC)) // timedelta(milliseconds=1)}"


def seen(value: Any) -> Any:
    """Describes a value from Node.js. JSON doesn't tell 1 from 1.0."""
    if isinstance(value, Lost):
        return "lost"
    if isinstance(value, datetime):
        return instant(value)
    if isinstance(value, set):
        return {"set": list(map(seen, value))}
    if isinstance(value, dict):
        return {f"key {key}": seen(each) for key, each in value.items()}
    if isinstance(value, list):
        return list(map(seen, value))
    if isinstance(value, bytes):
        return f"bytes {value.hex()}"
    if type(value) is int or (type(value) is float and value.is_integer()):
        return f"integer {int(value)}"
    return number(value) if type(value) is float else f"text {value}" if type(value) is str else value


def plain(value: Any) -> Any:
    if isinstance(value, date | time):
        return value.isoformat().replace("+00:00", "Z")
    if isinstance(value, timedelta):
        return pydantic.TypeAdapter(timedelta).dump_python(value, mode="json")
    return value if isinstance(value, int | float | None) else str(value)


def content(value: Any) -> Any:
    """Describes what Node.js must get for a value."""
    if isinstance(value, set | frozenset):
        return {"set": [content(0 if type(each) is float and each == 0 else each) for each in value]}  # It has no -0.
    if isinstance(value, datetime) and value.tzinfo:
        return instant(value)
    if isinstance(value, list | tuple | deque):
        return list(map(content, value))
    if isinstance(value, dict):
        scalars = [plain(key) for key in value if not isinstance(key, tuple | frozenset | bytes)]
        texts = [f"key {each if isinstance(each, str) else json.dumps(each)}" for each in scalars]
        if len(set(texts)) < len(value):
            return list(map(content, value.items()))
        return dict(zip(texts, map(content, value.values()), strict=True))
    if isinstance(value, bytes | bytearray):
        return f"bytes {value.hex()}"
    if type(value) is int and abs(value) >= 2**53:
        return f"bigint {value}"
    return number(value) if type(value) in (int, float) else seen(plain(value))


@worker.task
def describe(ctx: taskd.Context, value: Any) -> Any:
    return {"arguments": seen(value), "signal": seen(ctx.wait_for("go"))}


@worker.task
def produce(ctx: taskd.Context, seed: int) -> Any:
    value = random_value(random.Random(seed))
    ctx.wait_for(["go"]).reply(value)
    ctx.set_status(value)
    ctx.emit(value)
    return value


@worker.task(attempts_max=1)
def be_client(ctx: taskd.Context, seed: int) -> Any:
    value = random_value(random.Random(seed))
    describing = client.submit("node", "describe", {"value": value})
    client.signal(describing, "go", value)
    producing = client.submit("node", "produce", {"seed": seed})
    got = {"reply": client.ask(producing, "go"), "result": client.result(producing)}
    got["status"] = client.get(producing).status
    got["output"] = next(each.value for each in client.watch(producing) if each.type == "output")
    read = {way: seen(each) for way, each in got.items()}
    return {"sent": content(value), "inNode": client.result(describing), "inPython": read}


with worker:
    sys.stdin.read()
