"""A pyxxl program that knows nothing of taskd. executors.ts describes its handlers."""

import asyncio
import os
from pathlib import Path
from urllib.parse import quote

from pyxxl import ExecutorConfig, PyxxlRunner
from pyxxl.ctx import g

runner = PyxxlRunner(
    ExecutorConfig(
        # pyxxl takes only one address.
        xxl_admin_baseurl=os.environ["XXL_ADMINS"].split(",")[0] + "/api/",
        access_token=os.environ["XXL_TOKEN"],
        executor_app_name=os.environ["XXL_APP"],
        executor_listen_host="127.0.0.1",
        executor_listen_port=int(os.environ["XXL_PORT"]),
        dotenv_try=False,
    )
)


def parameter() -> str:
    return g.xxl_run_data.executorParams or ""


def record(event: str) -> None:
    run = g.xxl_run_data
    with open("records", "a") as file:
        file.write(f"{event} {run.jobId} {run.broadcastIndex}/{run.broadcastTotal} {quote(parameter())}\n")


@runner.register
async def echo() -> str:
    record("started")
    return f"got {parameter()}"


@runner.register
async def flaky() -> None:
    record("started")
    if not Path(parameter()).exists():
        Path(parameter()).touch()
        raise RuntimeError("库存 is empty")


@runner.register
async def hold() -> None:
    record("started")
    g.logger.info("step 1: 等待")
    try:
        while not Path(parameter()).exists():
            await asyncio.sleep(0.05)
    except asyncio.CancelledError:
        record("interrupted")
        raise
    g.logger.info("step 2: done")


@runner.register
async def work() -> str:
    record("started")
    await asyncio.sleep(int(parameter().split()[1]) / 1000)
    record("finished")
    return parameter()


runner.run_executor()
