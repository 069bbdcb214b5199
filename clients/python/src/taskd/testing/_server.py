"""Starts the test server of the npm package."""

import contextlib
import json
import socket
import subprocess
import threading
from typing import Self

from .._errors import TaskdError
from .._model import Duration, milliseconds
from .._outbox.relay import Relay
from .._server_programs import TEST_SERVER, find
from .._worker import Worker

# Answers the start and each line of milliseconds with an error's text, or with "". Ends with its input.
_SCRIPT = """
import { createInterface } from 'node:readline';
const answer = (error) => console.log(JSON.stringify(error?.message ?? ''));
const { startTestServer } = await import(process.argv[1]);
const server = await startTestServer({ adminPort: Number(process.argv[2]) }).catch(answer);
if (server) {
  answer();
  for await (const line of createInterface({ input: process.stdin })) {
    if (line === 'close') break;
    server.advance(Number(line)).then(answer, answer);
  }
  await server.close();
}
"""


class TestServer:
    """A real server with a temporary folder and a free port. It needs the wheel `taskd-server`, or the npm package.

    Without the wheel, it needs Node.js, and looks for the npm package `taskd` in `node_modules` and in a global
    installation. To use another copy of that package, set TASKD_PACKAGE to its folder.
    """

    __test__ = False

    def __init__(self) -> None:
        with socket.create_server(("127.0.0.1", 0)) as probe:
            port = probe.getsockname()[1]
        self.url = f"http://127.0.0.1:{port}"
        node, package = find()
        command = [node, "--input-type=module", "-e", _SCRIPT, (package / TEST_SERVER).as_uri(), str(port)]
        self._process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self._asking = threading.Lock()
        self._workers = contextlib.ExitStack()
        self._relays: list[Relay] = []
        try:
            self._ask("")
        except BaseException:
            self.close()
            raise

    def start(self, worker: Worker) -> None:
        """Executes the worker's processors until this server closes. Each test can pass the same worker."""
        if relay := self._workers.enter_context(worker._copy_for(self.url))._relay:
            self._relays.append(relay)

    def advance(self, duration: Duration) -> None:
        """Moves the server's time through each moment at which something is due, and waits for the workers there.

        So `advance(0)` only waits for them. The time of your own process doesn't move. The call blocks: if a worker
        runs on your event loop, use `asyncio.to_thread`.

        If a worker has an outbox, the rows that were committed before this call are submitted first.
        """
        for each in self._relays:
            each.flush()
        self._ask(f"{milliseconds(duration)}\n")

    def close(self) -> None:
        try:
            self._workers.close()
        finally:
            if self._process.returncode is None:
                self._process.communicate("close\n")

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _ask(self, line: str) -> None:
        assert self._process.stdin and self._process.stdout
        answer = ""
        with self._asking, contextlib.suppress(BrokenPipeError, ValueError):
            print(line, end="", file=self._process.stdin, flush=True)
            answer = self._process.stdout.readline()
        if problem := json.loads(answer) if answer else "the test server was closed, or has failed: see standard error":
            raise TaskdError(problem)
