import asyncio
import base64
import ssl
import subprocess
import threading
from collections.abc import Iterator
from datetime import datetime, timedelta, timezone
from http.server import BaseHTTPRequestHandler, HTTPServer
from typing import Any

import pytest
from conftest import Taskd, free_port

import taskd


def test_options_reach_the_run(client: taskd.Client, app: str) -> None:
    run_at = datetime.now(timezone.utc).replace(microsecond=0) + timedelta(days=1)
    arguments = {"big": 2**70, "float": 10.0, "text": "Zoë \ud800"}
    run_id = client.submit(
        app,
        "p",
        arguments,
        idempotency_key="a/b",
        run_at=run_at,
        timeout=timedelta(minutes=1),
        delays=[1.5],
        priority=3,
    )
    assert client.submit(app, "p", idempotency_key="a/b") == run_id
    run = client.get(taskd.RunKey(app, "a/b"))
    assert (run.id, run.state, repr(run.arguments)) == (run_id, "SCHEDULED", repr(arguments))
    assert (run.raw["timeoutMs"], run.raw["delaysMs"], run.raw["priority"]) == (60_000, [1_500], 3)
    assert run.raw["due"] == run_at.strftime("%Y-%m-%dT%H:%M:%S.000Z")
    with pytest.raises(taskd.ResultTimeout, match="still SCHEDULED"):
        client.result(run_id, timeout=0.01)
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
        ({"arguments": float("nan")}, "JSON"),
        ({"arguments": "x" * 2**20 * 65}, "above 64 MiB"),
    ],
)
def test_bad_input_is_refused(client: taskd.Client, app: str, options: Any, message: str) -> None:
    with pytest.raises(taskd.InvalidRequest, match=message):
        client.submit(app, "p", **options)


def test_jobs(client: taskd.Client, app: str) -> None:
    job = client.put_job(app, "night/ly", "p", cron="0 3 1 1 *", arguments=[1], rate=(5, timedelta(seconds=1)))
    assert job.next_fire and job.next_fire.hour == 3
    assert job.raw["rate"] == {"count": 5, "perMs": 1_000}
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
