"""What a worker sends for one run: its report, throttles, steps, log and output. Time is simulated."""

import asyncio
import contextlib
import logging
from datetime import timedelta
from typing import Any
from uuid import UUID, uuid5

import pytest
from simulated import FakeServer, execute, raising, run

import taskd


def group(*errors: Exception) -> Exception:
    return ExceptionGroup("all", errors)


def chain(error: Exception, *causes: Exception) -> Exception:
    error.__cause__ = chain(*causes) if causes else None
    return error


def throttle(ms: int, **fields: Any) -> Any:
    return {"throttle": True, "retryAfterMs": ms, **fields}


@pytest.mark.parametrize(
    ("error", "fields"),
    [
        *((kind(), {"final": False}) for kind in (ValueError, taskd.NotFound, taskd.Cancelled, asyncio.CancelledError)),
        *((kind(), {"final": True}) for kind in (taskd.NonRetryable, taskd.WaitTimeout, taskd.InvalidRequest)),
        (taskd.RetryAfter(1.5), {"retryAfterMs": 1_500}),
        (taskd.RetryAfter(-1), {"retryAfterMs": 0}),
        (taskd.RetryAfter("30"), {"retryAfterMs": 30_000}),
        *(
            (taskd.RetryAfter(each), {"retryAfterMs": 7 * 86_400_000})
            for each in ("9" * 400, "Fri Jan  1 00:00:00 2100")
        ),
        *(
            (taskd.RetryAfter(each), {"final": False})
            for each in (None, "", "0", "nan", "Mon, 01 Jan 2024 09:00:00 GMT")
        ),
        (taskd.Throttled("9" * 400), throttle(7 * 86_400_000)),
        *((taskd.Throttled(each), throttle(5_000)) for each in (None, 0, -1, "soon", "nan", timedelta(days=-1))),
        (taskd.Throttled(0.25, "m" * 128), throttle(250, budget="m" * 128)),
        (taskd.Throttled(timedelta(days=8)), throttle(7 * 86_400_000)),
        (chain(OSError(), OSError(), OSError(), OSError(), taskd.Throttled(1)), throttle(1_000)),
        (chain(taskd.NonRetryable(), taskd.Throttled(1)), {"final": True}),
        (chain(taskd.RetryAfter(2), taskd.Throttled(1)), {"retryAfterMs": 2_000}),
        (group(OSError(), taskd.RetryAfter(2)), {"retryAfterMs": 2_000}),
        (group(taskd.RetryAfter(2), group(taskd.Throttled(1))), throttle(1_000)),
        (group(taskd.Throttled(1), taskd.NonRetryable()), {"final": True}),
    ],
)
def test_the_error_decides_about_the_next_attempt(error: BaseException, fields: Any) -> None:
    report = execute(raising(error)).report
    assert {name: each for name, each in report.items() if not name.startswith("error")} == fields


def test_a_cancel_hides_no_other_error() -> None:
    report = execute(raising(group(taskd.Cancelled(), KeyError())), {"isCancelled": True}).report
    assert report["errorFields"]["name"] == "KeyError"


@pytest.mark.parametrize(
    ("error", "text", "delay_ms"),
    [
        (OSError("down"), "OSError: down", 2_000),
        (taskd.RetryAfter(-1, "busy"), "RetryAfter: busy", 0),
        (taskd.RetryAfter("3", "busy"), "RetryAfter: busy", 3_000),
        (taskd.RetryAfter(None), "RetryAfter: retry later", 2_000),
        (taskd.RetryAfter(timedelta(days=1)), "RetryAfter: retry after 1 day, 0:00:00", 86_400_000),
        (taskd.InvalidRequest("bad"), "InvalidRequest: bad", None),
        (taskd.NonRetryable("no"), "no", None),
        (group(OSError(), taskd.RetryAfter(7)), "ExceptionGroup: all (2 sub-exceptions)", 7_000),
    ],
)
def test_the_error_decides_about_the_next_try(error: Exception, text: str, delay_ms: int | None) -> None:
    steps = [{"name": "a", "kind": "step", "state": "waiting", "isDue": True, "tries": 1}]
    server = execute(lambda ctx: ctx.step("a", raising(error), retry=taskd.Retry(3, [1, 2, 3])), {"steps": steps})
    assert [(each["error"], each.get("retryAfterMs")) for each in server.bodies("steps")] == [(text, delay_ms)]


def test_a_run_waits_for_the_rest_of_its_longest_throttle() -> None:
    async def work(ctx: taskd.AsyncContext) -> None:
        async def later() -> None:
            await ctx.step("slow", lambda _: asyncio.sleep(10))
            await ctx.step("held back", str)

        delays = {"a": 20, "b": 60, "c": 30}
        await asyncio.gather(later(), *(ctx.step(n, raising(taskd.Throttled(delays[n], n), 1)) for n in delays))

    server = execute(work)
    early = {each["budget"]: each["retryAfterMs"] for each in server.bodies("throttles")}
    [end] = server.bodies("suspensions")
    assert early == {"a": 20_000, "b": 60_000, "c": 30_000}
    assert (end["budget"], round(end["retryAfterMs"], -3)) == ("b", 51_000)
    assert [each["name"] for each in server.bodies("steps")] == ["slow"]


@pytest.mark.parametrize(("seconds", "left_ms"), [(60, 51_000), (2, 1)])
def test_a_late_report_has_the_rest_of_its_throttle(seconds: int, left_ms: int) -> None:
    refuse = raising(taskd.Throttled(seconds), 1)
    server = execute(lambda ctx: asyncio.gather(ctx.step("slow", lambda _: asyncio.sleep(10)), refuse()))
    assert server.report["retryAfterMs"] == left_ms


@pytest.mark.parametrize("value", [0, "", False, []], ids=repr)
def test_falsy_values_arrive(value: Any) -> None:
    async def work(ctx: taskd.AsyncContext, given: Any) -> Any:
        await ctx.emit(given)
        await ctx.call("child", "ship", given, priority=0, overlap=None)
        return await ctx.step("a", lambda _: given)

    server = execute(work, {"arguments": value})
    assert server.report == {"result": value}
    assert server.bodies("output")[0]["values"] == [{"value": value}]
    child = {"processor": "ship", "arguments": value, "priority": 0, "switchedOff": ["overlap"]}
    assert server.bodies("calls")[0]["run"] == child


def test_the_key_of_a_step_comes_from_its_run_and_name_unless_it_is_stored() -> None:
    steps = [{"name": "b", "kind": "step", "state": "waiting", "isDue": True, "idempotencyKey": "kept"}]
    server = execute(lambda ctx: asyncio.gather(ctx.step("a", str), ctx.step("b", str)), {"steps": steps})
    assert server.report == {"result": [str(uuid5(UUID(int=1), "a")), "kept"]}


def test_the_error_of_a_child() -> None:
    async def work(ctx: taskd.AsyncContext) -> Any:
        try:
            await ctx.call("a", "ship")
        except taskd.StepFailed as error:
            return [error.name, error.error, error.child_id, repr(error.cause)]

    failed = {
        "state": "failed",
        "error": "why",
        "child": "3:4",
        "errorFields": {"name": "RangeError", "message": "far"},
    }
    assert execute(work, calls=[failed]).report == {"result": ["a", "why", "3:4", "RangeError('far')"]}


def test_no_step_executes_if_the_stored_ones_do_not_fit() -> None:
    stored = {"name": "a", "kind": "sleep", "state": "succeeded"}
    server = execute(lambda ctx: ctx.step("a", str), {"steps": [stored]})
    assert [each["mismatch"] for each in server.bodies("suspensions")] == [{"step": "a", "missing": "a"}]
    assert server.bodies("starts") == server.bodies("steps") == []
    report = execute(lambda ctx: ctx.step("a", str), {"steps": [stored], "isCancelled": True}).report
    assert "stored as a sleep, not a step" in report["error"] and report["final"]


def test_a_pause_holds_back_a_step_but_no_nested_one() -> None:
    async def work(ctx: taskd.AsyncContext) -> None:
        await ctx.step("outer", lambda _: ctx.step("inner", str))
        await ctx.step("next", str)

    server = execute(work, starts=[{}, {"mayBegin": False}])
    assert [each["name"] for each in server.bodies("steps")] == ["inner", "outer"]
    assert server.bodies("suspensions") == [{"leaseToken": 1, "knownEntries": 0}]


def test_a_step_that_undoes_work_passes_the_cancel_on() -> None:
    async def work(ctx: taskd.AsyncContext) -> None:
        await ctx.step("undo", str, cancellable=False)
        await ctx.step("next", str)

    server = execute(work, {"isCancelled": True})
    assert ([each["name"] for each in server.bodies("steps")], server.report) == (["undo"], {"result": None})


def test_a_patch_stores_caught_errors_and_is_asked_once() -> None:
    async def work(ctx: taskd.AsyncContext) -> Any:
        for _ in range(2):
            with contextlib.suppress(OSError):
                await ctx.step("a", raising(OSError()))
        return [await ctx.patched("new"), await ctx.patched("new")]

    server = execute(work, patches=[{"patched": False}, {"patched": True}])
    assert [each["name"] for each in server.bodies("steps")] == ["a", "a #2"]
    assert server.report == {"result": [False, False]}


@pytest.mark.parametrize(("done", "sent"), [(-1, 0), (0, 0), (0.25, 0.25), (7, 1)])
def test_the_latest_progress_is_sent_within_its_limits(done: float, sent: float) -> None:
    async def work(ctx: taskd.AsyncContext) -> None:
        ctx.progress(0.5)
        ctx.progress(done, "x" * 9_000)

    assert execute(work).bodies("logs") == [{"leaseToken": 1, "progress": sent, "text": "x" * 8_192}]


def test_the_log(caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch) -> None:
    async def work(ctx: taskd.AsyncContext) -> None:
        ctx.log.debug("detail")
        ctx.log.error("failed", exc_info=KeyError("card"))
        for _ in range(3):
            ctx.log.info("x" * 9_000)
        await asyncio.sleep(1)
        ctx.log.info("later")

    monkeypatch.setattr("taskd._lease._LINES_MAX", 3)
    caplog.set_level(logging.DEBUG, "taskd.run")
    first, second = (each["text"].split("\n") for each in execute(work).bodies("logs"))
    assert first.pop().startswith("(2 lines were dropped")
    assert (first, second) == (["DEBUG: detail", "ERROR: failed", "KeyError: 'card'", "x" * 8_192], ["later"])
    assert [vars(each)["run_id"] for each in caplog.records if each.name == "taskd.run"] == ["0:1"] * 6
    assert execute(work, logs=[taskd.NotFound()] * 2).report == {"result": None}


def test_the_limit_of_an_emitted_value_counts_bytes() -> None:
    assert execute(lambda ctx: ctx.emit("é" * 32_767)).report == {"result": None}
    assert "65537 bytes" in execute(lambda ctx: ctx.emit("é" * 32_767 + "x")).report["error"]


def test_a_run_whose_output_is_lost_is_given_up() -> None:
    async def work(ctx: taskd.AsyncContext) -> None:
        await ctx.emit("stored")
        await ctx.step("a", ctx.emit)

    server = execute(work, output=[{}, taskd.NotFound()])
    assert (server.exchanged("givenUp"), server.exchanged("reports"), server.bodies("steps")) == ([1], [], [])


@pytest.mark.parametrize(
    ("work", "finals"),
    [
        (raising(OSError()), [False, False]),
        (lambda *_: asyncio.sleep(0, (0, taskd.NonRetryable())), [None, True]),
        (lambda *_: asyncio.sleep(0, [1, 2, 3]), [True, True]),
        (lambda *_: asyncio.sleep(0, "ab"), [True, True]),
        (lambda *_: asyncio.sleep(0), [True, True]),
    ],
)
def test_the_outcomes_of_a_batch(work: Any, finals: list[bool | None]) -> None:
    server = FakeServer(exchange=[{"runs": [run(1, batch=0), run(2, batch=0)]}]).serve(work, batch=taskd.Batch(2, 0))
    assert [each.get("final") for each in server.exchanged("reports") + server.bodies("reports")] == finals
