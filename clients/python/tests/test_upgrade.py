"""The package's version, and its wait for a real server's upgrade. test_requests.py has the tries of the check."""

import asyncio
import json
from concurrent.futures import ThreadPoolExecutor
from typing import Any
from unittest.mock import patch

import pytest
from conftest import ROOT, Taskd, until

import taskd
from taskd._endpoint import Endpoint
from taskd._upgrade import RELEASE_PATH, check_of
from taskd._version import __version__


def test_the_version_is_that_of_the_server() -> None:
    assert __version__ == json.loads((ROOT / "package.json").read_text())["version"].replace("-dev", ".dev0")


def test_clients_and_workers_go_on_when_the_upgrade_is_complete(upgrading: Taskd, app: str, caplog: Any) -> None:
    worker, errors = taskd.Worker(app, url=upgrading.url), list[Exception]()
    worker.task(lambda ctx, number: 2 * number, name="double")
    worker.on("error", errors.append)
    with pytest.raises(taskd.Unavailable, match=r"it works as release 0\.6\.0"):
        taskd.Client(upgrading.url, retry_for=0).submit(app, "double", 0)
    client, twin = taskd.Client(upgrading.url, retry_for=120), taskd.AsyncClient(upgrading.url, retry_for=120)
    with worker.in_background(), ThreadPoolExecutor(2) as threads:
        ids = [threads.submit(client.submit, app, "double", 1)]
        ids.append(threads.submit(asyncio.run, twin.submit(app, "double", 2)))
        until(lambda: errors and "; waiting" in caplog.text)
        assert "remove --compatible-with" in str(errors[0])
        assert not (worker.is_connected or any(each.done() for each in ids))
        upgrading.stop(15)
        upgrading.start()
        assert [client.result(each.result(), timeout=60) for each in ids] == [2, 4]
    assert (client.count(app=app).total, caplog.text.count("; waiting")) == (2, 1)


def test_threads_and_tasks_share_one_check(server: Taskd, app: str) -> None:
    async def submit_some() -> None:
        client = taskd.AsyncClient(server.url)
        await asyncio.gather(*(client.submit(app, "p") for _ in range(20)))

    def submit() -> None:
        with ThreadPoolExecutor(20) as threads:
            list(threads.map(taskd.Client(server.url).submit, [app] * 20, ["p"] * 20))

    for work in (submit, lambda: asyncio.run(submit_some())):
        check_of.cache_clear()
        with (
            patch("taskd._upgrade._SHARE_SECONDS", 600),
            patch.object(Endpoint, "message", autospec=True, side_effect=Endpoint.message) as message,
        ):
            work()
        assert [call.args[2] for call in message.call_args_list].count(RELEASE_PATH) == 1
