"""Flows that a release's package has left halfway end on the branch that they had taken."""

import json
from pathlib import Path
from typing import Any

import pytest
from conftest import Taskd
from released_flows import ROUNDS, cause, id_of, worker_for

import taskd


@pytest.mark.parametrize("file", sorted(Path(__file__).with_name("released").iterdir()), ids=lambda each: each.stem)
@pytest.mark.usefixtures("unchecked")
def test_the_flows_of_a_release(upgrading: Taskd, app: str, file: Path) -> None:
    server, client = upgrading, taskd.Client(upgrading.url)
    profile = {"processors": list(ROUNDS[0]), "slots": 10, "steps": True, "announcesSteps": file.stem != "0.2.0"}
    for events, requests in zip(ROUNDS, json.loads(file.read_text()), strict=True):
        cause(client, app, events)
        path = f"/workers/{server.post(f'/apps/{app}/workers', profile)['id']}"
        tokens: dict[str, Any] = {}
        while len(tokens) < len(events):
            runs = server.post(f"{path}/take", {"running": list(tokens.values())})["runs"]
            tokens |= {each["processor"]: each["leaseToken"] for each in runs}
        for name, operation, body in requests:
            # The servers of that release began all steps after a cancel. This one needs the option.
            is_refund = events[name] == ["cancel"] and operation in ("starts", "calls")
            option = {"cancellable": False} if is_refund else {}
            server.post(f"{path}/{operation}", {"leaseToken": tokens[name], **body, **option})
        server.delete(path)
    server.stop(15)
    server.start()
    with client:
        finish(client, app, server.url, file.stem)


def finish(client: taskd.Client, app: str, url: str, release: str) -> None:
    is_first = release == "0.2.0"  # It stored neither patches nor caught errors.
    expected = {
        "patches": [not is_first, False, False, True],
        "race": ["reject", "old", None],
        "tie": ["accept", "old", None],
        "caught": ["new" if is_first else "old", "old", None],
        "nested": ["old", None, True],
    }
    cause(client, app, {name: ["yes", "end"] for name in expected})
    executed: list[str] = []
    with worker_for(app, url, "new", executed):
        assert {name: client.result(id_of(client, app, name), timeout=60) for name in expected} == expected
        with pytest.raises(taskd.RunFailed, match="is CANCELLED"):
            client.result(id_of(client, app, "undo"), timeout=60)
    assert sorted(executed) == ["charge"] * is_first + ["release"]
