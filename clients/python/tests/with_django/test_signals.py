# The stubs of Django lack the options of taskd.
# mypy: disable-error-code="call-arg, attr-defined"
import json
from decimal import Decimal
from pathlib import Path
from typing import Any

import pytest

import taskd
import taskd.testing

from .conftest import Start
from .probe.late import report
from .probe.tasks import Declined, add, crash, hang, total, unlucky, unstorable
from .test_backend import finished

POOLS = ["thread", "process", "process --start-method fork"]


@pytest.mark.parametrize("pool", POOLS)
def test_signals_errors_and_hooks(start: Start, pool: str, tmp_path: Path) -> None:
    start(f"manage.py taskd_worker --slots 1 --pool {pool}", PROBE_HOOKS=str(tmp_path / "seen"))

    def seen(first: str) -> list[Any]:
        lines = map(json.loads, (tmp_path / "seen").read_text().splitlines())
        return [each[1:] for each in lines if each[0] == first]

    started = ["RUNNING", [], False]
    assert seen(finished(add.enqueue(Decimal(1))).id) == [started, ["SUCCESSFUL", [], True]]
    for task in [hang] if pool == "thread" else [hang, crash]:
        assert seen(finished(task.enqueue()).id) == [started, ["FAILED", ["RunFailed"], True]]

    assert seen(finished(unstorable.enqueue()).id) == [started, ["FAILED", ["TypeError"], True]]

    result = finished(unlucky.enqueue())
    assert [each.exception_class for each in result.errors] == [KeyError, SystemExit, Declined]
    assert result.enqueued_at <= result.started_at < result.last_attempted_at <= result.finished_at
    assert [(status, len(errors)) for status, errors, _ in seen(result.id)] == [
        *[("RUNNING", 0), ("READY", 1)],
        *[("RUNNING", 1), ("READY", 2)],
        *[("RUNNING", 2), ("FAILED", 3)],
    ]

    assert {handlers for [handlers] in seen("middleware")} == {0}, "the project's logging is left as it is"
    assert "probe.tasks.Declined: remote" in (tmp_path / "seen.log").read_text()
    assert seen("child")[:1] == ([] if pool == "thread" else [[1]])


@pytest.mark.parametrize("pool", POOLS)
def test_a_worker_imports_the_tasks_that_wait(
    start: Start, client: taskd.Client, app: str, pool: str, capfd: pytest.CaptureFixture[str]
) -> None:
    reasons = {"this.s": "neither an installed app", "shop.gone.task": "No module", "shop.models.Order": "no Django"}
    waiting = [client.submit(app, name) for name in reasons]
    start(f"manage.py taskd_worker --slots 1 --pool {pool}")
    assert finished(report.enqueue()).return_value == 7
    log = capfd.readouterr()
    for name, reason in reasons.items():
        assert reason in log.err.partition(f"runs of {name} wait")[2].partition("\n")[0]
    assert {client.get(each).state for each in waiting} == {"READY"} and "Zen" not in log.out


def test_values_need_no_annotation(start: Start) -> None:
    start("manage.py taskd_worker --slots 1")
    result = finished(total.enqueue(Decimal(20), 3))
    assert (repr(result.return_value), result.args) == ("Decimal('60')", ["20", 3])
    with pytest.raises(taskd.InvalidRequest, match="the argument price is an instance of Signal"):
        total.enqueue(taskd.testing.Signal("a"), 3)
