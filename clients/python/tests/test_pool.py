import contextlib
import contextvars
import json
import os
import re
import signal
import subprocess
import sys
import threading
from collections.abc import AsyncIterator, Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from conftest import ROOT, Taskd, until

import taskd
from taskd import _execution

Process = subprocess.Popen[str]
Start = Callable[..., Process]
both = pytest.mark.parametrize("method", ["spawn", "fork"])


@pytest.fixture
def start(server: Taskd, app: str, tmp_path: Path) -> Iterator[Start]:
    def start(command: str = "-m taskd worker pooled", slots: int = 1, **pool: object) -> Process:
        path = os.pathsep.join([str(Path(__file__).parent), str(Path(taskd.__file__).parents[1])])
        env = dict(os.environ, TASKD_HTTP=server.url, PYTHONPATH=path, APP=app, SLOTS=str(slots), POOL=json.dumps(pool))
        argv, pipe = [sys.executable, *command.split()], subprocess.PIPE
        process = Process(argv, cwd=tmp_path, env=env, stdout=pipe, stderr=pipe, text=True, start_new_session=True)
        stack.callback(lambda: print(process.communicate(timeout=60)[1]) if process.returncode is None else None)
        stack.callback(process.kill)
        return process

    with contextlib.ExitStack() as stack:
        yield start


def pids(process: Process) -> list[int]:
    assert process.stdout
    line = process.stdout.readline()
    assert line, process.communicate()[1]
    return [int(each) for each in line.split()]


def wait_for_end(ids: list[int]) -> None:
    def has_ended(pid: int) -> bool:
        try:
            return ") Z " in Path(f"/proc/{pid}/stat").read_text()
        except OSError:
            return True

    until(lambda: all(map(has_ended, ids)))


def log_of(server: Taskd, run_id: str) -> list[str]:
    return [each["text"] for each in server.get(f"/runs/{run_id}/logs")["lines"]]


@both
def test_steps_logs_and_middleware(server: Taskd, client: taskd.Client, app: str, start: Start, method: str) -> None:
    start(start_method=method)
    run_id = client.submit(app, "plain", {"price": "4.50", "text": "x" * 500_000}, attempts_max=1)
    assert client.result(client.submit(app, "coroutine", attempts_max=1), timeout=60) == [1, True]
    client.signal(run_id, "go")
    assert client.result(run_id, timeout=60) == ["13.50", "x" * 500_000, True]
    until(lambda: "after" in log_of(server, run_id))
    assert log_of(server, run_id) == ["before", "after"]


@both
def test_a_crash_harms_only_its_run(
    server: Taskd, client: taskd.Client, app: str, start: Start, method: str, tmp_path: Path
) -> None:
    other = client.submit(app, "gated", attempts_max=1)
    pids(start(slots=2, start_method=method))
    for how, error in {"object": "JSON", "exit": "SystemExit: 4", "_exit": "code 3", "segfault": "SIGSEGV"}.items():
        with pytest.raises(taskd.RunFailed, match=error):
            client.result(run_id := client.submit(app, "fail", how, attempts_max=1), timeout=60)
    until(lambda: "last words" in log_of(server, run_id))
    (tmp_path / "go").touch()
    assert client.result(other, timeout=60) == "done"


def test_a_step_pays_and_its_crash_frees_the_budget(
    client: taskd.Client, app: str, start: Start, tmp_path: Path
) -> None:
    client.budgets.put(app, "line", concurrency=1)
    client.budgets.put(app, "tokens", rate=(100, 3_600))
    process, first = start(start_method="fork"), client.submit(app, "paying", attempts_max=1)
    [child] = pids(process)
    assert (client.budgets.get(app, "line").in_use, client.budgets.get(app, "tokens").spent) == (1, 3)
    second = client.submit(app, "paying", attempts_max=1)
    os.kill(child, signal.SIGKILL)
    until(lambda: client.get(first).has_ended)
    (tmp_path / "go").touch()
    assert client.result(second, timeout=60) == "done"
    assert (client.budgets.get(app, "line").in_use, client.budgets.get(app, "tokens").spent) == (0, 6)


def test_a_stop_ends_the_child_and_its_programs(client: taskd.Client, app: str, start: Start) -> None:
    run_id = client.submit(app, "hold_gil", attempts_max=1)
    holding = pids(start(start_method="fork"))
    client.cancel(run_id)
    wait_for_end(holding)
    with pytest.raises(taskd.RunFailed, match="CANCELLED"):
        client.result(run_id, timeout=60)
    assert client.result(client.submit(app, "pid"), timeout=60)


@pytest.mark.parametrize("force", [None, True])
def test_only_a_cancel_without_force_waits_for_a_step(
    client: taskd.Client, app: str, start: Start, tmp_path: Path, force: bool | None
) -> None:
    process, run_id = start(slots=2, start_method="fork"), client.submit(app, "pay")
    paying = pids(process)
    client.cancel(run_id)
    later = client.submit(app, "hold_gil")
    holding = pids(process)
    client.cancel(later)
    wait_for_end(holding)  # So the time to stop has passed for the first run too.
    client.cancel(run_id, force=force)
    if force:
        wait_for_end(paying)
    (tmp_path / "go").touch()
    with pytest.raises(taskd.RunFailed, match="is CANCELLED"):
        client.result(run_id, timeout=60)
    assert (tmp_path / "refunded").exists() == (not force)


def test_children_are_replaced(client: taskd.Client, app: str, start: Start) -> None:
    start(start_method="fork", runs_max=2, memory_bytes_max=120_000_000)
    a, b, c, d = (client.result(client.submit(app, name), timeout=60) for name in ("pid", "pid", "grow", "pid"))
    assert a == b != c != d
    os.kill(d, signal.SIGSTOP)
    run_id = client.submit(app, "pid", attempts_max=1)
    until(lambda: client.get(run_id).state == "RUNNING")
    os.kill(d, signal.SIGKILL)  # It has not begun the run, so the run loses no attempt.
    assert client.result(run_id, timeout=60) != d


@both
def test_no_orphans(client: taskd.Client, app: str, start: Start, method: str) -> None:
    process = start(slots=2, start_method=method)
    for _ in range(2):
        client.submit(app, "hold_gil")
    ids = pids(process) + pids(process)
    process.kill()
    wait_for_end(ids)


@pytest.mark.parametrize(("method", "number"), [("spawn", signal.SIGINT), ("fork", signal.SIGTERM)])
def test_a_signal_to_all_processes_drains(
    client: taskd.Client, app: str, start: Start, tmp_path: Path, method: str, number: int
) -> None:
    process, run_id = start(slots=2, start_method=method), client.submit(app, "gated", attempts_max=1)
    (child,) = pids(process)
    endless = client.submit(app, "hold_gil")
    holding = pids(process)
    os.killpg(process.pid, number)
    os.kill(child, number)
    assert process.stderr and any("draining" in line for line in process.stderr)
    (tmp_path / "go").touch()
    assert client.result(run_id, timeout=60) == "done"
    os.killpg(process.pid, number)
    assert "Traceback" not in process.communicate(timeout=60)[1] and process.returncode == 0
    wait_for_end([child, *holding])
    until(lambda: client.get(endless).state == "READY")


def test_children_that_die_at_their_start(client: taskd.Client, app: str, start: Start, tmp_path: Path) -> None:
    process = start(runs_max=1)
    client.submit(app, "gated")
    pids(process)
    waiting = client.submit(app, "pid")
    for name in ("broken", "go"):
        (tmp_path / name).touch()
    errors = process.communicate(timeout=60)[1]
    assert process.returncode == 1 and errors.count("3 times in a row, and the last one has exited with code 7") == 1
    until(lambda: client.get(waiting).state == "READY")


NEW = "w = taskd.Worker(os.environ['APP'], pool='process', slots=1)"
MAIN = "if __name__ == '__main__':"


@pytest.mark.parametrize(
    ("code", "error"),
    [
        (f"{NEW}; w.processor(f); w.run()", "starts a worker on import"),
        (f"{NEW}\n{MAIN} w.processor(name='f')(lambda ctx: 1); w.run()", "can't import the processor 'f'"),
        (f"{MAIN} {NEW}; w.processor(f); w.run()\nelse: import missing", "No module named 'missing'"),
        (f"{MAIN} {NEW}; w.processor(f); w.run()", None),
    ],
)
def test_scripts(client: taskd.Client, app: str, start: Start, tmp_path: Path, code: str, error: str | None) -> None:
    (tmp_path / "script.py").write_text(f"import os, taskd\ndef f(ctx): return 1\n{code}")
    process = start("script.py")
    if error is None:
        assert client.result(client.submit(app, "f"), timeout=60) == 1
    else:
        errors = process.communicate(timeout=60)[1]
        assert process.returncode == 1 and errors.count(error) == 1 and "waiting for runs" not in errors, errors


def test_wrong_settings(start: Start) -> None:
    for target, error in (("no.such", "there is no module"), ("pooled:pool", "write pooled:worker")):
        assert error in start(f"-m taskd worker {target}").communicate(timeout=60)[1]
    with pytest.raises(ValueError, match="runs_max"):
        taskd.ProcessPool(runs_max=0)
    with pytest.raises(ValueError, match="prefork"):
        taskd.Worker("app", pool="prefork")  # type: ignore[arg-type]


def test_the_example_of_the_guide(client: taskd.Client, start: Start, tmp_path: Path) -> None:
    page = (ROOT / "docs" / "guide" / "processors.md").read_text()
    (tmp_path / "tasks.py").write_text(re.findall("```python\n(.*?)```", page, re.S)[0])
    start("-m taskd worker tasks:worker")
    assert client.result(client.submit("gallery", "resize", {"width": 640}), timeout=60) == "640 pixels wide"


def test_threads_are_reused_unless_they_hang(
    server: Taskd, client: taskd.Client, app: str, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(_execution, "STOP_GRACE", 0.1)
    worker, free, local = taskd.Worker(app, url=server.url, slots=1), threading.Event(), threading.local()
    user = contextvars.ContextVar("user", default="")
    worker.processor(name="hang")(lambda ctx: (client.cancel(ctx.run_id), free.wait()))

    @worker.processor
    def count(ctx: taskd.Context) -> Any:
        assert not user.get()
        user.set("ann")
        local.runs = getattr(local, "runs", 0) + 1
        return local.runs

    with worker:
        assert [client.result(client.submit(app, "count", attempts_max=1)) for _ in range(3)] == [1, 2, 3]
        client.submit(app, "hang", attempts_max=1)
        assert client.result(client.submit(app, "count"), timeout=60) == 1
        free.set()
    assert "its slot is free again" in caplog.text


def test_middleware(server: Taskd, client: taskd.Client, app: str) -> None:
    seen = []

    @contextlib.contextmanager
    def outer(ctx: Any) -> Iterator[None]:
        seen.append("outer")
        try:
            yield
        except KeyError:
            raise taskd.NonRetryable("translated") from None

    @contextlib.asynccontextmanager
    async def inner(ctx: Any) -> AsyncIterator[None]:
        seen.append("inner")
        yield

    worker = taskd.Worker(app, url=server.url, middleware=[outer, inner])
    worker.processor(name="plain")(lambda ctx: None)

    @worker.processor
    async def coroutine(ctx: taskd.AsyncContext) -> None:
        raise KeyError

    with worker:
        for name, error in (("coroutine", "translated"), ("plain", "only around async processors")):
            with pytest.raises(taskd.RunFailed, match=error):
                client.result(client.submit(app, name, attempts_max=1))
    assert seen == ["outer", "inner", "outer"]


def test_a_worker_that_a_function_builds_keeps_its_step_retry(
    client: taskd.Client, app: str, start: Start, tmp_path: Path
) -> None:
    (tmp_path / "built.py").write_text(f"""
import taskd
divisors = [1, 0]
def flow(ctx):
    return ctx.step("divide", lambda key: 6 // divisors.pop())
def main():
    worker = taskd.Worker({app!r}, pool="process", slots=1, step_retry=taskd.Retry(2, [0]))
    worker.processor(flow)
    worker.run()
if __name__ == "__main__":
    main()
""")
    start("built.py")
    assert client.result(client.submit(app, "flow", attempts_max=1), timeout=60) == 6


@pytest.mark.parametrize("method", [None, "fork", pytest.param("spawn", marks=pytest.mark.heavy)])
def test_each_flow_is_one_trace(start: Start, tmp_path: Path, method: str | None) -> None:
    worker = start("-m taskd worker traced", **({"start_method": method} if method else {}))
    submitter = start("-m traced")
    assert submitter.communicate(timeout=180)[1] == ""
    worker.terminate()
    worker.communicate(timeout=60)
    spans = [json.loads(line) for line in (tmp_path / "spans.jsonl").read_text().splitlines()]
    names = {each["context"]["span_id"]: each["name"] for each in spans}
    assert sorted(each["name"] for each in spans if not each["parent_id"]) == ["process flow", "request"]
    once = ["step charge", "step charge", "sleep nap", "waitFor go", "call shipping", "process ship", "step label"]
    assert sorted(each for each in names.values() if each != "process flow") == sorted(
        2 * [*once, "printer"] + ["request"]
    )
    edges = {(names[each["parent_id"]], each["name"]) for each in spans if each["parent_id"]}
    assert edges >= {("request", "process flow"), ("call shipping", "process ship"), ("step label", "printer")}
    assert {names[each["links"][0]["context"]["span_id"]] for each in spans if each["name"] == "waitFor go"} == {
        "request"
    }
    assert [each["attributes"].get("error.type") for each in spans].count("ZeroDivisionError") == 4


def test_batches_throttles_and_output(server: Taskd, client: taskd.Client, app: str, start: Start) -> None:
    ids = [client.submit(app, "batch", each, attempts_max=1, key=each) for each in "abcd"]
    pids(start())
    client.cancel(ids[0])
    assert client.result(ids[3], timeout=60) == [True, False, False, False]
    assert [each.value or each.text for each in client.watch(ids[3])] == ["d", "again", "d", ""]
    until(lambda: [client.get(each).state for each in ids[:2]] == ["CANCELLED", "DEAD"])
    until(lambda: "throttle" in str(client.get(ids[2]).waits_for))
    flow = client.submit(app, "throttled", attempts_max=1)
    assert client.result(flow, timeout=60) == 1
    output = [(each.value, each.passage) for each in client.watch(flow) if each.cursor]
    assert output == [("before", 1), ("token", 2), (None, 1), (None, 2), ("before", 5), ("token", 6)]
