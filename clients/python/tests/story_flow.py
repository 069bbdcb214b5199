"""Interprets the code of a flow story with the public API. test/stories/story.ts describes the language."""

import asyncio
import contextlib
import inspect
import json
import time
from collections import Counter
from collections.abc import Callable, Coroutine
from datetime import datetime, timedelta
from pathlib import Path
from typing import Any

import taskd

HOUR = 3_600
Json = dict[str, Any]


class Declined(Exception):
    code = 0


class AbortError(Exception):
    pass


class Notes:
    """As in test/stories/notes.ts."""

    def __init__(self, file: str) -> None:
        self._path = Path(file)

    def add(self, kind: str, name: str | int, value: object = None) -> None:
        with self._path.open("a") as file:
            file.write(json.dumps({"kind": kind, "name": name, "value": value}) + "\n")

    def count(self, kind: str, name: object) -> int:
        notes = map(json.loads, self._path.read_text().split("\n")[:-1])
        return sum(each["kind"] == kind and each["name"] == name for each in notes)


def plain_flow(ctx: taskd.Context, **script: Any) -> Any:
    return _without_loop(Flow(ctx, script).execute())


async def async_flow(ctx: taskd.AsyncContext, **script: Any) -> Any:
    return await Flow(ctx, script).execute()


def _without_loop(coroutine: Coroutine[Any, Any, Any]) -> Any:
    """The methods of a plain context block, so the interpreter never yields, and is plain code to taskd."""
    try:
        coroutine.send(None)
    except StopIteration as end:
        return end.value
    raise AssertionError("this story needs an async function")


async def _outcome(value: Any) -> Any:
    return await value if inspect.isawaitable(value) else value


async def _or_timeout(begin: Callable[[Any], Any], op: object) -> Any:
    """A wait that times out gives None, as in Node.js. This surrounds a whole race, whose waits stay bare."""
    with contextlib.suppress(taskd.WaitTimeout):
        return await _outcome(begin(op))


class Flow:
    def __init__(self, ctx: Any, script: Json) -> None:
        self._ctx, self._script, self._notes = ctx, script, Notes(script["notes"])
        self._is_async = isinstance(ctx, taskd.AsyncContext)
        self._kept: dict[str, asyncio.Future[Any]] = {}
        self._waits: Counter[str] = Counter()
        self._message: Any = None

    async def execute(self) -> Any:
        code = self._script["code"]
        for index, event in enumerate(self._script["events"]):
            if "deploy" in event and "isChild" not in self._script and self._notes.count("happened", index):
                code = event["deploy"]
        return await self._run(code)

    async def _run(self, code: list[Json]) -> Any:
        value = None
        for op in code:
            name = self._reach(op)
            try:
                value = self._plain(await _or_timeout(self._begin, op), op)
            except Exception as error:
                if name is not None:
                    self._notes.add("got", name, f"throws {_error_text(error)}")
                raise
            if name is not None:
                self._notes.add("got", name, value)
            if "patched" in op:
                await self._run(op.get("new" if value else "old", []))
        return value

    def _reach(self, op: Json) -> str | None:
        name = next(iter(op.values()))
        if not isinstance(name, str) or "keep" in op:
            return None
        if "waitFor" in op:
            self._waits[name] += 1
            name += f" #{self._waits[name]}" if self._waits[name] > 1 else ""
        self._notes.add("reached", name)
        return name

    def _branch(self, branch: Json | list[Json]) -> Any:
        if isinstance(branch, list):
            return self._run(branch)
        self._reach(branch)
        return self._begin(branch)

    def _begin(self, op: Json) -> Any:
        ctx, notes = self._ctx, self._notes
        manner = {"cancellable": False} if "cancellable" in op else {}
        match op:
            case {"step": name}:
                retry = taskd.Retry(op["tries"], [HOUR / 3]) if "tries" in op else None
                finish = _outcome if self._is_async else _without_loop
                options = {"retry": retry, "uses": op.get("uses"), **manner, **self._undo_of(name, op)}
                options["catch_up"] = op.get("catchUp")
                options["timeout"] = 1 if "timesOut" in op else None
                return ctx.step(name, lambda key: finish(self._in_step(op, key)), **options)
            case {"stable": name}:
                return ctx.step(name, lambda _: notes.add("did", name, ctx.stable_id))
            case {"sleep": name, "hours": hours}:
                return ctx.sleep(name, hours * HOUR, catch_up=op.get("catchUp"), **manner)
            case {"waitFor": name}:
                # Only a wait with a list gives a message.
                has_replies = any(f'"{each}":' in json.dumps(self._script["code"]) for each in ("reply", "reject"))
                options = {"about": op.get("about"), "catch_up": op.get("catchUp"), **manner, **self._limit_of(op)}
                return ctx.wait_for([name] if has_replies else name, **options)
            case {"oldest": _, "among": names}:
                return ctx.wait_for(names, **self._limit_of(op))
            case {"reply": text, "isAwaited": False}:
                self._message.reply(text).close()
            case {"reply": text}:
                return self._message.reply(text)
            case {"reject": _}:
                return self._message.reject(Declined("no"))
            case {"now": _}:
                return self._hours()
            case {"status": text}:
                return ctx.set_status("x" * op["bytes"] if "bytes" in op else text)
            case {"restart": code}:
                return ctx.restart({**self._script, "code": code})
            case {"call": name, "child": code}:
                script = {**self._script, "code": code, "isChild": True}
                options = {"app": op.get("app"), "keep": "keepsWork" in op, **manner, **self._undo_of(name, op)}
                return ctx.call(name, "flow", script, attempts_max=op.get("attempts", 1), delays=[0.001], **options)
            case {"patched": name}:
                return ctx.patched(name)
            case {"emit": str(words)}:
                return self._emit(op.get("later", words) if notes.count("reached", words) > 1 else words)
            case {"emitBytes": size}:
                return ctx.emit("x" * size)
            case {"log": text}:
                ctx.log.info(text)
            case {"effect": name}:
                notes.add("did", name)
            case {"work": name}:
                return self._work(op, notes.count("reached", name))
            case {"throw": name}:
                _fail_if_due({"fails": "always", **op}, notes.count("reached", name))
            case {"try": _}:
                return self._try(op)
            case {"all": _}:
                return self._all(op)
            case {"race": _, "of": branches}:
                return self._race(branches)
            case {"keep": name, "promise": kept}:
                self._kept[name] = asyncio.ensure_future(self._branch(kept))
            case {"join": name}:
                return self._kept[name]
            case {"stop": _, "kept": name}:
                return ctx.cancel(self._kept[name])
            case {"collect": _}:
                return self._collect(op)
            case _:
                return asyncio.wait_for(self._run(op["timeLimit"]), HOUR)
        return None

    @property
    def _created(self) -> datetime:
        return datetime.fromisoformat(self._ctx.raw["created"])

    async def _hours(self) -> int:
        now: datetime = await _outcome(self._ctx.now())
        return round((now - self._created) / timedelta(hours=1))

    async def _collect(self, op: Json) -> list[Any]:
        values: list[Any] = []
        while True:
            wait = asyncio.ensure_future(self._ctx.wait_for(op["collect"]))
            await asyncio.wait([wait, self._kept[op["until"]]], return_when=asyncio.FIRST_COMPLETED)
            if not wait.done():
                await self._ctx.cancel(wait)
                return values
            values.append(wait.result())

    def _undo_of(self, name: str, op: Json) -> Json:
        if "undo" not in op:
            return {}
        step = {"step": f"undo {name}", **op["undo"]}

        def undo(result: object, key: str) -> object:
            self._notes.add("reached", step["step"])
            self._notes.add("got", step["step"], result)
            return self._in_step(step, key) if self._is_async else _without_loop(self._in_step(step, key))

        return {"undo": undo, "undo_retry": taskd.Retry(step["tries"], [HOUR / 3]) if "tries" in step else None}

    async def _pause(self, seconds: float) -> None:
        sleep: Callable[[float], Any] = asyncio.sleep if self._is_async else time.sleep
        await _outcome(sleep(seconds))

    async def _in_step(self, op: Json, key: str) -> Any:
        self._notes.add("did", op["step"], key)
        calls = self._notes.count("did", op["step"])
        if calls <= op.get("timesOut", 0):
            await (self._end_late(op) if "lateSeconds" in op else self._pause(2))
        await self._run(op.get("does", []))
        if "used" in op:
            await _outcome(self._ctx.used(op["used"]))
        for index, event in enumerate(self._script["events"]):
            while event.get("during") == op["step"] and not self._notes.count("happened", index):
                await self._pause(0.02)
            # A cancel interrupts only a step that looks for it.
            if event.get("during") == op["step"] and "cancel" in event:
                if "returnsEarly" in op and calls == 1:
                    await self._until_stopped()
                    return "half"
                if "undo" in op and op.keys() & {"fails", "error"} == {"fails"}:
                    await self._until_stopped()
        while "hangs" in op:
            await self._pause(0.02)
        _fail_if_due(op, calls)
        return op.get("returns", op["step"])

    async def _end_late(self, op: Json) -> None:
        """The timeout cancels an `async` function, but not its thread."""

        def work() -> None:
            time.sleep(op["lateSeconds"])
            self._notes.add("did", f"{op['step']} ends late")

        if self._is_async:
            await asyncio.to_thread(work)
        else:
            work()

    async def _until_stopped(self) -> None:
        with contextlib.suppress(taskd.Interrupted):
            while True:
                self._ctx.check()
                await self._pause(0.02)

    def _limit_of(self, op: Json) -> Json:
        if "untilHour" in op:
            return {"until": self._created + timedelta(hours=op["untilHour"])}
        return {"timeout": op["hours"] * HOUR} if "hours" in op else {}

    def _plain(self, value: Any, op: Json) -> Any:
        if not isinstance(value, taskd.Message | taskd.AsyncMessage):
            return value
        self._message = value
        return value.value if "waitFor" in op else f"{value.name}: {value.value}"

    async def _emit(self, words: str) -> None:
        for word in words.split():
            await _outcome(self._ctx.emit(word))

    async def _work(self, op: Json, calls: int) -> None:
        await self._pause(0.3)
        _fail_if_due(op, calls)

    async def _try(self, op: Json) -> Any:
        try:
            return await self._run(op["try"])
        except Exception:
            value = await self._run(op["catch"])
            if "rethrow" in op:
                raise
            return value

    async def _all(self, op: Json) -> Any:
        turn = asyncio.Lock()

        async def queued(branch: Json | list[Json]) -> Any:
            async with turn:
                return await self._branch(branch)

        begin = queued if "queued" in op else self._branch
        branches = [_or_timeout(begin, each) if _is_wait(each) else begin(each) for each in op["all"]]
        values = await asyncio.gather(*branches, return_exceptions="settled" in op)
        for each in values:
            if isinstance(each, BaseException):
                raise each
        return values

    async def _race(self, branches: list[Any]) -> Any:
        tasks = [asyncio.ensure_future(self._branch(each)) for each in branches]
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        return next(each for each in tasks if each in done).result()


def _is_wait(branch: Json | list[Json]) -> bool:
    return isinstance(branch, dict) and ("waitFor" in branch or "oldest" in branch)


def _fail_if_due(op: Json, calls: int) -> None:
    if op.get("fails") != "always" and calls > op.get("fails", 0):
        return
    declined = Declined("no")
    declined.code = 51
    raise {
        None: declined,
        "NonRetryable": taskd.NonRetryable("no"),
        "RetryAfter": taskd.RetryAfter(3 * HOUR),
        "Throttled": taskd.Throttled(HOUR),
        "TimeoutError": TimeoutError("no"),
        "AbortError": AbortError("no"),
        "TypeError": TypeError("no"),
    }[op.get("error")]


def _error_text(error: BaseException | None) -> str:
    match error:
        case taskd.Cancelled():
            return "the cancel"
        case taskd.StepFailed():
            return f"StepFailed of {_error_text(error.cause)}"
        case taskd.InvalidRequest():
            return error.code or "INVALID"
        case Declined() if (str(error), error.code) != ("no", 51):
            return "a damaged copy of Declined"
        case TypeError():
            return "TypeError"
        case _ if type(error).__name__ == "TypeError":
            return "a TypeError without its class"
    return type(error).__name__
