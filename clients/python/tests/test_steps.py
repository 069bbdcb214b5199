from datetime import UTC, datetime
from typing import Any

import pytest
from conftest import Taskd, until

import taskd


def test_steps_outlast_retries_and_waits(client: taskd.Client, worker: taskd.Worker, app: str) -> None:
    keys: list[str] = []

    def charge(key: str) -> tuple[int, int]:
        keys.append(key)
        if len(keys) == 1:
            raise ConnectionError
        return 1, 2

    @worker.processor
    def flow(ctx: taskd.Context) -> Any:
        charged = ctx.step("charge", charge)
        ctx.sleep("nap", 0.01)
        ctx.sleep("until", datetime.now(UTC))
        with pytest.raises(taskd.WaitTimeout):
            ctx.wait_for("never", timeout=0.01)
        return [charged, ctx.call("child", "double", ctx.wait_for("number")), ctx.attempt]

    worker.processor(name="double")(lambda ctx, number: 2 * number)
    with worker:
        run_id = client.submit(app, "flow", delays=[0.001], attempts_max=2, idempotency_key="k")
        until(lambda: "number" in (client.get(run_id).waits_for or ""))
        client.signal(taskd.RunKey(app, "k"), "number", 21)
        assert client.result(run_id) == [(1, 2), 42, 2]
    assert keys == [keys[0]] * 2


def test_a_failed_step_shows_where_it_failed(client: taskd.Client, worker: taskd.Worker, app: str) -> None:
    def count_the_lines(_: object) -> None:
        raise KeyError("lines") from OSError("empty file")

    @worker.processor
    def flow(ctx: taskd.Context) -> None:
        ctx.step("parse", count_the_lines, retry=taskd.Retry(1))

    with worker, pytest.raises(taskd.RunFailed, match=r"(?s)in count_the_lines.*'parse' has failed"):
        client.result(client.submit(app, "flow"))


def test_final_failures(client: taskd.Client, worker: taskd.Worker, app: str) -> None:
    tries = []

    def decline(_: object) -> None:
        tries.append(1)
        raise taskd.NonRetryable("declined")

    @worker.processor
    def flow(ctx: taskd.Context) -> None:
        try:
            ctx.step("charge", decline)
        except taskd.StepFailed:
            ctx.call("other bank", "decline")

    @worker.processor
    def twice(ctx: taskd.Context) -> None:
        ctx.step("a", str)
        ctx.step("a", str)

    worker.processor(decline)
    worker.processor(name="late")(lambda ctx: ctx.wait_for("never", timeout=0))
    with worker:
        for processor, error in (("flow", "'other bank' has failed"), ("twice", "used twice"), ("late", "in time")):
            with pytest.raises(taskd.RunFailed, match=error) as raised:
                client.result(client.submit(app, processor))
            assert raised.value.run.attempt == 1
    assert len(tries) == 2


@pytest.mark.parametrize("during", ["wait", "step", "undo"])
def test_compensation_after_a_cancel(client: taskd.Client, worker: taskd.Worker, app: str, during: str) -> None:
    done: list[str] = []

    def work(ctx: taskd.Context, name: str, blocks: bool = False) -> None:
        done.append(name)
        if blocks:
            assert ctx._lease.stopping.wait(60)  # Unnoticed, so the step merely finishes late.

    @worker.processor
    def trip(ctx: taskd.Context) -> None:
        ctx.step("hotel", lambda _: work(ctx, "hotel"))
        try:
            ctx.step("flight", lambda _: work(ctx, "flight", during == "step"))
            ctx.wait_for("paid", timeout=0 if during == "undo" else None)
        except Exception:
            ctx.step("refund", lambda _: work(ctx, "refund", during == "undo"), cancellable=False)
            ctx.step("release", lambda _: work(ctx, "release"), cancellable=False)
            ctx.call("mail", "mail", cancellable=False)
            ctx.call("refused", "mail")
            raise
        finally:
            if during == "wait" and "mail" not in done:
                ctx.step("not while the run is being suspended", lambda _: work(ctx, "finally"))

    worker.processor(name="mail")(lambda ctx: work(ctx, "mail"))
    with worker:
        run_id = client.submit(app, "trip")
        if during == "wait":
            until(lambda: "paid" in (client.get(run_id).waits_for or ""))
        else:
            until(lambda: ("flight" if during == "step" else "refund") in done)
        client.cancel(run_id)
        with pytest.raises(taskd.RunFailed, match="is CANCELLED"):
            client.result(run_id, timeout=60)
    assert done == ["hotel", "flight", "refund", "release", "mail"]


def test_a_resumption_repeats_no_lines(server: Taskd, client: taskd.Client, worker: taskd.Worker, app: str) -> None:
    @worker.processor
    def poll(ctx: taskd.Context) -> None:
        for turn in range(3):
            ctx.log.info("turn %d", turn)
            ctx.step(f"ask {turn}", lambda _: ctx.log.info("not yet"))
            ctx.progress(turn / 4)
            ctx.sleep(f"rest {turn}", 0.05)
        ctx.log.info("done")

    with worker:
        run_id = client.submit(app, "poll")
        client.result(run_id)
    until(lambda: any(each["text"] == "done" for each in server.get(f"/runs/{run_id}/logs")["lines"]))
    lines = server.get(f"/runs/{run_id}/logs")["lines"]
    texts = [each["text"] for each in lines if each["progress"] is None]
    assert texts == ["turn 0", "not yet", "turn 1", "not yet", "turn 2", "not yet", "done"]
    assert [each["progress"] for each in lines if each["progress"] is not None] == [0, 0.25, 0.5]


def test_no_step_begins_in_a_pause(server: Taskd, client: taskd.Client, worker: taskd.Worker, app: str) -> None:
    done: list[str] = []

    def pause(_: str) -> None:
        server.post(f"/apps/{app}/pause")
        done.append("first")

    @worker.processor
    def flow(ctx: taskd.Context) -> None:
        ctx.step("first", pause)
        ctx.step("second", lambda _: done.append("second"))

    with worker:
        run_id = client.submit(app, "flow", attempts_max=1)
        until(lambda: done and client.get(run_id).state != "RUNNING")
        assert done == ["first"]
        server.post(f"/apps/{app}/resume")
        client.result(run_id)
    assert done == ["first", "second"]
