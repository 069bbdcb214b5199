import socket
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import httpx
import pytest
from conftest import until
from django.db import transaction

import taskd

from .conftest import Start
from .probe.tasks import connection_id, query, step_beside_a_transaction, transact, transact_async, transact_manually
from .test_options import immediate

OF_APP = "from pg_stat_activity where application_name = %s"


def test_each_request_to_a_preloaded_gunicorn_gets_its_own_run(start: Start, client: taskd.Client) -> None:
    assert start("manage.py migrate --run-syncdb").wait() == 0
    with socket.create_server(("127.0.0.1", 0)) as listener:
        fd, port = listener.fileno(), listener.getsockname()[1]
        flags = f"--preload --workers 4 --bind fd://{fd} --no-control-socket"
        start(f"-m gunicorn {flags} with_django.probe.preloaded", pass_fds=[fd])
    with httpx.Client(base_url=f"http://127.0.0.1:{port}", timeout=60, trust_env=False) as web:

        def buy(quantity: int) -> str:
            answer = web.post(f"/buy/{quantity}").raise_for_status().json()
            assert client.get(answer["bill"]).arguments["args"] == [answer["order"]]
            return str(answer["bill"])

        with ThreadPoolExecutor(8) as threads:
            bills = list(threads.map(buy, range(2_000)))
        assert len(set(bills)) == 2_000
        start("manage.py taskd_worker")
        client.result(bills[3], timeout=60)
        assert web.get(f"/bills/{bills[3]}").json() == {"status": "SUCCESSFUL", "total": "13.50"}


@pytest.mark.parametrize("pool", ["thread", "process"])
def test_400_runs_use_a_connection_for_each_slot(start: Start, client: taskd.Client, pool: str) -> None:
    start(f"manage.py taskd_worker --slots 4 --pool {pool}")
    results = [connection_id.enqueue() for _ in range(400)]
    assert len({client.result(each.id, timeout=60) for each in results}) <= 4


@pytest.mark.parametrize("method", ["thread", "spawn", "fork", "fork with a pool"])
def test_plain_processors_outlast_their_connections(start: Start, client: taskd.Client, app: str, method: str) -> None:
    pooled = {"PROBE_POOL": "1"} if "pool" in method else {}
    start("-m taskd worker with_django.probe.plain", PROBE_METHOD=method.split()[0], **pooled)

    def connections_of(processor: str) -> set[int]:
        runs = [client.submit(app, processor, attempts_max=1) for _ in range(10)]
        return {client.result(each, timeout=60) for each in runs}

    for _ in range(2):
        assert len(connections_of("plain")) <= 2
        used = list(connections_of("awaiting"))
        if not pooled:
            until(lambda: query(f"select count(*) = 0 {OF_APP} and pid = any(%s)", app, used))  # noqa: B023
        # This is what a restart of the database does to its clients.
        assert query(f"select count(pg_terminate_backend(pid, 30000)) {OF_APP}", app)


@pytest.mark.parametrize("pool", ["thread", "process"])
def test_a_step_raises_inside_the_tasks_transaction(start: Start, client: taskd.Client, pool: str) -> None:
    start(f"manage.py taskd_worker --slots 1 --pool {pool}")
    for database in ("default", "other"):
        with pytest.raises(taskd.RunFailed, match=f"the step 'around' is inside .*atomic.*'{database}'"):
            client.result(transact.enqueue(database).id, timeout=60)
    assert client.result(transact.enqueue("default", catches=True).id, timeout=60) == ["after"]
    for result in (transact_manually.enqueue(), transact_async.enqueue(True), transact_async.enqueue(False)):
        with pytest.raises(taskd.RunFailed, match=r"the step 'around' is inside .*'default'"):
            client.result(result.id, timeout=60)
    assert client.result(step_beside_a_transaction.enqueue().id, timeout=60) == ["beside", True]


def test_the_immediate_backend_counts_only_the_tasks_own_transaction() -> None:
    with immediate(), transaction.atomic():
        assert transact.enqueue("default", catches=True).return_value == ["after"]
        beside: Any = step_beside_a_transaction.enqueue()
        assert beside.return_value == ["beside", True]
        results: Any = [transact.enqueue("default"), transact_async.enqueue(True), transact_async.enqueue(False)]
    assert all("the step 'around' is inside" in each.errors[0].traceback for each in results)
