"""Compares what a flow reads from a step's error in its first execution and in a replay."""

import traceback
from collections.abc import Callable, Sequence
from typing import Any

import pytest
from conftest import until

import taskd

LOST = "lost"
Read = Callable[[Any], object]


def error_of(work: Callable[[], object]) -> Exception:
    with pytest.raises(Exception) as raised:
        work()
    return raised.value


def executions(
    client: taskd.Client, worker: taskd.Worker, app: str, work: Callable[[], object], read: Read
) -> list[Any]:
    """Returns what `read` gives in the first and in the last execution. Needs the fixture `replays`."""
    tries, seen = [], []

    def step(_: str) -> None:
        tries.append(1)
        work()

    @worker.processor
    def flow(ctx: taskd.Context) -> None:
        try:
            ctx.step("work", step)
        except Exception as error:
            seen.append(read(error))
        ctx.wait_for("go")

    with worker:
        run_id = client.submit(app, "flow", attempts_max=1)
        until(lambda: (run := client.get(run_id)).has_ended or (seen and run.state != "RUNNING"))
        if not client.get(run_id).has_ended:
            client.signal(run_id, "go")
        client.result(run_id, timeout=60)
    assert len(tries) == 1 and len(seen) > 1
    return [seen[0], seen[-1]]


def check_reads(
    client: taskd.Client,
    worker: taskd.Worker,
    app: str,
    work: Callable[[], object],
    reads: Sequence[Read | tuple[Read, str]],
) -> None:
    """Each read must give the original's answer. One that is paired with `LOST` must raise an error with a remedy."""

    def answer(read: Read, error: Exception) -> object:
        try:
            return read(error)
        except taskd.InvalidRequest as refusal:
            assert "catch the error inside the step" in str(refusal)
            return LOST

    def read_all(error: Exception) -> list[object]:
        traceback.format_exception(error)
        classes = [each for each in type(error).__mro__ if "_taskd_classes" not in vars(each)]
        answers = [answer(each[0] if isinstance(each, tuple) else each, error) for each in reads]
        return [classes, str(error)[:400], *answers]

    original, copy = executions(client, worker, app, work, read_all)
    assert LOST not in original
    assert copy == original[:2] + [
        LOST if isinstance(each, tuple) else it for each, it in zip(reads, original[2:], strict=True)
    ]
