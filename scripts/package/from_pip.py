"""Uses the installed wheels of the client and the server, after a first job. The argument is the server's address."""

import os
import shutil
import subprocess
import sys
from importlib.metadata import requires, version
from urllib.request import ProxyHandler, build_opener

from hello import greet, worker
from taskd.testing import TestServer, run_processor

assert shutil.which("node") is None
assert f'taskd-server=={version("taskd-server")} ; extra == "server"' in requires("taskd"), (
    "the extra has another version"
)
assert b"<script" in build_opener(ProxyHandler({})).open(os.environ["TASKD_HTTP"]).read(), "the console is missing"
assert version("taskd-server").replace(".dev0", "-dev") in subprocess.check_output(["taskd", "--version"], text=True)

os.environ["TASKD_SERVER"] = sys.argv[1]
for taskctl in (["taskctl"], [sys.executable, "-m", "taskd", "taskctl"]):
    assert "SUCCEEDED" in subprocess.check_output([*taskctl, "runs", "ls", "hello"], text=True)
    assert subprocess.run([*taskctl, "no-such-command"], capture_output=True).returncode == 2

assert run_processor(greet, {"name": "kit"}) == "hello kit"
with TestServer() as server:
    os.environ["TASKD_HTTP"] = server.url
    server.start(worker)
    assert greet.run(name="test") == "hello test"
print("the console, taskctl and the test server work")
