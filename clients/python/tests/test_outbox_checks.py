"""An outbox checks settings without a server. It must refuse the same as the server does."""

import itertools
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from typing import Any

from conftest import Taskd

import taskd
from taskd._model import DURATIONS
from taskd._outbox.checks import RANGES, TEXT_BYTES_MAX, check_run
from taskd._submissions import body_of

SAMPLES: dict[str, list[Any]] = {
    "processor": ["", 7, "a\n", "é" * 64, "é" * 65],
    "labels": [[], {"a": 7}, {"a": ""}, {"a=": "b"}, {"": "b"}, {"a": "b" * 128}, {"a": "b" * 129}, {"a" * 65: "b"}],
    "tags": ["gpu", ("gpu",), {"gpu"}],
    "delays": [[1], (1,)],
    "ordered": [1, True, False],
    "overlap": ["allow", "skip", "cancel-previous"],
    "rate": [(1, 60)],
    "run_at": [7, datetime.now(UTC), "2030-01-01T00:00:00Z"],
    "attempts_max": ["3", 1.5, 2.0, True],
    "attemps_max": [3],
    "uses": [["a"], {"a": 1}],
}


def is_accepted(check: Callable[[Any], object], run: Any) -> bool:
    try:
        check(run)
    except taskd.InvalidRequest:
        return False
    return True


def test_the_limits_are_those_of_the_server(server: Taskd) -> None:
    samples = [(option, each) for option, values in SAMPLES.items() for each in values]
    samples += [("labels", dict.fromkeys("abcdefghi"[:count], "x")) for count in (8, 9)]
    samples += [(option, "x" * size) for option, most in TEXT_BYTES_MAX.items() for size in (most, most + 1)]
    samples += [("run_at", datetime.now(UTC) + timedelta(days)) for days in (3_659, 3_661)]
    for option, (least, most) in RANGES.items():
        is_duration = option in (*DURATIONS, "idempotency_for")
        samples += [(option, each / 1000 if is_duration else each) for each in (least - 1, least, most, most + 1)]
    differing = []
    for (option, value), more in itertools.product(samples, [{"key": "k"}, {"delay": 1}]):
        run = {"processor": "note", "idempotency_key": "i", **more, option: value}
        by_server = is_accepted(lambda run: server.post("/runs/check", {"run": body_of(run)}), run)
        if is_accepted(lambda run: check_run("app", run), run) != by_server:
            differing.append((run, by_server))
    assert differing == []
