"""The default pool: plain functions execute in threads, and `async` ones on the worker's event loop."""

from .._execution import STOP_GRACE, perform, report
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

    def replace(self, program: Program) -> None:
        self._program = program

    async def execute(self, lease: Lease) -> None:
        program, start = self._program, self._threads.start
        processor = program.processors[lease.run["processor"]]
        await report(lease, await perform(lease, processor, program.middleware, start, STOP_GRACE, program.listeners))

    async def close(self) -> None:
        self._threads.close()
