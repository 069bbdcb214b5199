"""The Python side of test/e2e/awkward-values.long.test.ts: `python awkward_values.py URL TABLE`.

For each row of the table, it reads a line with the trips and starts a worker. At the next line, it acts as the client
of its trips, and prints their arrivals. At the third, it stops the worker.
"""

import enum
import json
import logging
import re
import sys
from collections import deque
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext, suppress
from dataclasses import dataclass
from datetime import datetime, timedelta, timezone
from decimal import Decimal
from pathlib import Path
from typing import Any, NamedTuple, TypedDict, cast
from uuid import UUID
from zoneinfo import ZoneInfo

import pydantic
from random_values import exactly

import taskd

URL, TABLE = sys.argv[1], json.loads(Path(sys.argv[2]).read_text("utf-8"))
FIELD = "awkward"


class Size(enum.Enum):
    SMALL = 1


@dataclass
class Line:
    price: Decimal


class Point(NamedTuple):
    x: int


class Update(pydantic.BaseModel):
    name: str | None = None
    address: str | None = None


class Login(pydantic.BaseModel):
    password: str = pydantic.Field("", exclude=True)


CLASSES = (ZoneInfo, datetime, timedelta, timezone, deque, Decimal, UUID, Size, Line, Point, Update, Login)
NAMES = {"re": re} | {each.__name__: each for each in CLASSES}


class Trip:
    def __init__(self, row: dict[str, Any], trip: dict[str, str], worker: taskd.Worker) -> None:
        self.row, self.key, self.way = row, trip["key"], trip["way"]
        self.box, self.expected = {FIELD: eval(row.get("python", "None"), dict(NAMES))}, trip["expected"]
        self.kind: Any = Any
        if trip["mode"] == "typed" and "annotation" in row:
            self.kind = cast(Any, TypedDict)("Box", {FIELD: eval(row["annotation"], dict(NAMES))})
        self.task = self._declare(worker)
        self.task.omit_unset = trip["worker"] == "python"  # as after `declare_task`

    def _type_on(self, way: str) -> Any:
        return self.kind if way == self.way else Any

    def _declare(self, worker: taskd.Worker) -> Any:
        def produce(key: str) -> Any:
            return self.box

        def run(ctx: taskd.Context, box: Any) -> Any:
            match self.way:
                case "arguments":
                    return self._judge(box)
                case "signal":
                    return self._judge(ctx.wait_for(self.key))
                case "step":
                    return self._judge(ctx.step(self.key, produce))
                case "reply":
                    ctx.wait_for([self.key]).reply(self.box)
                case "status":
                    ctx.set_status(self.box)
                case "output":
                    ctx.emit(self.box)
                case "result":
                    return self.box

        produce.__annotations__["return"] = self._type_on("step")
        run.__annotations__ |= {"box": self._type_on("arguments"), "return": self._type_on("result")}
        signals = {self.key: self._type_on("signal")}
        return worker.task(name=self.key, attempts_max=1, idempotency_key=lambda: self.key, signals=signals)(run)

    def travel(self, client: taskd.Client) -> Any:
        try:
            return self._travel(client)
        except Exception as error:
            return {"error": f"{type(error).__name__}: {error}"}

    def _travel(self, client: taskd.Client) -> Any:
        if self.way in ("arguments", "step"):
            return self.task.run(box=self.box if self.way == "arguments" else None)
        if self.way == "signal":
            return client.result(self.task.signal({"box": None}, self.key, self.box).id)
        run_id, reply = self.task.submit(box=None), None
        if self.way == "reply":
            with suppress(taskd.Conflict):  # The run's error says why it has not replied.
                reply = client.ask(run_id, self.key, returns=self.kind)
        result = self.task.result(run_id)
        if self.way == "status":
            return self._judge(client.get(run_id).status)
        if self.way == "output":
            return self._judge(next(each.value for each in client.watch(run_id) if each.type == "output"))
        return self._judge(reply if self.way == "reply" else result)

    def _judge(self, box: Any) -> dict[str, Any]:
        got, wanted = box[FIELD], eval(self.expected, dict(NAMES))
        if name := self.row.get("lostField"):
            got = got[name] if isinstance(got, dict) else getattr(got, name)
        shown = ascii(f"{got}")  # This raises for a lost part.
        text = exactly(got).replace("TzInfo(0)", "datetime.timezone.utc")  # pydantic has its own class for UTC.
        has_same_fields = getattr(got, "model_fields_set", None) == getattr(wanted, "model_fields_set", None)
        return {"isExpected": text == exactly(wanted) and has_same_fields, "shown": shown}


def send_row(row: dict[str, Any], given: list[dict[str, str]], client: taskd.Client) -> None:
    # A client gets the declaration of a task that Node.js executes from a worker that never starts.
    workers = {language: taskd.Worker("values", url=URL) for language in ("node", "python")}
    trips = [(each, Trip(row, each, workers[each["worker"]])) for each in given]
    own = [trip for each, trip in trips if each["client"] == "python"]
    has_work = any(each["worker"] == "python" for each in given)
    with workers["python"] if has_work else nullcontext(), ThreadPoolExecutor(32) as pool:
        sys.stdin.readline()
        arrivals = dict(pool.map(lambda trip: (trip.key, trip.travel(client)), own))
        print(json.dumps(arrivals), flush=True)
        sys.stdin.readline()


def main() -> None:
    logging.getLogger("taskd").setLevel(logging.ERROR)  # Many runs fail on purpose.
    with taskd.Client(URL) as client:
        while line := sys.stdin.readline():
            index, trips = json.loads(line)
            send_row(TABLE["values"][index], trips, client)
            print("null", flush=True)


if __name__ == "__main__":
    main()
