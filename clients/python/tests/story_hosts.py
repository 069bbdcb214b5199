"""The Python hosts of the flow stories. test/stories/python.long.test.ts starts this program.

`sync|async|uvloop|pool PORT PROXY_PORT PROCESSOR…` is a worker. `kit FILE` prints the endings of the plays in the file.
"""

import asyncio
import contextlib
import functools
import importlib
import json
import logging
import sys
import threading
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from story_flow import HOUR, Json, Notes, async_flow, plain_flow

import taskd
from taskd.testing import TestRun, UndoIncomplete, run_processor

HOURS_MAX = 10
OPTIONS: dict[str, Json] = {
    "flow": {},
    "stepRetry": {"step_retry": taskd.Retry(3, [HOUR / 3])},
    "removed": {"removed": ["survey", "item *", "tax", "grace", "fax"]},
    "catchUp": {"catch_up": True},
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
    """As in test/stories/hosts/node-kit.ts."""

    def __init__(self, play: Json) -> None:
        name, self._story, self._script = play["processor"], play["story"], play["script"]
        self._processor = register(taskd.Worker("stories"), name, name.endswith(".async"))
        self._child = register(taskd.Worker("stories"), "flow", name.endswith(".async"))
        self._notes = Notes(self._script["notes"])
        self._coming, self._happening = dict(enumerate(self._script["events"])), threading.Lock()
        self._signals: list[Json] = []
        self._seen: Json = {"refused": [], "children": {}, "attempt": 1}

    def ending(self) -> Json:
        names = ("output", "log", "statuses", "replies", "unread_signals", "restarts")
        lists: Json = {name: [] for name in names}
        hours = self._story.get("finishHours")
        try:
            result = run_processor(
                self._processor,
                self._script,
                children={"flow": self._child},
                attempts_max=self._story.get("attempts", 1),
                finish_within=hours and hours * HOUR,
                middleware=[self._note_attempt],
                drive=self._drive,
                **self._budgets(),
                **lists,
            )
            outcome = {"state": "SUCCEEDED", "result": result}
        except UndoIncomplete as error:
            state = "DEAD" if "failed" in error.steps.values() else _state_after(error.__cause__)
            outcome = {"state": state, "error": str(error), "isUndoIncomplete": True}
            assert {*self._story["expect"].get("left", ())} <= {*error.steps}, error
        except Exception as error:
            outcome = {"state": _state_after(error), "error": repr(error)}
        replies = {each["signal"]: each.get("value", "rejected") for each in lists["replies"]}
        return {
            "isUndoIncomplete": False,
            **self._seen,
            **outcome,
            "output": lists["output"],
            "log": lists["log"],
            "status": [None, *lists["statuses"]][-1],
            "replies": [replies.get(index) for index, each in enumerate(self._signals) if "asks" in each],
            "unreadSignals": len(lists["unread_signals"]),
            "restarts": len(lists["restarts"]),
        }

    def _budgets(self) -> Json:
        if "budgets" not in self._story:
            return {}
        limits = {name: {"rate": (1, each["hours"] * HOUR)} for name, each in self._story["budgets"].items()}
        return {"budgets": {"ample": {"rate": (1_000_000, 1)}, **limits}}

    @contextlib.contextmanager
    def _note_attempt(self, ctx: taskd.Context) -> Iterator[None]:
        self._seen["attempt"] = ctx.attempt
        yield

    def _drive(self, run: TestRun) -> None:
        notes, is_over = self._notes, threading.Event()

        def watch() -> None:
            while not is_over.wait(0.02):
                self._happen(run, lambda event: notes.count("did", event.get("during")))

        watcher = threading.Thread(target=watch)
        watcher.start()
        try:
            run.advance(0)
            for hour in range(HOURS_MAX):
                while self._happen(run, functools.partial(self._is_due, hour)):
                    run.advance(0)
                run.advance(HOUR)
            self._seen["children"] = {name: run.child(name).state for name in self._story["expect"].get("children", ())}
        finally:
            is_over.set()
            watcher.join()

    def _is_due(self, hour: int, event: Json) -> object:
        return self._notes.count("reached", event["waitingAt"]) if "waitingAt" in event else event.get("hour") == hour

    def _happen(self, run: TestRun, is_due: Callable[[Json], object]) -> bool:
        """Performs the first event that is due."""
        with self._happening:
            index = next((index for index, event in self._coming.items() if is_due(event)), None)
            if index is None:
                return False
            try:
                self._perform(run, self._coming.pop(index))
            except taskd.TaskdError as error:
                self._seen["refused"].append(error.code)
            self._notes.add("happened", index)
            return True

    def _perform(self, run: TestRun, event: Json) -> None:
        match event:
            case {"signal": name}:
                self._signals.append(event)
                submit = {"arguments": {**self._script, "code": event["starts"]}} if "starts" in event else None
                key = event.get("idempotencyKey")
                run.signal(name, event.get("value", name), about=event.get("about"), idempotency_key=key, submit=submit)
            case {"replay": _}:
                arguments = {**self._script, "code": event["code"]} if "code" in event else None
                run.replay(from_step=event.get("fromStep"), arguments=arguments)
            case {"child": name, "is": fate}:
                getattr(run.child(name), {"replayed": "replay", "purged": "purge", "cancelled": "cancel"}[fate])()
            case {"cancel": _}:
                run.cancel(force=event.get("force"))
            case {"killWorker": _}:
                run.kill_worker()


def _state_after(error: BaseException | None) -> str:
    states = {taskd.Cancelled: "CANCELLED", taskd.AttemptStopped: "TIMED_OUT", AssertionError: "REJECTED"}
    return next((state for kind, state in states.items() if isinstance(error, kind)), "DEAD")


if __name__ == "__main__":
    if sys.argv[1] == "kit":
        logging.basicConfig(level=logging.INFO, handlers=[logging.NullHandler()])
        print(json.dumps([KitPlay(each).ending() for each in json.loads(Path(sys.argv[2]).read_text())]))
    else:
        serve(*sys.argv[1:])
