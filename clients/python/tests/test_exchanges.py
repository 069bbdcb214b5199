"""How a worker logs in, takes runs, returns them and drains, in simulated time."""

import asyncio
import socket
from datetime import timedelta
from typing import Any

import pytest
from simulated import URL, FakeServer, execute, now, run, simulate

import taskd
from taskd._http import AsyncHttp, Request


async def pause(ctx: Any, seconds: float = 0) -> float:
    began = now()
    await asyncio.sleep(seconds)
    return began


def starts_of(server: FakeServer) -> dict[int, float]:
    return {each["leaseToken"]: each["result"] for each in server.exchanged("reports") if "result" in each}


def coded(kind: type[taskd.TaskdError], code: str | None) -> taskd.TaskdError:
    error = kind("why")
    error.code = code
    return error


@pytest.mark.parametrize(("options", "slots", "prefetch"), [({}, 10, 256), ({"slots": 1}, 1, 0)])
def test_the_default_login(options: Any, slots: int, prefetch: int) -> None:
    names = ("steps", "announcesSteps", "undoesSteps", "checksSteps", "loadsValues", "resumable")
    abilities = dict.fromkeys(names, True)
    profile = {"name": socket.gethostname(), "tags": [], "processors": ["work"], "slots": slots, "prefetch": prefetch}
    assert FakeServer().serve(pause, **options).bodies("workers") == [profile | abilities]


def test_a_refused_login_is_final() -> None:
    with pytest.raises(taskd.InvalidRequest):
        FakeServer(workers=[taskd.InvalidRequest("the tag is invalid")]).serve(pause)


def test_a_login_outlasts_outages_but_not_a_revoked_token() -> None:
    outages = [taskd.Unavailable(), taskd.OutcomeUnknown()]
    server = FakeServer(workers=[*outages, {}, taskd.NotFound(), taskd.NotAllowed()], exchange=[taskd.Unavailable()])
    with pytest.raises(taskd.NotAllowed):
        server.serve(pause)
    assert server.times("workers") == [0, 0.5, 1, 1.1, 1.6]


@pytest.mark.parametrize(("timeout", "seconds"), [(None, 25), (0, 0), (timedelta(seconds=7), 7), (90, 50)])
def test_a_drain_waits_for_runs_until_its_timeout(timeout: Any, seconds: int) -> None:
    options = {} if timeout is None else {"drain_timeout": timeout}
    server = FakeServer(exchange=[{"runs": [run(1, arguments=51.5), run(2)]}, {}, {}, {"runs": [run(3)]}])
    server.serve(pause, slots=1, drain_at=1.5, **options)
    assert server.times("logout")[0] - 1.5 == pytest.approx(seconds, abs=1.1)
    assert (sorted(server.exchanged("returned")), len(server.exchanged("reports"))) == ([2, 3], int(timeout == 90))
    assert [each["drain"] for each in server.bodies("exchange")] == [each >= 1.5 for each in server.times("exchange")]


@pytest.mark.parametrize(("timeout", "seconds", "reports"), [(None, 90, [1]), (7, 7, [])])
def test_only_a_given_timeout_cuts_off_a_run_with_one_attempt(timeout: Any, seconds: int, reports: list[int]) -> None:
    server = FakeServer(exchange=[{"runs": [run(1, arguments=91, attemptsMax=1), run(2, arguments=60, attemptsMax=2)]}])
    server.serve(pause, drain_at=1, drain_timeout=timeout)
    assert server.times("logout")[0] - 1 == pytest.approx(seconds, abs=1.1)
    assert [each["leaseToken"] for each in server.exchanged("reports")] == reports
    assert timeout or server.exchanged("givenUp") == [2]


def test_waiting_runs_begin_in_order_or_go_back_in_time() -> None:
    waiting = [run(token, arguments=1, beginWithinMs=ms) for token, ms in enumerate((500, 1_500, 9_000, 8_000), 2)]
    server = FakeServer(exchange=[{"runs": [run(1, arguments=5), *waiting]}]).serve(pause, slots=1)
    assert starts_of(server) == {1: 0, 4: 5, 5: 6}
    assert {time: body["returned"] for _, time, body in server.requests if body.get("returned")} == {0.5: [2], 1.5: [3]}


def test_the_attempts_of_a_run_do_not_overlap() -> None:
    runs = [run(1, arguments=5), run(2, id="0:1"), run(3)]
    assert starts_of(FakeServer(exchange=[{"runs": runs}]).serve(pause)) == {1: 0, 2: 5, 3: 0}


@pytest.mark.parametrize(("seconds", "ahead"), [(0, 256), (0.03, 13), (1, 0)])
def test_only_short_runs_are_taken_ahead(seconds: float, ahead: int) -> None:
    first, *_, last = execute(pause, {"arguments": seconds}).bodies("exchange")
    assert (first["ahead"], last["ahead"]) == (0, ahead)


def test_a_new_login_keeps_only_the_runs_that_the_server_has_kept() -> None:
    runs = [run(1, arguments=5), run(2, arguments=5), run(3, arguments=0.5)]
    exchanges = [{"runs": runs}, {}, {"unstored": [3]}, taskd.OutcomeUnknown()]
    server = FakeServer(exchange=exchanges, workers=[{}, {"running": [1, 3]}]).serve(pause)
    assert server.bodies("workers")[1]["resumes"] == {"id": "laptop~1", "running": [1, 2, 3]}
    assert [each["leaseToken"] for each in server.exchanged("reports")] == [3, 3, 1]


@pytest.mark.parametrize(
    ("error", "tries", "logins"),
    [
        (coded(taskd.Unavailable, "BUSY"), 31, 1),
        (coded(taskd.NotFound, "NOT_FOUND"), 1, 1),
        (coded(taskd.NotFound, "SUPERSEDED"), 11, 11),
        (coded(taskd.Unavailable, "DRAINING"), 40, 11),
        (coded(taskd.OutcomeUnknown, None), 11, 11),
    ],
)
def test_a_step_that_cannot_be_stored_costs_no_attempt(error: Exception, tries: int, logins: int) -> None:
    server = execute(lambda ctx: ctx.step("a", str), steps=[error] * 99, workers=[{"running": [1]}] * 99)
    assert (len(server.times("steps")), len(server.times("workers"))) == (tries, logins)
    assert (server.exchanged("givenUp"), server.exchanged("reports")) == ([1], [])


@pytest.mark.parametrize(("budget", "key", "held"), [("model", "k", [2]), (None, "k", [3]), (None, "", [2, 3, 4])])
def test_a_throttle_covers_runs_that_are_on_their_way(budget: str | None, key: str, held: list[int]) -> None:
    async def work(ctx: taskd.AsyncContext) -> None:
        await asyncio.sleep(0.5)
        if ctx.run_id == "0:1":
            raise taskd.Throttled(60, budget)

    later = [run(2, budgets=["other", "model"]), run(3, key="k"), run(4, key="model")]
    server = FakeServer(exchange=[{"runs": [run(1, key=key)]}, {}, {"runs": later}]).serve(work)
    assert server.exchanged("returned") == held


@pytest.mark.parametrize(("finishing", "stored_at"), [([1], [60]), ([], [])])
def test_a_long_step_outlasts_a_stop_if_the_server_waits(finishing: list[int], stored_at: list[int]) -> None:
    server = FakeServer(exchange=[{"runs": [run()]}, {}, {"stop": [1], "finishStep": finishing}])
    server.serve(lambda ctx: asyncio.gather(ctx.step("a", lambda _: asyncio.sleep(60)), asyncio.sleep(90)))
    assert (server.times("steps"), server.report) == (stored_at, {"error": "the run was cancelled"})


def test_a_function_that_ignores_a_stop_loses_its_slot_after_10_s() -> None:
    async def work(ctx: taskd.AsyncContext, seconds: int = 0) -> float:
        try:
            return await pause(ctx, seconds)
        except asyncio.CancelledError:
            return await pause(ctx, seconds)

    server = FakeServer(exchange=[{"runs": [run(1, arguments=30), run(2)]}, {}, {}, {"stop": [1]}]).serve(work, slots=1)
    assert starts_of(server) == {2: pytest.approx(server.times("exchange")[3] + 10)}


@pytest.mark.parametrize(("options", "second"), [({}, 0), ({"ordered": True}, 1), ({"overlap": "skip"}, 1)])
def test_submissions_take_turns_only_within_a_key(monkeypatch: pytest.MonkeyPatch, options: Any, second: int) -> None:
    async def send(http: AsyncHttp, request: Request, retry_for: float, _lanes: object = None) -> Any:
        return {"id": await pause(None, 1)}

    async def submit() -> list[str]:
        client, places = taskd.AsyncClient(URL), [("a", "k"), ("a", "k"), ("a", "other"), ("other", "k")]
        return await asyncio.gather(*(client.submit(app, "p", key=key, **options) for app, key in places))

    monkeypatch.setattr(AsyncHttp, "send", send)
    assert list(map(float, simulate(submit()))) == [0, second, 0, 0]
