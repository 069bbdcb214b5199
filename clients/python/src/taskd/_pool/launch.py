"""Starts and ends children. Each leads a process group, so the programs that it starts end with it."""

import asyncio
import atexit
import contextlib
import os
import signal
import socket
import subprocess
import sys
import tempfile
from collections.abc import Callable
from typing import NoReturn

from .channel import Sockets

_DRAIN_SIGNALS = (signal.SIGTERM, signal.SIGINT)
_SPAWN = "import sys; sys.path[:] = sys.argv[5:]; from taskd._pool.child import spawned; spawned()"

# Each side learns of the other's death when a socket closes, so no forked process may keep a copy.
_private: set[socket.socket] = set()


def _close_private() -> None:
    while _private:
        _private.pop().close()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_close_private)


class Process:
    """Spawns a child for a pickled program, or forks one for a function."""

    def __init__(self, program: bytes | Callable[[Sockets], NoReturn]) -> None:
        pairs = [socket.socketpair() for _ in Sockets._fields]
        self.sockets, theirs = map(Sockets._make, zip(*pairs, strict=True))
        self._is_killed = False
        _private.update(self.sockets)
        mask = signal.pthread_sigmask(signal.SIG_BLOCK, _DRAIN_SIGNALS)  # in the child, until `settle`
        try:
            if isinstance(program, bytes):
                self.pid = _spawn(program, theirs)
            else:
                flush_output()
                self.pid = os.fork()
                if self.pid == 0:
                    atexit._clear()  # These handlers are the supervisor's.
                    program(theirs)
        except OSError:
            self._close()
            raise
        finally:
            signal.pthread_sigmask(signal.SIG_SETMASK, mask)
            for each in theirs:
                each.close()

    def kill(self) -> None:
        if not self._is_killed:
            self._is_killed = True
            for kill in (os.kill, os.killpg):  # A child that is starting has no group yet.
                with contextlib.suppress(ProcessLookupError, PermissionError):
                    kill(self.pid, signal.SIGKILL)

    async def end(self) -> str:
        """Kills what is left of the group, and says how the child has ended."""
        self.kill()
        try:
            while not (ended := os.waitpid(self.pid, os.WNOHANG))[0]:
                await asyncio.sleep(0.002)
        except ChildProcessError:  # The program collects its children itself.
            return "has ended"
        finally:
            self._close()
        if (code := os.waitstatus_to_exitcode(ended[1])) >= 0:
            return f"has exited with code {code}"
        name = next((each.name for each in signal.Signals if each == -code), f"signal {-code}")
        return f"was killed by {name}" + (", perhaps for lack of memory" if name == "SIGKILL" else "")

    def _close(self) -> None:
        for each in self.sockets:
            _private.discard(each)
            each.close()


def _spawn(program: bytes, sockets: Sockets) -> int:
    with tempfile.TemporaryFile() as file:
        file.write(program)
        file.seek(0)
        passed = [file.fileno(), *(each.fileno() for each in sockets)]
        for each in passed:
            os.set_inheritable(each, True)
        flags = subprocess._args_from_interpreter_flags()  # type: ignore[attr-defined]
        command = [sys.executable, *flags, "-c", _SPAWN, *map(str, [*passed, *sys.path])]
        return os.posix_spawn(sys.executable, command, os.environ)


def settle(sockets: Sockets) -> None:
    """Makes this child end with its supervisor, but not at the signals that make the supervisor drain."""
    os.setsid()
    lifeline = sockets.lifeline
    for each in sockets:
        each.set_inheritable(False)
        each.setblocking(True)
        _private.add(each)
    if sys.platform == "linux":
        import fcntl

        # The kernel kills the group when the lifeline closes. That works even while a call holds the GIL.
        fcntl.fcntl(lifeline, fcntl.F_SETOWN, -os.getpid())
        fcntl.fcntl(lifeline, fcntl.F_SETSIG, signal.SIGKILL)
        fcntl.fcntl(lifeline, fcntl.F_SETFL, os.O_ASYNC)
    with contextlib.suppress(BlockingIOError):
        lifeline.recv(1, socket.MSG_DONTWAIT)
        os._exit(1)  # It has closed already.
    with open(os.devnull) as nothing:
        os.dup2(nothing.fileno(), 0)

    # systemd signals every process of a service. SIG_IGN would be inherited by the programs that a processor starts.
    def handle(handler: Callable[..., None] | int) -> None:
        for number in _DRAIN_SIGNALS:
            signal.signal(number, handler)

    signal.set_wakeup_fd(-1)
    handle(lambda *_: None)
    os.register_at_fork(after_in_child=lambda: handle(signal.SIG_DFL))
    signal.pthread_sigmask(signal.SIG_UNBLOCK, _DRAIN_SIGNALS)


def flush_output() -> None:
    for stream in (sys.stdout, sys.stderr):
        with contextlib.suppress(AttributeError, OSError, ValueError):
            stream.flush()
