import asyncio
import base64
import ssl
import subprocess
import threading
from collections.abc import Iterator
from datetime import datetime, timedelta
from http.server import BaseHTTPRequestHandler, HTTPServer
from typing import Any

import pytest
from conftest import Taskd, free_port

import taskd
from taskd._model import JobOptions


def test_a_key_stands_for_its_run(client: taskd.Client, app: str) -> None:
    run_id, key = client.submit(app, "p", idempotency_key="a/b"), taskd.RunKey(app, "a/b")
    assert client.cancel(key).id == run_id
    with pytest.raises(taskd.RunFailed):
        client.result(key)
    with pytest.raises(taskd.NotFound):
        client.result(taskd.RunKey(app, "unknown"))


def test_a_run_from_its_submission_to_its_cancel(server: Taskd, client: taskd.Client, app: str) -> None:
    arguments = {"big": 2**70, "float": 10.0, "text": "Zoë \ud800"}
    run_id = client.submit(app, "p", arguments, idempotency_key="a/b", delay=timedelta(days=1))
    assert client.submit(app, "p", idempotency_key="a/b") == run_id
    run = client.get(taskd.RunKey(app, "a/b"))
    assert (run.id, run.state, repr(run.arguments)) == (run_id, "SCHEDULED", repr(arguments))
    with pytest.raises(taskd.ResultTimeout):
        client.result(run_id, timeout=0.01)
    with pytest.raises(taskd.ResultTimeout):
        asyncio.run(taskd.AsyncClient(server.url).result(run_id, timeout=0))
    assert client.cancel(run_id).state == "CANCELLED"
    with pytest.raises(taskd.RunFailed, match="is CANCELLED"):
        client.result(run_id)
    with pytest.raises(taskd.Conflict):
        client.signal(run_id, "late")


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"run_at": datetime(2030, 1, 1)}, "no time zone"),
        ({"delay": "5s"}, "no duration"),
        ({"retries": 3}, "no field retries"),
        ({"arguments": object()}, "convert the object"),
        ({"priority": float("nan")}, "JSON"),
        ({"arguments": "x" * 2**20 * 65}, "above 64 MiB"),
    ],
)
def test_bad_input_is_refused(client: taskd.Client, app: str, options: Any, message: str) -> None:
    with pytest.raises(taskd.InvalidRequest, match=message):
        client.submit(app, "p", **options)


def test_none_resets_each_setting_of_a_job(client: taskd.Client, app: str) -> None:
    plain = client.put_job(app, "j", "p").raw
    client.update_job(app, "j", arguments=1, delays=[1], attempts_max=2, timeout=3, rate=(4, 5), labels={"a": "b"})
    client.update_job(app, "j", cron="0 3 1 1 *", zone="Asia/Tokyo", description="d", owner="o", external_id="e")
    nothing: Any = dict.fromkeys(JobOptions.__optional_keys__ - {"paused", "expected_version"})
    assert client.update_job(app, "j", **nothing).raw | {"version": plain["version"]} == plain


def test_jobs(client: taskd.Client, app: str) -> None:
    job = client.put_job(app, "night/ly", "p", cron="0 3 1 1 *", arguments=[1])
    assert job.next_fire and job.next_fire.hour == 3
    assert client.update_job(app, "night/ly", paused=True, cron=None, every=timedelta(days=1)).paused
    with pytest.raises(taskd.Conflict):
        client.update_job(app, "night/ly", paused=False, expected_version=job.version)
    assert client.get(client.run_job(app, "night/ly")).arguments == [1]
    client.delete_job(app, "night/ly")
    with pytest.raises(taskd.NotFound):
        client.get_job(app, "night/ly")


def test_async_client(server: Taskd, app: str) -> None:
    names = ["kept", "deleted"]

    async def main() -> None:
        async with taskd.AsyncClient(server.url) as client:
            await asyncio.gather(*(client.put_job(app, name, "p") for name in names))
            await client.delete_job(app, names.pop())
            assert [job.name async for job in client.jobs(app)] == names
            await client.update_job(app, names[0], priority=2)
            assert (await client.get_job(app, names[0])).raw["priority"] == 2
            run_id = await client.run_job(app, names[0], 7)
            await client.signal(run_id, "early")
            await client.cancel(run_id)
            assert (await client.get(run_id)).arguments == 7

    asyncio.run(main())


def test_the_certificate_is_checked(server: Taskd, app: str) -> None:
    pem = subprocess.check_output(["node", "-p", "tls.rootCertificates[0]"], text=True)
    end = "-----END CERTIFICATE-----"
    stranger = ssl.PEM_cert_to_DER_cert(pem[pem.index("-----BEGIN") : pem.index(end)] + end)
    for fragment, why in (
        ("", "self.signed|issuer"),
        (f"#ca={base64.b64encode(stranger).decode()}", "self.signed|issuer"),
        (f"#ca={server.authority}", "mismatch"),  # The certificate of a server on loopback names no host.
    ):
        url = server.url.replace("http:", "https:") + fragment
        with taskd.Client(url) as client, pytest.raises(taskd.CertificateError, match=why):
            client.submit(app, "p")
        worker = taskd.Worker(app, url=url)
        worker.processor(print)
        with pytest.raises(taskd.CertificateError), worker:
            pass


@pytest.mark.parametrize(
    "url", ["", "secret@host", "https://secret@host:port", "https://secret@host#ca=AAAA", "http://secret@example.org"]
)
def test_bad_strings_are_refused_without_showing_the_token(url: str) -> None:
    with pytest.raises(taskd.InvalidRequest) as raised:
        taskd.Client(url)
    assert "secret" not in str(raised.value)


def test_a_server_that_is_away() -> None:
    with taskd.Client(f"http://127.0.0.1:{free_port()}", retry_for=0.1) as client, pytest.raises(taskd.Unavailable):
        client.submit("a", "p")


@pytest.fixture
def flaky() -> Iterator[tuple[taskd.Client, list[int]]]:
    """A client of a mock that answers with the statuses in the list. 0 stands for a lost answer."""
    statuses: list[int] = []

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            self.rfile.read(int(self.headers["Content-Length"]))
            if status := statuses.pop(0):
                self.send_response(status)
                self.end_headers()
                self.wfile.write(b'{"id":"1:1"}')

    with HTTPServer(("127.0.0.1", 0), Handler) as mock:
        threading.Thread(target=mock.serve_forever, args=(0.01,)).start()
        with taskd.Client(f"http://127.0.0.1:{mock.server_port}") as client:
            yield client, statuses
        mock.shutdown()


@pytest.mark.usefixtures("unchecked")
def test_an_unknown_outcome_stays_unknown_if_the_next_server_is_away(flaky: tuple[taskd.Client, list[int]]) -> None:
    client, statuses = flaky
    statuses.append(504)
    urls = [client._http.server.current.address, f"http://127.0.0.1:{free_port()}"]
    with taskd.Client(urls, retry_for=0) as both, pytest.raises(taskd.OutcomeUnknown):
        both.submit("a", "p", idempotency_key="k")


@pytest.mark.usefixtures("unchecked")
def test_only_harmless_calls_are_repeated(flaky: tuple[taskd.Client, list[int]]) -> None:
    client, statuses = flaky
    statuses += [503, 201, 0, 504, 201]
    assert client.submit("a", "p") == client.submit("a", "p", idempotency_key="k") == "1:1"
    for call in (lambda: client.submit("a", "p"), lambda: client.cancel("1:1"), lambda: client.signal("1:1", "s")):
        for status in (0, 504):
            statuses[:] = [status, 201]
            with pytest.raises(taskd.OutcomeUnknown):
                call()
            assert statuses == [201]
