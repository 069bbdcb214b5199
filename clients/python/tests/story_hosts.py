"""The Python hosts of the flow stories. test/stories/python.long.test.ts starts this program.

`sync|async|uvloop|pool PORT PROXY_PORT PROCESSOR…` is a worker. `kit FILE` prints the endings of the plays in the file.
"""

import asyncio
import contextlib
import importlib
import json
import logging.handlers
import sys
import threading
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from story_flow import HOUR, Json, Notes, async_flow, plain_flow

import taskd
from taskd.testing import Signal, UndoIncomplete, run_processor

OPTIONS: dict[str, Json] = {
    "flow": {},
    "stepRetry": {"step_retry": taskd.Retry(3, [HOUR / 3])},
}


def register(worker: taskd.Worker, name: str, is_async: bool) -> Any:
    function: Any = async_flow if is_async else plain_flow
    return worker.processor(function, name=name, **OPTIONS[name.removesuffix(".async")])


def serve(kind: str, _port: str, proxy_port: str, *names: str) -> None:
    if kind == "uvloop":
        kind, vars(asyncio.events)["new_event_loop"] = "async", importlib.import_module("uvloop").new_event_loop
    pool: Json = {"pool": "process", "slots": 3} if kind == "pool" else {}
    url = f"http://127.0.0.1:{proxy_port}"
    worker, other = (
        taskd.Worker("stories", url=url, lost_after=10, **pool),
        taskd.Worker("other", url=url, lost_after=10),
    )
    for name in names:
        register(worker, name, kind == "async" or name.endswith(".async"))
    register(other, "flow", kind == "async")
    with worker, other:
        print("ready", flush=True)
        threading.Event().wait()


class KitPlay:
    def __init__(self, play: Json) -> None:
        name, self._script = play["processor"], play["script"]
        self._hours = play["story"].get("finishHours")
        self._processor = register(taskd.Worker("stories"), name, name.endswith(".async"))
        self._notes = Notes(self._script["notes"])
        self._cancel, self._ended = threading.Event(), threading.Event()

    def ending(self) -> Json:
        events = self._happen(lambda event: "signal" in event and "hour" in event)
        signals = [
            Signal(each["signal"], each.get("value", each["signal"]), each["hour"] * HOUR, each.get("about"))
            for each in events
        ]
        lists: Json = {name: [] for name in ("output", "statuses", "replies", "unread_signals", "restarts")}
        log = logging.handlers.BufferingHandler(sys.maxsize)
        logging.getLogger("taskd.run").handlers = [log]
        threading.Thread(target=self._during_steps).start()
        try:
            result = run_processor(
                self._processor,
                self._script,
                signals=signals,
                children={"flow": _child},
                cancel=self._cancel,
                attempts_max=1,
                finish_within=self._hours and self._hours * HOUR,
                middleware=[self._after_execution],
                **lists,
            )
            outcome = {"state": "SUCCEEDED", "result": result}
        except UndoIncomplete as error:
            state = "DEAD" if "failed" in error.steps.values() else _state_after(error.__cause__)
            outcome = {"state": state, "error": str(error), "isUndoIncomplete": True}
        except Exception as error:
            outcome = {"state": _state_after(error), "error": repr(error)}
        finally:
            self._ended.set()
        replies = {each["signal"]: each.get("value", "rejected") for each in lists["replies"]}
        return {
            "isUndoIncomplete": False,
            "attempt": 1,
            **outcome,
            "output": lists["output"],
            "log": [each.getMessage() for each in log.buffer],
            "status": [None, *lists["statuses"]][-1],
            "replies": [replies.get(index) for index, each in enumerate(events) if "asks" in each],
            "unreadSignals": len(lists["unread_signals"]),
            "restarts": len(lists["restarts"]),
        }

    def _during_steps(self) -> None:
        while not self._ended.wait(0.02):
            self._happen(lambda event: self._notes.count("did", event.get("during")))

    @contextlib.contextmanager
    def _after_execution(self, _: object) -> Iterator[None]:
        try:
            yield
        finally:
            self._happen(lambda event: self._notes.count("reached", event.get("waitingAt")))

    def _happen(self, is_due: Callable[[Json], object]) -> list[Json]:
        due = {index: event for index, event in enumerate(self._script["events"]) if is_due(event)}
        for index, event in due.items():
            if "cancel" in event:
                self._cancel.set()
            self._notes.add("happened", index)
        return list(due.values())


def _state_after(error: BaseException | None) -> str:
    states = {taskd.Cancelled: "CANCELLED", taskd.AttemptStopped: "TIMED_OUT", AssertionError: "REJECTED"}
    return next((state for kind, state in states.items() if isinstance(error, kind)), "DEAD")


def _child(script: Json) -> Any:
    return run_processor(async_flow, script, children={"flow": _child}, attempts_max=1)


if __name__ == "__main__":
    if sys.argv[1] == "kit":
        logging.basicConfig(level=logging.INFO, handlers=[logging.NullHandler()])
        print(json.dumps([KitPlay(each).ending() for each in json.loads(Path(sys.argv[2]).read_text())]))
    else:
        serve(*sys.argv[1:])
