"""The Node.js process that schedules the runs of `run_processor`. All tests of this process share it, through pipes.

It starts at the first use, and ends when its input closes, so also if this process is killed.
src/programs/kit-server/kit-server.ts describes the messages.
"""

import atexit
import contextlib
import itertools
import json
import os
import subprocess
import tempfile
import threading
from collections.abc import Callable
from concurrent.futures import Future
from typing import IO, Any, cast

from .._errors import TaskdError
from .._http import error_of
from .._model import Json, encode
from .._server_programs import kit_server_command

_CHUNK_BYTES = 64 * 1024
_STOP_SECONDS = 5


class Channel:
    """The requests of one test. Any thread may use it. `on_news` is called on the thread that reads the answers."""

    def __init__(self, on_news: Callable[[Json], object]) -> None:
        self.on_news = on_news
        self.error: BaseException | None = None
        """Why it is closed."""
        self._waiting: dict[int, Future[Any]] = {}
        self._ids, self._closing = itertools.count(), threading.Lock()
        self._server = _Server.shared()
        self._test = self._server.add(self)

    def request(self, operation: str, body: Json) -> Future[Any]:
        data = encode(body)
        answer: Future[Any] = Future()
        answer.set_running_or_notify_cancel()
        with self._closing:
            if self.error is not None:
                answer.set_exception(self.error)
                return answer
            self._waiting[number := next(self._ids)] = answer
        self._server.write(b"%d %d %b %b\n" % (self._test, number, operation.encode(), data))
        return answer

    def received(self, message: Json) -> None:
        if "news" in message:
            self.on_news(message["news"])
        elif answer := self._waiting.pop(message["id"], None):
            if "error" in message:
                answer.set_exception(error_of(**message["error"]))
            else:
                answer.set_result(message["answer"])

    def close(self, error: BaseException) -> None:
        """Ends the test. Its open and later requests fail with `error`."""
        with self._closing:
            if self.error is not None:
                return
            self.error, waiting, self._waiting = error, self._waiting, {}
        self._server.channels.pop(self._test, None)
        if waiting:
            self._server.write(b"%d %d close {}\n" % (self._test, next(self._ids)))
        while waiting:
            with contextlib.suppress(KeyError):  # The reader has just taken the last one.
                waiting.popitem()[1].set_exception(error)


class _Server:
    _shared: _Server | None = None
    _starting = threading.Lock()

    @classmethod
    def shared(cls) -> _Server:
        with cls._starting:
            if cls._shared is None or cls._shared._failure:
                cls._shared = cls()
            return cls._shared

    def __init__(self) -> None:
        command = kit_server_command()
        self.channels: dict[int, Channel] = {}
        self._tests, self._writing = itertools.count(), threading.Lock()
        self._failure: TaskdError | None = None
        # A test runner that reads this process's standard error would wait for the server too.
        self._errors = tempfile.TemporaryFile(buffering=0)  # noqa: SIM115
        pipes: Json = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": self._errors, "bufsize": 0}
        # Ctrl+C must not reach the server, because a debugger may go on with the tests.
        flags = getattr(subprocess, "CREATE_NEW_PROCESS_GROUP", 0)
        self._process = subprocess.Popen(command, start_new_session=True, creationflags=flags, **pipes)
        self._input, self._output = cast(IO[bytes], self._process.stdin), cast(IO[bytes], self._process.stdout)
        threading.Thread(target=self._read, name="taskd test server", daemon=True).start()

    def add(self, channel: Channel) -> int:
        self.channels[test := next(self._tests)] = channel
        return test

    def write(self, line: bytes) -> None:
        left = memoryview(line)
        # If the server has ended, its reader fails the tests.
        with self._writing, contextlib.suppress(OSError, ValueError):
            while left:
                left = left[self._input.write(left) :]
        self._fail_tests()

    def _read(self) -> None:
        cause = ""
        try:
            self._pass_on_messages()
        except Exception as error:  # Without a reader, each test would hang.
            cause = f"Its output can't be read: {error!r}. "
            self._process.kill()
        code = self._process.wait()
        self._errors.seek(0)
        cause += self._errors.read().decode(errors="replace")
        self._failure = TaskdError(f"the server of the tests has ended with the code {code}. {cause}".strip())
        with self._writing:
            self._close_files()
        self._fail_tests()

    def _pass_on_messages(self) -> None:
        pieces: list[bytes] = []
        while chunk := self._output.read(_CHUNK_BYTES):
            *lines, rest = chunk.split(b"\n")
            for line in lines:
                message = json.loads(b"".join([*pieces, line]))
                pieces.clear()
                if channel := self.channels.get(message["test"]):
                    channel.received(message)
            pieces.append(rest)

    def _fail_tests(self) -> None:
        if self._failure:
            for channel in list(self.channels.values()):
                channel.close(self._failure)

    def _close_files(self) -> None:
        for each in (self._input, self._output, self._errors):
            each.close()

    @classmethod
    def stop(cls) -> None:
        if server := cls._shared:
            server._input.close()
            with contextlib.suppress(subprocess.TimeoutExpired):
                server._process.wait(_STOP_SECONDS)

    @classmethod
    def forget(cls) -> None:
        """After a fork, the child starts a server of its own. Its copy of the pipe would keep the parent's alive."""
        if server := cls._shared:
            server._close_files()
            server._process.returncode = 0  # It is not this process's child.
        cls._shared, cls._starting = None, threading.Lock()


atexit.register(_Server.stop)
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_Server.forget)
