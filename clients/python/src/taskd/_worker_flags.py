"""The flags that `python -m taskd worker` and Django's `taskd_worker` share. A flag overrides the worker's option."""

import dataclasses
from argparse import ArgumentParser
from collections.abc import Mapping
from typing import Any

from ._errors import InvalidRequest
from ._model import seconds
from ._pool.processes import ProcessPool
from ._worker import Worker


def add_flags(parser: ArgumentParser) -> None:
    add = parser.add_argument
    add("--tag", action="append", default=[], help="also take runs that need this tag; can be repeated")
    add("--slots", type=int, help="runs at once (default: 10)")
    add(
        "--drain-timeout",
        type=float,
        help="seconds to wait after SIGTERM (default: 25; no limit for runs with 1 attempt)",
    )
    add("--job-set", metavar="NAME", help="keep the schedules in this set, so that a deleted task's job goes too")
    add("--pool", choices=["thread", "process"], help="what a slot is (default: thread)")
    add("--start-method", choices=["spawn", "fork"], help="how a child process starts (default: spawn)")
    add("--runs-max", type=int, help="replace a child process after this number of runs")
    add("--memory-bytes-max", type=int, help="replace a child process that is larger than this after a run")


def apply_flags(worker: Worker, flags: Mapping[str, Any]) -> None:
    """Raises `InvalidRequest`."""
    if flags["tag"]:
        worker._profile["tags"] = sorted({*(worker._profile["tags"] or ()), *flags["tag"]})
    if flags["slots"] is not None:
        worker.set_slots(flags["slots"])
    if flags["drain_timeout"] is not None:
        worker._drain_timeout = seconds(flags["drain_timeout"])
    if flags["job_set"] is not None:
        worker._job_set = flags["job_set"]
    given = {key: flags[key] for key in ("start_method", "runs_max", "memory_bytes_max") if flags[key] is not None}
    own = worker._pool_options if isinstance(worker._pool_options, ProcessPool) else None
    if flags["pool"] == "process" or (own and flags["pool"] is None):
        try:
            worker._pool_options = dataclasses.replace(own or ProcessPool(), **given)
        except ValueError as error:
            raise InvalidRequest(str(error)) from None
    elif given:
        raise InvalidRequest(f"--{min(given).replace('_', '-')} needs --pool process")
    else:
        worker._pool_options = "thread"
