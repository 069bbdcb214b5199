"""A child of the pool. Plain functions execute in its main thread. Another thread has the event loop."""

import asyncio
import atexit
import contextlib
import contextvars
import faulthandler
import itertools
import mmap
import os
import signal
import socket
import sys
import threading
import traceback
from collections.abc import Callable, Iterator
from typing import Any, NoReturn

from .. import _sentry, _tracing
from .._batch import in_batches
from .._errors import InvalidRequest, NotFound, TaskdError
from .._execution import Call, failure, is_async, perform, perform_here
from .._late_branches import wake_unfinished
from .._lease import Ending, Lease, StopCause, logger
from .._model import Json, encode
from .._threads import Threads
from .channel import Sockets, pack, unpack
from .launch import flush_output, settle
from .program import Program, load


def spawned() -> NoReturn:
    program, *sockets = map(int, sys.argv[1:5])
    with open(program, "rb") as file:
        data = file.read()
    main(lambda: load(data), Sockets._make(socket.socket(fileno=each) for each in sockets))


def main(get_program: Callable[[], Program], sockets: Sockets) -> NoReturn:
    try:
        settle(sockets)
        faulthandler.enable(2)
        try:
            program = get_program()
        except TaskdError as error:
            sockets.runs.sendall(pack("broken", str(error)))
        else:
            _Child(program, sockets).work()
            _tracing.flush()
            _sentry.flush()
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


def _messages(channel: socket.socket) -> Iterator[Any]:
    received = bytearray()
    with contextlib.suppress(OSError):
        while data := channel.recv(65_536):
            received += data
            yield from unpack(received)
    os.killpg(os.getpid(), signal.SIGKILL)  # The supervisor is gone.


class _Child:
    def __init__(self, program: Program, sockets: Sockets) -> None:
        self._program, self._channel, self._control = program, sockets.runs, sockets.control
        self.loop, self._threads = asyncio.new_event_loop(), Threads()
        self._stop: tuple[str, StopCause | None] | None = None
        """It can overtake its run. It is never cleared, because a child gets no more runs after a stop."""
        self._member_stops: dict[int, tuple[str, StopCause | None]] = {}
        """Why runs of the current batch must stop, by lease token. These can overtake their batch too."""
        self.has_used_loop = False
        self._sending = threading.RLock()
        self._lease: Lease | None = None
        self._answers: dict[int, asyncio.Future[Any]] = {}
        self._numbers = itertools.count()
        self._runs = 0

    def work(self) -> None:
        for target in (self._run_loop, self._read_control):
            threading.Thread(target=target, name="taskd child", daemon=True).start()
        self._program.listeners.emit(lambda: self.loop, "child_started")
        if self._program.expects_sentry and not _sentry.is_set_up():
            remedy = 'call sentry_sdk.init on import, or in a listener for "child_started"'
            logger.warning("Sentry is set up in the worker, but not in its child, whose errors it misses: %s", remedy)
        plain = {name: each for name, each in self._program.processors.items() if not is_async(each)}
        self.send(None, "ready")
        for kind, *fields in _messages(self._channel):
            if kind == "exit":
                return wake_unfinished(lambda lease: isinstance(lease, _ChildLease))
            [lease] = in_batches([_ChildLease(self, index, run) for index, run in enumerate(fields[0])])
            with self._sending:
                self._lease, self.has_used_loop = lease, False
                self._stop_members()
                if self._stop is not None:
                    lease.stop(*self._stop)
            if processor := plain.get(lease.run["processor"]):
                hooks = self._program.middleware, self._close, self._program.listeners
                self._end(lease, contextvars.copy_context().run(perform_here, lease, processor, *hooks))
            else:
                self._task = asyncio.run_coroutine_threadsafe(self._execute_async(lease), self.loop)

    def send(self, lease: Lease | None, *message: object) -> None:
        """Sends from the calling thread, so that a crash or a held GIL right afterwards loses no log line."""
        if self._channel.fileno() < 0:  # A processor has forked this process.
            return
        with self._sending, contextlib.suppress(ConnectionError):
            if (
                lease and (lease.batch or lease)
            ) is self._lease:  # A thread of an earlier run must not write to the current one.
                self._channel.sendall(pack(*message))

    def wake(self, lease: Lease, busy_ms: int | None, warning: str | None) -> None:
        with self._sending:  # This child may have another run by now.
            run = {name: lease.run[name] for name in ("id", "leaseToken", "entries") if name in lease.run}
            self.send(self._lease, "wake", run, busy_ms, warning)

    async def post(self, lease: _ChildLease, *request: object) -> Any:
        if (lease.batch or lease) is not self._lease:
            raise NotFound("the run has ended")
        number = next(self._numbers)
        answer = self._answers[number] = self.loop.create_future()
        self.send(lease, "post", lease.index, number, *request)
        try:
            value, error = await answer
        finally:
            del self._answers[number]
        if error is not None:
            raise error
        return value

    def _run_loop(self) -> None:
        try:
            self.loop.run_forever()
        finally:
            _crash()

    def _read_control(self) -> None:
        try:
            for message in _messages(self._control):
                self.loop.call_soon_threadsafe(self._obey, message)
        finally:
            _crash()

    def _obey(self, message: Any) -> None:
        match message:
            case ("stop", why, cause, is_abandoned, may_finish_step):
                self._stop = why, cause
                if lease := self._lease:
                    lease.is_abandoned |= is_abandoned
                    lease.may_finish_step = may_finish_step
                    lease.stop(why, cause)
            case ("stop member", token, why, cause):
                with self._sending:
                    self._member_stops[token] = why, cause
                    self._stop_members()
            case ("answer", number, *outcome):
                if (answer := self._answers.get(number)) and not answer.done():
                    answer.set_result(outcome)

    def _stop_members(self) -> None:
        for each in self._lease.members if self._lease and self._member_stops else ():
            if each.token in self._member_stops:
                each.stop(*self._member_stops.pop(each.token))

    def _close(self, call: Call) -> None:
        # A run without steps or output never wakes the loop's thread. That would cost more than a short run.
        if self.has_used_loop:
            asyncio.run_coroutine_threadsafe(call.close(), self.loop).result()

    async def _execute_async(self, lease: Lease) -> None:
        try:
            program, start = self._program, self._threads.start
            processor = program.processors[lease.run["processor"]]
            # No time limit after a stop, because the supervisor kills this process.
            self._end(lease, await perform(lease, processor, program.middleware, start, None, program.listeners))
        except BaseException:
            _crash()

    def _end(self, lease: Lease, endings: list[Ending]) -> None:
        encoded = list(map(_encoded, lease.members, endings, strict=False))
        self._runs += 1
        flush_output()
        with self._sending:
            self.send(lease, "end", encoded, lease.has_late_try or self._is_worn())
            self._lease = None
            self._member_stops.clear()

    def _is_worn(self) -> bool:
        bytes_max = self._program.memory_bytes_max
        return self._runs == self._program.runs_max or (bytes_max is not None and _resident_bytes() > bytes_max)


def _encoded(lease: Lease, ending: Ending) -> tuple[str, bytes]:
    try:
        return ending[0], encode(ending[1])
    except InvalidRequest as refusal:
        return "reports", encode(failure(lease, refusal)[1])


def _resident_bytes() -> int:
    try:
        with open("/proc/self/statm", "rb") as file:
            return int(file.read().split()[1]) * mmap.PAGESIZE
    except OSError:
        import resource

        return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * (1 if sys.platform == "darwin" else 1_024)


class _ChildLease(Lease):
    """Passes everything on to the supervisor's lease."""

    def __init__(self, child: _Child, index: int, run: Json) -> None:
        self._child, self.index, self.run = child, index, run
        self.token, self.stopping = run["leaseToken"], threading.Event()
        self.why, self.on_stop = "", lambda: None
        self.is_abandoned, self.is_repeating = False, run.get("isResumed", False)

    @property
    def loop(self) -> asyncio.AbstractEventLoop:  # type: ignore[override]
        self._child.has_used_loop = True
        return self._child.loop

    async def _post(self, operation: str, body: Json, retry_for: float) -> Any:
        return await self._child.post(self, operation, encode(body), retry_for)

    def abandon(self, why: str, cause: StopCause = "lease-lost") -> None:
        self._relay("abandon", why, cause)
        super().abandon(why, cause)

    def throttled(self, budget: str | None) -> None:
        self._relay("throttled", budget and str(budget))

    def wake(self, busy_ms: int | None, warning: str | None) -> None:
        self._child.wake(self, busy_ms, warning)

    def count_steps(self, change: int) -> None:
        self._relay("count_steps", change)
        super().count_steps(change)

    def write(self, text: str) -> None:
        if not self.is_repeating:
            self._relay("write", str(text))

    def set_progress(self, done: float, text: str) -> None:
        if not self.is_repeating:
            self._relay("set_progress", float(done), str(text))

    def _relay(self, method: str, *args: object) -> None:
        self._child.send(self, "lease", self.index, method, args)
