import os
import subprocess
import sys
from collections.abc import Callable, Iterator, Sequence

import django
import pytest
from conftest import ROOT, Taskd
from django.conf import settings
from django.test import override_settings

EXAMPLE = ROOT / "examples" / "django"
sys.path.append(str(EXAMPLE))
os.environ["DJANGO_SETTINGS_MODULE"] = "with_django.probe.settings"
django.setup()

Start = Callable[..., subprocess.Popen[bytes]]


@pytest.fixture(autouse=True)
def patient_previews(monkeypatch: pytest.MonkeyPatch) -> None:
    """On a busy machine, `enqueue` would give up asking the server, and then not ask in the next tests either."""
    monkeypatch.setattr("taskd.django._previews.EXTRA_SECONDS", 30)
    monkeypatch.setattr("taskd.django._previews._failed_at", {})


@pytest.fixture(autouse=True)
def start(server: Taskd, app: str) -> Iterator[Start]:
    """Points the backend at the test's app. The value starts Python with the same settings, in the example's folder."""
    started: list[subprocess.Popen[bytes]] = []
    shared = {**os.environ, "TASKD_HTTP": server.url, "PROBE_APP": app, "PYTHONPATH": os.pathsep.join(sys.path)}

    def python(command: str, pass_fds: Sequence[int] = (), **variables: str) -> subprocess.Popen[bytes]:
        argv = [sys.executable, *command.split()]
        started.append(subprocess.Popen(argv, cwd=EXAMPLE, env={**shared, **variables}, pass_fds=pass_fds))
        return started[-1]

    backend = settings.TASKS["default"]
    options = {**backend["OPTIONS"], "app": app, "url": [server.url]}
    with override_settings(TASKS={"default": {**backend, "OPTIONS": options}}):
        yield python
    for each in started:
        each.terminate()
    assert [each.wait(60) for each in started] == [0] * len(started)
