"""Keeps one child for each slot, and gives each run to an idle one."""

import asyncio
import functools
import os
import sys
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Literal

from .. import _sentry
from .._errors import InvalidRequest, TaskdError
from .._events import Observer
from .._execution import STOP_GRACE, all_failed, failure, report, tell_of_end
from .._lease import Ending, Lease
from .._threads import start_alone
from . import child
from .launch import Process
from .program import Program, dump
from .remote import Remote

_STARTS_MAX = 3
_START_SECONDS_MAX = 300
# A child that dies this soon after its start, and without a run, counts as a failed start.
_SETTLED_SECONDS = 5


@dataclass(frozen=True, kw_only=True)
class ProcessPool:
    """For `Worker(pool=…)`: a child process for each slot. `pool="process"` means these defaults.

    A child that crashes fails one attempt, with the signal in its error. One that ignores a cancel or a timeout is
    killed after 5 s, with the programs that it has started. While a child is being replaced, its next run waits, and
    that time counts towards the run's timeout.

    If a child can't import a task, or three children in a row die during their startup, the worker drains and exits
    with that error. A drain also works if SIGTERM or Ctrl+C reaches the children too. If the worker is killed, its
    children end with it.
    """

    start_method: Literal["spawn", "fork"] = "spawn"
    """A spawned child imports the tasks anew. A forked one starts faster, and shares the worker's memory. It also
    inherits open connections and held locks, and two processes that share a database connection corrupt it. So with
    "fork", connect and start threads inside tasks or middleware, not on import.
    """
    runs_max: int | None = None
    """Replace a child after this number of executions."""
    memory_bytes_max: int | None = None
    """Replace a child if its resident memory is above this after a run. Outside Linux, its peak counts."""

    def __post_init__(self) -> None:
        if os.name != "posix":
            raise ValueError('a process pool needs Linux or another Unix: use pool="thread"')
        if self.start_method not in ("spawn", "fork"):
            raise ValueError(f'start_method must be "spawn" or "fork", not {self.start_method!r}')
        for name in ("runs_max", "memory_bytes_max"):
            if (limit := getattr(self, name)) is not None and not (isinstance(limit, int) and limit > 0):
                raise ValueError(f"{name} must be a whole number above 0, or None, not {limit!r}")


class InProcesses:
    """If children can't start, it calls `drain`, and `close` raises the reason."""

    def __init__(self, program: Program, method: str, size: int, drain: Callable[[], None]) -> None:
        _refuse_green_threads()
        self._method, self._size, self._drain = method, size, drain
        self._keepers: set[asyncio.Task[None]] = set()
        self._children: set[Remote] = set()
        self._idle: list[Remote] = []
        self._changed = asyncio.Event()
        self._problem: str | None = None
        self._is_open = self._is_closed = False
        self.replace(program)

    async def open(self) -> None:
        # One child goes first, so that a broken program fails only once.
        self._keepers.add(asyncio.create_task(self._keep_child()))
        while not self._idle:
            await self._change()
        self._is_open = True
        self.resize(self._size)
        while len(self._idle) < self._size:
            await self._change()

    def resize(self, size: int) -> None:
        """A surplus child that has a run ends after it."""
        self._size = size
        while self._is_open and not self._is_closed and len(self._keepers) < size:
            self._keepers.add(asyncio.create_task(self._keep_child()))
        self._retire_surplus()
        self._changed.set()

    def replace(self, program: Program) -> None:
        """Replaces all children. One that has a run ends after it."""
        self._listeners = program.listeners
        self._program = dump(program) if self._method == "spawn" else functools.partial(child.main, lambda: program)
        for each in self._children:
            each.is_surplus = True
        while self._idle:
            self._idle.pop().retire()

    async def execute(self, lease: Lease) -> None:
        await report(lease, await self._perform(lease))

    async def close(self) -> None:
        self._is_closed = True
        for each in self._children:
            each.retire()
        await asyncio.gather(*self._keepers)
        if self._problem is not None:
            raise TaskdError(self._problem)

    async def _perform(self, lease: Lease) -> list[Ending]:
        while not lease.stopping.is_set():
            if not self._idle and self._problem is not None:
                lease.abandon("the worker stops", "worker-stops")
            elif not self._idle:
                lease.on_stop = self._changed.set
                await self._change()
            elif (remote := self._idle.pop()).is_usable:
                observer = Observer(lease, self._listeners)
                try:
                    endings = await remote.perform(lease)
                except RecursionError:
                    error = InvalidRequest("the run's values are nested too deeply: flatten them")
                    # In a batch, the cause may be another run, so each keeps its attempts.
                    endings = [failure(lease, error)] if len(lease.members) == 1 else all_failed(lease, str(error))
                self._offer(remote)
                if not remote.has_missed_run:
                    return await self._unreported(lease, observer, endings) if isinstance(endings, str) else endings
        return all_failed(lease, lease.why)

    async def _unreported(self, lease: Lease, observer: Observer, why: str) -> list[Ending]:
        """The child has died or was killed, so its listeners have not heard of the attempt's end."""
        endings = all_failed(lease, why)
        if not self._listeners.observe_attempts:
            return endings
        with _sentry.scope_for(lease.run):
            return await tell_of_end(lease, observer, endings, start_alone, STOP_GRACE)

    async def _change(self) -> None:
        self._changed.clear()
        await self._changed.wait()

    def _offer(self, remote: Remote) -> None:
        if remote.is_surplus:
            remote.retire()
        elif remote.is_usable:
            self._idle.append(remote)
            self._retire_surplus()
            self._changed.set()

    def _retire_surplus(self) -> None:
        if len(self._children) <= self._size:
            return
        while self._idle and sum(each.is_usable for each in self._children) > self._size:
            remote = self._idle.pop(0)
            remote.is_surplus = True
            remote.retire()

    async def _keep_child(self) -> None:
        failures = 0
        while not self._is_closed and self._problem is None:
            if len(self._keepers) > self._size:
                return self._keepers.discard(asyncio.current_task())
            try:
                how = await self._run_child()
            except OSError as error:
                how = f"could not be created ({error})"
            failures = 0 if how is None or self._is_closed else failures + 1
            if failures == _STARTS_MAX:
                self._fail(
                    f"a child process failed to start {failures} times in a row, and the last one {how}: "
                    "check what the processors' modules do on import, and the limits on memory and processes"
                )
            elif failures:
                await asyncio.sleep(0.25 * failures)

    async def _run_child(self) -> str | None:
        """Returns when the child has ended. Says how, if its start has failed."""
        remote = Remote(Process(self._program))
        self._children.add(remote)
        try:
            await remote.connect()
            first: list[asyncio.Future[None] | asyncio.Future[str]] = [remote.ready, remote.gone]
            if not (await asyncio.wait(first, timeout=_START_SECONDS_MAX, return_when=asyncio.FIRST_COMPLETED))[0]:
                return f"was not ready after {_START_SECONDS_MAX} s"
            self._offer(remote)
            settled = time.monotonic() + _SETTLED_SECONDS
            how = await asyncio.shield(remote.gone)
            if remote.problem is not None:
                self._fail(remote.problem)
            has_worked = remote.runs > (1 if remote.has_missed_run else 0)
            return None if has_worked or remote.is_surplus or time.monotonic() > settled else how
        finally:
            remote.process.kill()
            self._children.discard(remote)
            if remote in self._idle:
                self._idle.remove(remote)

    def _fail(self, problem: str) -> None:
        self._problem = self._problem or problem
        self._drain()
        self._changed.set()


def _refuse_green_threads() -> None:
    """A child must obey a stop while its processor computes, and a green thread would not get to execute then."""
    checks = {"gevent.monkey": ("is_module_patched", "threading"), "eventlet.patcher": ("is_monkey_patched", "thread")}
    for module, (function, patched) in checks.items():
        if (is_patched := getattr(sys.modules.get(module), function, None)) and is_patched(patched):
            name = module.partition(".")[0]
            raise TaskdError(f'a process pool needs real threads, but {name} has patched them: use pool="thread"')
