"""More calls of one `AsyncClient` at once than its process may open files."""

import asyncio
import resource
from collections.abc import Iterator
from typing import Any

import pytest
from conftest import Taskd, free_port

import taskd
from taskd._run_ends import RunEnds

CALLS = 2_000


@pytest.fixture(autouse=True)
def few_files(server: Taskd) -> Iterator[None]:
    """The server has started before, so it keeps the higher limit."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (min(soft, 1024), hard))
    yield
    resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))


def test_submits_gets_and_results(server: Taskd, app: str, worker: taskd.Worker) -> None:
    @worker.task
    def quick(_ctx: taskd.Context) -> str:
        return "done"

    async def main() -> None:
        async with taskd.AsyncClient(server.url, retry_for=0) as client:
            ids = await asyncio.gather(*(client.submit(app, "unserved", n) for n in range(CALLS)))
            waits = [asyncio.create_task(client.result(each)) for each in ids]
            runs = await asyncio.gather(*map(client.get, ids))
            assert [each.arguments for each in runs] == list(range(CALLS))

            # None of the runs before these ends, so these calls can't wait for their connections.
            assert await client.run(quick) == "done"
            with pytest.raises(taskd.ResultTimeout, match="is still"):
                await client.result(ids[0], timeout=0.1)
            with pytest.raises(taskd.InvalidRequest):
                await client.result("no id")
            await client.cancel(ids[-1])
            with pytest.raises(taskd.RunFailed):
                await waits.pop()

            for each in waits[::2]:
                each.cancel()
            await client.bulk_runs(app, "cancel")
            outcomes = await asyncio.gather(*waits[1::2], return_exceptions=True)
            assert [isinstance(each, taskd.RunFailed) and each.run.id for each in outcomes] == ids[1:-1:2]

    with worker:
        asyncio.run(main())


def test_calls_that_wait_for_a_connection_fail_with_the_others() -> None:
    async def main() -> list[Any]:
        client = taskd.AsyncClient(f"http://127.0.0.1:{free_port()}", retry_for=0.2)
        calls = [call(f"1:{n}") for n in range(CALLS // 2) for call in (client.get, client.result)]
        return list(await asyncio.gather(*calls, return_exceptions=True))

    errors = asyncio.run(main())
    assert {(type(each), "open files" in str(each)) for each in errors} == {(taskd.Unavailable, False)}


def test_asks_beyond_the_limit_get_their_replies_and_timeouts(
    server: Taskd, app: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("taskd._lanes._WAITING_MAX", 1)
    worker = taskd.Worker(app, url=server.url)

    @worker.task
    def answer(ctx: taskd.Context) -> None:
        ctx.wait_for(["wanted"]).reply(7)

    async def main() -> None:
        async with taskd.AsyncClient(server.url) as client:
            unserved, served = await client.submit(app, "unserved"), await client.submit(answer)
            endless = asyncio.create_task(client.ask(unserved, "first"))
            asked = asyncio.create_task(client.ask(served, "wanted"))
            await asyncio.sleep(0)
            with pytest.raises(taskd.ResultTimeout, match="no reply has come"):
                await client.ask(unserved, "second", timeout=4)
            async with worker.in_background():
                assert await asked == 7
            await client.cancel(unserved)
            with pytest.raises(taskd.Conflict):
                await endless

    asyncio.run(main())


def test_a_group_notices_the_end_of_a_run_that_has_joined_it_late(server: Taskd, app: str) -> None:
    async def main() -> None:
        async with taskd.AsyncClient(server.url) as client:
            first, second = await client.submit(app, "unserved"), await client.submit(app, "unserved")
            ends = RunEnds(client._http)
            endless = asyncio.create_task(ends.wait(first, 3600))
            await ends.wait(second, 0.2)
            await client.cancel(second)
            await asyncio.wait_for(ends.wait(second, 3600), 20)
            assert not endless.done()
            endless.cancel()

    asyncio.run(main())
