"""Events, Sentry and the flags of `python -m taskd worker`, with the worker of observed.py in each kind of pool."""

import asyncio
import json
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from conftest import Taskd, free_port, until
from simulated import FakeServer, run

import taskd
from taskd._errors import Unavailable


class Observed:
    def __init__(self, server: Taskd, app: str, folder: Path, flags: str) -> None:
        path = os.pathsep.join([str(Path(__file__).parent), str(Path(taskd.__file__).parents[1])])
        environment = dict(os.environ, TASKD_HTTP=server.url, PYTHONPATH=path, APP=app)
        command = [sys.executable, "-m", "taskd", "worker", "observed", *flags.split()]
        self.process = subprocess.Popen(command, cwd=folder, env=environment)
        self.has_children, self._folder = "process" in flags, folder

    def lines(self, file: str) -> list[Any]:
        path = self._folder / file
        return [json.loads(each) for each in path.read_text().split("\n")[:-1]] if path.exists() else []

    def events(self, run_id: str) -> list[Any]:
        return [each[1] if len(each) == 2 else tuple(each[1:]) for each in self.lines("events") if each[0] == run_id]


@pytest.fixture(params=["--pool thread", "--pool process", "--pool process --start-method fork --runs-max 1"])
def observed(request: pytest.FixtureRequest, server: Taskd, app: str, tmp_path: Path) -> Iterator[Observed]:
    started = Observed(server, app, tmp_path, f"{request.param} --tag gpu --slots 4")
    try:
        until(lambda: started.events("") == ["ready"])
        yield started
    finally:
        started.process.kill()
        started.process.wait()


def test_each_start_has_one_end(observed: Observed, server: Taskd, client: taskd.Client, app: str) -> None:
    [attached] = server.get(f"/apps/{app}")["workers"]
    assert (attached["slots"], attached["tags"]) == (4, ["gpu"])
    done = ("completed", [True, observed.has_children], True)
    timed_out = ["started", ("failed", "timed-out", True)]
    stories: list[tuple[str, Any, Any, list[Any]]] = [
        ("plain", "fine", {}, ["started", done]),
        ("plain", "retried", {"attempts_max": 2}, ["started", ("failed", "KeyError", False), "started", done]),
        ("plain", "dead", {}, ["started", ("failed", "KeyError", True)]),
        ("plain", "exit", {}, ["started", ("failed", "SystemExit", True)]),
        ("plain", "object", {"attempts_max": 5}, ["started", ("failed", "InvalidRequest", True)]),
        ("plain", "sleep", {}, ["started", ("suspended", False, False), "started", done]),
        ("plain", "throttled", {}, ["started", ("suspended", True, False), "started", done]),
        ("plain", "stuck", {"timeout": 3}, timed_out),
        ("awaiting", 0, {}, ["started", ("completed", True, True)]),
        ("awaiting", 60, {"timeout": 3}, timed_out),
        ("pair", 7, {}, ["started", ("completed", 7, True)]),
        ("pair", 0, {}, ["started", ("failed", "ValueError", True)]),
    ]
    if observed.has_children:
        stories.append(("plain", "crash", {}, ["started", ("failed", "crashed", True)]))
    ids = [
        client.submit(app, name, how, **{"attempts_max": 1, "delays": [0], **more}) for name, how, more, _ in stories
    ]
    until(lambda: all(client.get(each).has_ended for each in ids))
    assert [observed.events(each) for each in ids] == [events for *_, events in stories]

    # Sentry hears once of each run that has failed for good, and of no other.
    reports = {each["tags"]["taskd.run"]: each for each in observed.lines("sentry") if "logger" not in each}
    reported = [each["tags"]["taskd.run"] for each in observed.lines("sentry") if "logger" not in each]
    assert sorted(reported) == sorted(each for each in ids if client.get(each).state != "SUCCEEDED")
    dead = reports[ids[2]]
    assert {name for name in dead["tags"] if not name.startswith("taskd.")} == {"dead"}
    assert dead["exception"]["values"][0]["stacktrace"]["frames"][-1]["function"] == "plain"


def test_stops(observed: Observed, client: taskd.Client, app: str) -> None:
    plain, flow, left = ids = [client.submit(app, "plain", how) for how in ("checks", "flow", "checks")]
    ids.append(once := client.submit(app, "plain", "checks", attempts_max=1))
    until(lambda: all("waits" in observed.events(each) for each in ids))
    for each in (plain, flow):
        client.cancel(each)
        until(lambda: client.get(each).has_ended)  # noqa: B023
    observed.process.terminate()
    assert observed.process.wait(60) == 0
    assert observed.events(plain)[2:] == [("stopped", "cancelled", True)]
    assert observed.events(flow)[2:] == [("stopped", "cancelled", False), "started", ("stopped", "cancelled", True)]
    assert observed.events(left)[2:] == [("stopped", "worker-stops", False)]
    assert observed.events(once)[2:] == [("stopped", "worker-stops", True)]
    until(lambda: client.get(once).state == "DEAD")


@pytest.mark.parametrize(("timed_out", "error"), [([1], "timed out"), ([], "cancelled")])
def test_why_a_run_must_stop(timed_out: list[int], error: str) -> None:
    server = FakeServer(exchange=[{"runs": [run()]}, {}, {"stop": [1], "timedOut": timed_out}])
    assert server.serve(lambda ctx: asyncio.sleep(90)).report["error"].endswith(error)


def test_a_worker_tells_of_its_own_trouble() -> None:
    errors: list[Exception] = []
    worker = taskd.Worker("shop", url=f"http://127.0.0.1:{free_port()}")
    worker.processor(name="none")(lambda ctx: None)

    @worker.on("error")
    def troubled(error: Exception) -> None:
        errors.append(error)
        worker.drain()

    worker.off("error", worker.on("error", lambda error: errors.append(KeyError())))
    asyncio.run(worker.serve())
    assert list(map(type, errors)) == [Unavailable]
    assert taskd.current_run() is None


def test_bad_listeners(worker: taskd.Worker) -> None:
    with pytest.raises(ValueError, match="did you mean 'failed'"):
        worker.on("fail")  # type: ignore[call-overload]
    with pytest.raises(TypeError, match="give a function"):
        worker.on("failed", "text")  # type: ignore[call-overload]


def test_a_process_pool_refuses_gevent(server: Taskd, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "gevent.monkey", SimpleNamespace(is_module_patched=lambda name: True))
    worker = taskd.Worker("shop", url=server.url, pool="process")
    worker.processor(name="none")(lambda ctx: None)
    with pytest.raises(taskd.TaskdError, match=r'gevent.*pool="thread"'):
        asyncio.run(worker.serve())
