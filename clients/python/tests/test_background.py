"""`Worker.in_background`, and what a start logs while it waits."""

import asyncio
import queue
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest
from conftest import Taskd, free_port, until
from simulated import URL, FakeServer, now, simulate

import taskd
from taskd._http import AsyncHttp


def worker_at(url: str, **options: Any) -> taskd.Worker:
    worker = taskd.Worker("shop", url=url, **options)
    worker.processor(name="work")(lambda ctx: "done")
    return worker


def test_the_block_begins_while_the_server_is_down(tmp_path: Path) -> None:
    server = Taskd(tmp_path / "data")
    server.stop(9)
    try:
        with worker_at(server.url).in_background() as worker, taskd.Client(server.url) as client:
            assert not worker.is_connected
            server.start()
            until(lambda: worker.is_connected)
            assert client.result(client.submit("shop", "work")) == "done"
            server.stop(9)
            until(lambda: not worker.is_connected)
            server.start()
            until(lambda: worker.is_connected)
        assert not worker.is_connected
    finally:
        server.stop(9)


@pytest.mark.parametrize(
    ("failure", "cause"), [(taskd.Unavailable("no scheduler"), "no scheduler"), (None, "declarations")]
)
def test_a_waiting_start_says_why_and_ends_at_once(failure: Exception | None, cause: str, caplog: Any) -> None:
    async def send(*_: object) -> None:
        if failure:
            raise failure
        await asyncio.sleep(1_000)

    async def main() -> None:
        async with worker_at(URL).in_background():
            assert now() == 0
            await asyncio.sleep(100)
        assert now() == 100
        await asyncio.sleep(100)

    with patch.object(AsyncHttp, "send", send):
        simulate(main())
    notices = [each for each in caplog.messages if "still waiting to start" in each]
    assert [cause in each and URL in each for each in notices] == [True, True]


def test_the_end_of_a_logged_wait_is_logged(caplog: Any) -> None:
    FakeServer(workers=[taskd.Unavailable("down")] * 20).serve(asyncio.sleep)
    assert [each.split(":")[0] for each in caplog.messages if URL in each] == [
        "the worker is still waiting to start",
        "the worker has started (servers",
    ]


def test_a_refusal_is_logged_and_emitted_but_not_raised(server: Taskd, caplog: Any) -> None:
    worker = worker_at("http://wrong@" + server.url.partition("@")[2])
    errors: queue.SimpleQueue[Exception] = queue.SimpleQueue()

    @worker.on("fatal")
    async def note(error: Exception) -> None:
        await asyncio.sleep(0.01)
        errors.put(error)

    with worker.in_background():
        assert isinstance(errors.get(timeout=60), taskd.NotAllowed)
        assert not worker.is_connected
    assert [each.levelname for each in caplog.records if "executes no runs" in each.message] == ["ERROR"]


def test_mistakes_that_need_no_server_raise() -> None:
    url = f"http://127.0.0.1:{free_port()}"
    with pytest.raises(RuntimeError, match="no processors"), taskd.Worker("shop", url=url).in_background():
        pytest.fail("the block has begun")
    with pytest.raises(taskd.TaskdError, match="can't import"), worker_at(url, pool="process").in_background():
        pytest.fail("the block has begun")
    with worker_at(url).in_background() as worker, pytest.raises(RuntimeError, match="only once"):
        worker.in_background().__enter__()
