"""A value that Python can't parse harms only its own run."""

import json
from typing import Any

import pytest
from conftest import Taskd, until

import taskd
from taskd import _http
from taskd._answer_json import parse_answer
from taskd._payloads import Lost, Payload, shown_value

UNREADABLE = {
    "more than 4,000 digits": "-" + "7" * 5_000,
    "nested too deeply": '[{"a":' * 200_000 + '"]}"' + "}]" * 200_000,
}


@pytest.mark.parametrize("why", UNREADABLE)
def test_the_rest_of_an_answer_is_read(why: str) -> None:
    good = {"text": '\\"[[' + "7" * 5_000, "long": 10**4_200, "deep": json.loads("[" * 2_000 + "]" * 2_000)}
    bad = UNREADABLE[why]
    runs = f'{{"result":{bad}}},{{"result":{{"a":[{bad}]}}}},{{"result":1,"resultTypes":[{bad}]}}'
    *refused, other = parse_answer(f'[{runs},{{"result":{json.dumps(good)}}}]'.encode())
    assert Payload.of(other, "result").value() == good
    for run in refused:
        with pytest.raises(taskd.InvalidRequest, match=why):
            Payload.of(run, "result")
        assert type(shown_value(run, "result")) is Lost


@pytest.mark.parametrize("text", [b"<html>", b"[" * 500_000, b"[" + b"7" * 5_000, b"\xff"], ids=len)
def test_other_text_is_no_answer(text: bytes) -> None:
    with pytest.raises(ValueError):
        parse_answer(text)


def echo(ctx: taskd.Context, value: Any) -> Any:
    return "SPOILED".lower() if value == "spoil the result" else 1


@pytest.mark.parametrize("pool", ["thread", "process"])
@pytest.mark.parametrize("bad", [*UNREADABLE.values(), "[" * 45_000 + "]" * 45_000], ids=["long", "deep", "less deep"])
def test_other_runs_go_on(
    server: Taskd, client: taskd.Client, app: str, monkeypatch: pytest.MonkeyPatch, pool: Any, bad: str
) -> None:
    """The server refuses such values, so the test puts them into its answers, as if an old release had stored them."""
    monkeypatch.setattr(_http, "parse_answer", lambda body: parse_answer(body.replace(b'"spoiled"', bad.encode())))
    worker = taskd.Worker(app, url=server.url, slots=3, pool=pool)
    task = worker.task(attempts_max=2)(echo)
    spoiled, late, *others = task.submit_many({"value": each} for each in ("spoiled", "spoil the result", *range(9)))
    with worker:
        assert [task.result(each, timeout=60) for each in others] == [1] * 9
        if bad not in UNREADABLE.values():  # The size of the stack decides whether it arrives.
            until(lambda: client.get(spoiled).has_ended)
            assert client.get(spoiled).raw["lost"] == 0
            return
        with pytest.raises(taskd.RunFailed, match=r"the field arguments has .*(4,000 digits|too deeply)") as raised:
            task.result(spoiled, timeout=60)
        assert (raised.value.run.attempt, raised.value.run.raw["lost"]) == (1, 0)
        with pytest.raises(taskd.InvalidRequest, match="the field result has"):
            task.result(late, timeout=60)
    assert len([each for each in client.search(states=["SUCCEEDED", "DEAD"]) if each.app == app]) == 11
    assert type(client.get(spoiled).arguments) is type(client.get(late).result) is Lost
