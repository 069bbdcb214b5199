"""The default pool: plain functions execute in threads, and `async` ones on the worker's event loop."""

from __future__ import annotations

from .._execution import execute
from .._lease import Lease
from .._threads import Threads
from .program import Program


class InThreads:
    def __init__(self, program: Program) -> None:
        self._program, self._threads = program, Threads()

    async def open(self) -> None:
        pass

    def resize(self, size: int) -> None:
        pass

    async def execute(self, lease: Lease) -> None:
        processor = self._program.processors[lease.run["processor"]]
        await execute(lease, processor, self._program.middleware, self._threads.start)

    async def close(self) -> None:
        self._threads.close()
