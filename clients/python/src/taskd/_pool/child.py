"""A child of the pool. Plain functions execute in its main thread. Another thread has the event loop."""

from __future__ import annotations

import asyncio
import atexit
import contextlib
import faulthandler
import itertools
import mmap
import os
import queue
import signal
import socket
import sys
import threading
import traceback
from collections.abc import Callable
from typing import Any, NoReturn

from .._errors import InvalidRequest, NotFound, TaskdError
from .._execution import failure, perform
from .._lease import Lease
from .._model import Json, encode
from .._threads import Job
from .channel import pack, unpack
from .launch import flush_output, settle
from .program import Program, load


def spawned() -> NoReturn:
    program, channel, lifeline = map(int, sys.argv[1:4])
    with open(program, "rb") as file:
        data = file.read()
    main(lambda: load(data), socket.socket(fileno=channel), socket.socket(fileno=lifeline))


def main(get_program: Callable[[], Program], channel: socket.socket, lifeline: socket.socket) -> NoReturn:
    try:
        settle(channel, lifeline)
        faulthandler.enable(2)
        try:
            program = get_program()
        except TaskdError as error:
            channel.sendall(pack("broken", str(error)))
        else:
            _Child(program, channel).work()
            atexit._run_exitfuncs()
    except BaseException:
        _crash()
    flush_output()
    os._exit(0)


def _crash() -> NoReturn:
    try:
        traceback.print_exc()
        flush_output()
    finally:
        os._exit(1)


class _Child:
    def __init__(self, program: Program, channel: socket.socket) -> None:
        self._program, self._channel = program, channel
        self._loop = asyncio.new_event_loop()
        self._jobs: queue.SimpleQueue[Job | None] = queue.SimpleQueue()
        self._received = bytearray()
        self._sending = threading.RLock()
        self._lease: Lease | None = None
        self._answers: dict[int, asyncio.Future[Any]] = {}
        self._numbers = itertools.count()
        self._runs = 0

    def work(self) -> None:
        self._loop.add_reader(self._channel, self._read)
        self.send(None, "ready")
        threading.Thread(target=self._run_loop, name="taskd loop", daemon=True).start()
        while job := self._jobs.get():
            job[1](job[0]())

    def send(self, lease: Lease | None, *message: object) -> None:
        """Sends from the calling thread, so that a crash or a held GIL right afterwards loses no log line."""
        if self._channel.fileno() < 0:  # A processor has forked this process.
            return
        with self._sending, contextlib.suppress(ConnectionError):
            if lease is self._lease:  # A thread of an earlier run must not write to the current one.
                self._channel.sendall(pack(*message))

    async def post(self, lease: Lease, *request: object) -> Any:
        if lease is not self._lease:
            raise NotFound("the run has ended")
        number = next(self._numbers)
        answer = self._answers[number] = self._loop.create_future()
        self.send(lease, "post", number, *request)
        value, error = await answer
        if error is not None:
            raise error
        return value

    def _run_loop(self) -> None:
        try:
            self._loop.run_forever()
        finally:
            _crash()

    def _read(self) -> None:
        try:
            data = self._channel.recv(65_536)
        except OSError:
            data = b""
        if not data:
            os.killpg(os.getpid(), signal.SIGKILL)
        self._received += data
        for message in unpack(self._received):
            match message:
                case ("run", run):
                    self._lease = _ChildLease(self, run)
                    self._task = self._loop.create_task(self._execute(self._lease))
                case ("stop", why, is_abandoned) if self._lease:
                    self._lease.is_abandoned |= is_abandoned
                    self._lease.stop(why)
                case ("answer", number, *outcome):
                    if not (answer := self._answers.pop(number)).done():
                        answer.set_result(outcome)
                case ("exit",):
                    self._jobs.put(None)

    async def _execute(self, lease: Lease) -> None:
        try:
            processor = self._program.processors[lease.run["processor"]]
            # No time limit after a stop, because the supervisor kills this process.
            operation, body = await perform(lease, processor, self._program.middleware, self._jobs.put, None)
            try:
                data = encode(body)
            except InvalidRequest as refusal:
                data = encode(failure(lease, refusal)[1])
            self._runs += 1
            flush_output()
            with self._sending:
                self.send(lease, "end", operation, data, self._is_worn())
                self._lease = None
        except BaseException:
            _crash()

    def _is_worn(self) -> bool:
        bytes_max = self._program.memory_bytes_max
        return self._runs == self._program.runs_max or (bytes_max is not None and _resident_bytes() > bytes_max)


def _resident_bytes() -> int:
    try:
        with open("/proc/self/statm", "rb") as file:
            return int(file.read().split()[1]) * mmap.PAGESIZE
    except OSError:
        import resource

        return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * (1 if sys.platform == "darwin" else 1_024)


class _ChildLease(Lease):
    """Passes everything on to the supervisor's lease."""

    def __init__(self, child: _Child, run: Json) -> None:
        self._child, self.run = child, run
        self.loop, self.stopping = asyncio.get_running_loop(), threading.Event()
        self.why, self.on_stop = "", lambda: None
        self.is_abandoned, self.is_repeating = False, run.get("isResumed", False)

    async def post(self, operation: str, body: Json, **options: Any) -> Any:
        return await self._child.post(self, operation, encode(body), options)

    def abandon(self, why: str) -> None:
        self._relay("abandon", why)
        super().abandon(why)

    def count_steps(self, change: int) -> None:
        self._relay("count_steps", change)

    def write(self, text: str) -> None:
        if not self.is_repeating:
            self._relay("write", str(text))

    def set_progress(self, done: float, text: str) -> None:
        if not self.is_repeating:
            self._relay("set_progress", float(done), str(text))

    def _relay(self, method: str, *args: object) -> None:
        self._child.send(self, "lease", method, args)
