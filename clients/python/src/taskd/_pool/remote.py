"""The supervisor's side of one child: sends it a run, and does with the real lease what the child asks for."""

import asyncio
import json
from typing import cast

from .._errors import TaskdError
from .._execution import ends_in_time
from .._lease import BatchLease, Ending, Lease, logger
from .channel import pack, unpack
from .launch import Process

STOP_GRACE = 5.0


class Remote(asyncio.BufferedProtocol):
    def __init__(self, process: Process) -> None:
        self.process = process
        self.runs = 0
        self.is_usable = True
        self.is_surplus = False
        """The pool has retired it, because the worker has fewer slots or more processors now."""
        self._loop = asyncio.get_running_loop()
        self.ready: asyncio.Future[None] = self._loop.create_future()
        self.problem: str | None = None
        """Why the child can't load its program."""
        self.gone: asyncio.Future[str] = self._loop.create_future()
        self._received, self._buffer = bytearray(), memoryview(bytearray(65_536))
        self._lease: Lease | None = None
        self._ended: asyncio.Future[list[Ending] | str] = self._loop.create_future()
        self._posts: dict[asyncio.Task[None], str] = {}
        """The open requests, and their operations."""
        self.has_missed_run = False
        """The child died before it had read its run, so another child can execute that."""

    async def connect(self) -> None:
        self._control, _ = await self._loop.create_unix_connection(asyncio.Protocol, sock=self.process.sockets.control)
        await self._loop.create_unix_connection(lambda: self, sock=self.process.sockets.runs)

    async def perform(self, lease: Lease) -> list[Ending] | str:
        """Returns the child's endings, or says why it has sent none."""
        self._send("run", [each.run for each in lease.members])
        self._lease, self._ended = lease, self._loop.create_future()
        self._session = lease.members[0].session
        self.runs += 1
        lease.on_stop = lambda: self._send("stop", lease.why, lease.cause, lease.is_abandoned, lease.may_finish_step)
        if isinstance(lease, BatchLease):
            lease.on_member_stop = self._stop_member
            for each in lease.members:
                if each.stopping.is_set():
                    self._stop_member(each)
        try:
            if await ends_in_time(lease, self._ended, STOP_GRACE):
                return self._ended.result()
            error = f"{lease.why}; its process did not stop within {STOP_GRACE:g} s, and was killed"
            if lease.cause != "worker-stops":
                logger.warning("run %s: %s", lease.run["id"], error)
            self._lease, self.is_usable = None, False
            self.process.kill()
            await asyncio.wait([self.gone])
            return error
        finally:
            self._lease, lease.on_stop = None, lambda: None
            if lease.stopping.is_set():  # The run may have left threads and programs behind.
                self.retire()
            for task, operation in self._posts.items():
                if operation in ("changes", "starts", "checks"):
                    task.cancel()
            if self._posts:  # Store a finished step before the report, even if the child has died since.
                await asyncio.wait(self._posts)

    def retire(self) -> None:
        """Lets an idle child call its `atexit` handlers, and kills any other."""
        if self._lease is not None or not self.ready.done():
            self.process.kill()
        elif self.is_usable:
            self._send("exit")
            self._loop.call_later(2, self.process.kill)
        self.is_usable = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)

    def get_buffer(self, sizehint: int) -> memoryview:
        return self._buffer

    def buffer_updated(self, nbytes: int) -> None:
        self._received += self._buffer[:nbytes]
        for message in unpack(self._received):
            lease = self._lease
            match message:
                case ("end", endings, is_worn) if lease:
                    self._lease = None
                    self._ended.set_result([(operation, json.loads(body)) for operation, body in endings])
                    if is_worn:
                        self.retire()
                case ("lease", index, method, args) if lease:
                    lease.members[index].is_repeating = False  # The child leaves out the lines that it repeats.
                    getattr(lease.members[index], method)(*args)
                case ("post", index, *request) if lease:
                    task = asyncio.create_task(self._post(lease.members[index], *request))
                    self._posts[task] = request[1]
                    task.add_done_callback(self._posts.pop)
                case ("wake", run, busy_ms, warning):
                    Lease(self._session, run).wake(busy_ms, warning)
                case ("ready",):
                    self.ready.set_result(None)
                case ("broken", problem):
                    self.problem = problem

    def eof_received(self) -> None:
        self.is_usable = False

    def connection_lost(self, error: Exception | None) -> None:
        self.is_usable = False
        # A socket that is closed with unread data gives an error instead of an end of file.
        self.has_missed_run = isinstance(error, ConnectionError) and self._lease is not None
        self._control.abort()
        self._collecting = asyncio.create_task(self._collect())

    async def _collect(self) -> None:
        how = await self.process.end()
        self.gone.set_result(how)
        if self._lease is not None:
            if not self._lease.is_abandoned and not self.has_missed_run:
                logger.warning("run %s has failed: its process %s", self._lease.run["id"], how)
            self._ended.set_result(f"the run's process {how}")

    async def _post(self, lease: Lease, number: int, operation: str, body: bytes, retry_for: float) -> None:
        try:
            self._send("answer", number, await lease.post(operation, json.loads(body), retry_for=retry_for), None)
        except Exception as error:
            self._send("answer", number, None, error if isinstance(error, TaskdError) else TaskdError(repr(error)))

    def _stop_member(self, member: Lease) -> None:
        if self._lease is member.batch:
            self._send("stop member", member.token, member.why, member.cause)

    def _send(self, kind: str, *fields: object) -> None:
        transport = self._transport if kind in ("run", "exit") else self._control
        if not transport.is_closing():
            transport.write(pack(kind, *fields))
