"""Code may skip the stored steps that `removed` lists, and no others."""

from collections.abc import Callable
from typing import Any

import pytest
from conftest import Taskd, until

import taskd
from taskd._turns import NAME_LENGTH_MAX
from taskd.testing import UnfitRun, check_open_runs


def old(ctx: taskd.Context) -> None:
    ctx.step("survey", str)
    ctx.wait_for("go")


def new(ctx: taskd.Context) -> str:
    ctx.wait_for("go")
    return "new"


def begin(server: Taskd, app: str, function: Any, *signals: str) -> str:
    """Returns a run of the task "order" that has got the signals, and waits for "go"."""
    worker = taskd.Worker(app, url=server.url)
    run_id: str = worker.task(function, name="order").submit()
    with taskd.Client(server.url) as client:
        for name in signals:
            client.signal(run_id, name)
    with worker:
        until(lambda: "go" in [each["name"] for each in server.get(f"/runs/{run_id}/steps")["steps"]])
    return run_id


def attach(worker: taskd.Worker, **options: Any) -> None:
    worker.attach(taskd.declare_task(worker._app, name="order")(new), **options)(new)


REGISTERS: dict[str, Callable[..., object]] = {
    "task": lambda worker, **options: worker.task(new, name="order", **options),
    "decorator": lambda worker, **options: worker.task(name="order", **options)(new),
    "processor": lambda worker, **options: worker.processor(new, name="order", **options),
    "attach": attach,
}


@pytest.mark.parametrize("way", REGISTERS)
def test_a_list_replaces_that_of_the_worker(server: Taskd, client: taskd.Client, app: str, way: str) -> None:
    def deploy(of_worker: list[str], own: list[str] | None) -> taskd.Worker:
        worker = taskd.Worker(app, url=server.url, removed=of_worker)
        REGISTERS[way](worker, removed=own)
        return worker

    first, second = begin(server, app, old), begin(server, app, old)
    client.signal(first, "go")
    with deploy(["survey"], []):
        until(lambda: '"survey"' in str(client.get(first).waits_for))
    with deploy(["other"], ["sur*"]):
        assert client.result(first, timeout=60) == "new"
    client.signal(second, "go")
    with deploy(["survey"], None):
        assert client.result(second, timeout=60) == "new"


@pytest.mark.parametrize("method", ["spawn", "fork"])
def test_a_child_process_gets_the_list(server: Taskd, client: taskd.Client, app: str, method: Any) -> None:
    client.signal(run_id := begin(server, app, old), "go")
    worker = taskd.Worker(app, url=server.url, slots=1, pool=taskd.ProcessPool(start_method=method))
    worker.task(new, name="order", removed=["survey"])
    with worker:
        assert client.result(run_id, timeout=60) == "new"


@pytest.mark.parametrize("given", ["survey", b"survey", {"survey"}, [""], [1], ["x" * 1_000], True, ["x"] * 1_001])
def test_bad_lists_are_refused(worker: taskd.Worker, given: Any) -> None:
    is_long = given == ["x"] * 1_001
    error, text = (ValueError, "the limit is 1000") if is_long else (TypeError, "give a list of names")
    for register in (*REGISTERS.values(), lambda _, **options: taskd.Worker("app", **options)):
        with pytest.raises(error, match=text):
            register(worker, removed=given)


def test_a_declaration_takes_no_list() -> None:
    with pytest.raises(TypeError, match=r"give it to worker\.attach"):
        taskd.declare_task("app", removed=["survey"])(new)  # type: ignore[call-overload]


GONE: dict[str, Callable[[taskd.Context], object]] = {
    "step": lambda ctx: ctx.step("gone", str),
    "sleep": lambda ctx: ctx.sleep("gone", 0),
    "patch": lambda ctx: ctx.patched("gone"),
    "waits": lambda ctx: [ctx.wait_for("gone"), ctx.wait_for("gone")],
    "list": lambda ctx: ctx.wait_for(["another", "gone"]),
    "expired list": lambda ctx: ctx.wait_for(["gone", "other"], about="none", timeout=0.01),
}


@pytest.mark.parametrize("kind", GONE)
def test_the_check_names_the_entry_to_add(server: Taskd, client: taskd.Client, app: str, kind: str) -> None:
    def before(ctx: taskd.Context) -> None:
        try:
            GONE[kind](ctx)
        except taskd.WaitTimeout:
            assert kind == "expired list"
        ctx.wait_for("go")

    def after(ctx: taskd.Context) -> None:
        if kind == "waits":
            ctx.wait_for("gone")
        ctx.step("added", str)

    def unfit(*removed: str) -> list[UnfitRun]:
        task = taskd.Worker(app, url=server.url).task(after, name="order", removed=removed)
        report = check_open_runs(client, [task])
        assert report.checked == 1
        return report.unfit

    run_id = begin(server, app, before, "gone", "gone")
    assert unfit() == [UnfitRun(run_id, "added", "gone")]
    assert unfit("gone", "go") == []


def test_a_repeated_wait_with_the_longest_name_is_missed(server: Taskd, client: taskd.Client, app: str) -> None:
    name = "x" * NAME_LENGTH_MAX

    def flow(waits: int, last: str) -> Any:
        return lambda ctx: [ctx.wait_for(each) for each in [name] * waits + [last]]

    run_id = begin(server, app, flow(2, "go"), name, name)
    task = taskd.Worker(app, url=server.url).task(flow(1, "added"), name="order", removed=["go"])
    assert check_open_runs(client, [task]).unfit == [UnfitRun(run_id, "added", name)]
