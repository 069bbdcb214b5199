"""Real errors of libraries are recognized in a replay as their libraries document, or raise an error with a remedy."""

import json
import socket
import sqlite3
import threading
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer
from io import StringIO
from typing import Any

import botocore.exceptions
import botocore.session
import botocore.stub
import httpx
import pandas as pd
import pydantic
import pytest
import requests
import sqlalchemy
import stripe
import urllib3
from caught import LOST, check_reads, error_of, executions
from conftest import until
from pydantic_core import PydanticCustomError

import taskd
from taskd._error_fields import error_fields
from taskd.testing import Signal, run_processor

pytestmark = pytest.mark.usefixtures("replays")

SECRET = "s3cr" + "3t"
LOGIN = {"Authorization": f"Bearer {SECRET}", "X-Key": SECRET}
DECLINED = {"code": "card_declined", "decline_code": "lost_card", "message": "no", "payment_intent": {"id": "pi_1"}}


class Busy(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        body = b"x" * 9_000 if self.path == "/long" else json.dumps({"code": "überlastet"}, ensure_ascii=False).encode()
        self.send_response(503)
        given = {"Retry-After": "7", "Content-Type": "application/json", "Set-Cookie": f"id={SECRET}", "X-Shard": "3"}
        for name, value in (given | {"Content-Length": str(len(body))}).items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, format: str, *args: Any) -> None:
        pass


class Urls:
    def __init__(self, busy: int, closed: int, silent: int) -> None:
        self.busy, self.closed, self.silent = (f"http://127.0.0.1:{port}/" for port in (busy, closed, silent))


@pytest.fixture(scope="module")
def urls() -> Iterator[Urls]:
    with (
        HTTPServer(("127.0.0.1", 0), Busy) as busy,
        socket.socket() as closed,
        socket.create_server(("127.0.0.1", 0)) as silent,
        pytest.MonkeyPatch.context() as patch,
    ):
        patch.setenv("no_proxy", "127.0.0.1")
        closed.bind(("127.0.0.1", 0))
        threading.Thread(target=busy.serve_forever, args=[0.01]).start()
        yield Urls(busy.server_port, closed.getsockname()[1], silent.getsockname()[1])
        busy.shutdown()


class Receipt(pydantic.BaseModel):
    id: int = pydantic.Field(gt=3)
    note: str = ""
    iban: str = ""
    items: list[int] = []

    @pydantic.field_validator("note")
    @classmethod
    def refuse(cls, _: str) -> str:
        raise ValueError("no notes")

    @pydantic.field_validator("iban")
    @classmethod
    def refuse_in_its_own_way(cls, _: str) -> str:
        raise PydanticCustomError("iban", "not from {country}", {"country": "FR"})


class Login(pydantic.BaseModel, hide_input_in_errors=True):
    pin: int


class Account(pydantic.BaseModel):
    credentials: dict[str, int]


def execute(*statements: str) -> None:
    engine = sqlalchemy.create_engine("sqlite://", poolclass=sqlalchemy.NullPool)
    with engine.connect() as connection:
        connection.exec_driver_sql("create table users(mail unique)")
        for each in statements:
            result = connection.execute(sqlalchemy.text(each), {"mail": "a"})
        result.one()


def throw(error: Exception) -> None:
    raise error


def open_url(url: str) -> None:
    try:
        urllib.request.urlopen(urllib.request.Request(url, headers=LOGIN))
    except urllib.error.HTTPError as error:
        error.close()
        raise


VALIDATION: list[Any] = [lambda e: (repr(e.errors()), e.error_count(), e.title, e.json(), str(e), type(e))]
HEADERS: list[Any] = [
    lambda e: (
        e.response.headers.get("retry-after"),
        e.response.headers["RETRY-AFTER"],
        e.response.headers.get("etag"),
    ),
    lambda e: ("x-shard" in e.response.headers, list(e.response.headers)),
    (lambda e: e.response.headers.get("x-shard") == "3", LOST),
]
RESPONSE: list[Any] = [
    *HEADERS,
    lambda e: (e.response.status_code, bool(e.response), repr(e.response), e.request.method),
    lambda e: (e.response.text, e.response.content, e.response.json(), e.response.json(parse_int=str)),
    (lambda e: e.request.headers["authorization"], LOST),
    (lambda e: str(e.request.url), LOST),
]
LONG: list[Any] = [
    lambda e: e.response.status_code,
    (lambda e: "y" in e.response.text, LOST),
    (lambda e: len(e.response.content), LOST),
]

TABLE: dict[str, tuple[Callable[[Urls], object], list[Any]]] = {
    "pydantic": (lambda _: Receipt(id=1, note="a", iban="b", items=["x"]), VALIDATION),  # type: ignore[list-item]
    "pydantic, a missing field": (lambda _: Receipt.model_validate({"items": [1]}), VALIDATION),
    "pydantic, JSON": (lambda _: Receipt.model_validate_json('{"id": 7, "items": 1}'), VALIDATION),
    "pydantic, 25 errors": (lambda _: Receipt.model_validate({"id": 7, "items": ["x"] * 25}), VALIDATION),
    "pydantic, 500 errors": (
        lambda _: Receipt.model_validate({"id": 7, "items": ["x"] * 500}),
        [lambda e: e.error_count(), (lambda e: e.errors(), LOST), (lambda e: e.json(), LOST)],
    ),
    "pydantic, a hidden input": (
        lambda _: Login.model_validate({"pin": SECRET}),
        [lambda e: e.errors(include_input=False), (lambda e: e.errors()[0]["input"] == SECRET, LOST)],
    ),
    "pydantic, invalid JSON": (
        lambda _: Receipt.model_validate_json(f'{{"a": "{"x" * 50}", "password": "{SECRET}", "b": "{"x" * 50}"'),
        [lambda e: e.errors(include_input=False), (lambda e: SECRET in e.errors()[0]["input"], LOST)],
    ),
    "pydantic, a custom error": (
        lambda _: throw(PydanticCustomError("iban", "not from {country}", {"country": "FR"})),
        [lambda e: (e.type, e.context, e.message())],
    ),
    "pandas, a parser": (lambda _: pd.read_csv(StringIO("a\n1\n2,3,4")), [type, lambda e: e.args]),
    "pandas, a key": (lambda _: pd.DataFrame({"a": [1]})["b"], [type, lambda e: (e.args, repr(e.__cause__))]),
    "pandas, a date": (lambda _: pd.Timestamp("never"), [type, lambda e: e.args]),
    "pandas, a merge": (
        lambda _: pd.DataFrame({"a": [1, 1]}).merge(pd.DataFrame({"a": [1]}), validate="1:1"),
        [type, lambda e: e.args],
    ),
    "SQLAlchemy, a duplicate": (
        lambda _: execute(*["insert into users values (:mail)"] * 2),
        [
            lambda e: (str(e.orig), e.orig.args, isinstance(e.orig, sqlite3.IntegrityError), e.orig.sqlite_errorname),
            lambda e: (e.statement, e.params, e.code, e.connection_invalidated, e.orig is e.__cause__, type(e)),
        ],
    ),
    "SQLAlchemy, no table": (lambda _: execute("select * from orders"), [lambda e: (type(e.orig), str(e.orig))]),
    "SQLAlchemy, no row": (lambda _: execute("select * from users"), [type]),
    "requests, a status": (
        lambda urls: requests.get(urls.busy, headers=LOGIN).raise_for_status(),
        [*RESPONSE, lambda e: (e.response.ok, e.response.reason, isinstance(e.response, requests.Response))],
    ),
    "requests, a long body": (lambda urls: requests.get(urls.busy + "long").raise_for_status(), LONG),
    "requests, no JSON": (lambda urls: requests.get(urls.busy + "long").json(), [lambda e: (e.pos, e.msg, e.response)]),
    "requests, refused": (
        lambda urls: requests.get(urls.closed, headers=LOGIN),
        [
            lambda e: (e.response, isinstance(e.args[0].reason, urllib3.exceptions.NewConnectionError)),
            lambda e: e.args[0].reason.__cause__.errno,
        ],
    ),
    "requests, a timeout": (lambda urls: requests.get(urls.silent, timeout=0.05), [lambda e: type(e.args[0]).__name__]),
    "httpx, a status": (
        lambda urls: httpx.get(urls.busy, headers=LOGIN).raise_for_status(),
        [
            *RESPONSE,
            lambda e: (e.response.is_server_error, e.response.reason_phrase, isinstance(e.response, httpx.Response)),
        ],
    ),
    "httpx, a long body": (lambda urls: httpx.get(urls.busy + "long").raise_for_status(), LONG),
    "httpx, refused": (
        lambda urls: httpx.get(urls.closed, headers=LOGIN),
        [lambda e: (e.request.method, type(e.__cause__), e.__cause__.args[0].errno)],
    ),
    "httpx, a timeout": (lambda urls: httpx.get(urls.silent, timeout=0.05), [type]),
    "stripe, a declined card": (
        lambda _: throw(stripe.CardError("declined", None, "card_declined", json_body={"error": DECLINED})),
        [
            lambda e: (e.code, e.error.code, e.error.decline_code, e.error.message, e.error.param),
            lambda e: e.json_body["error"]["payment_intent"]["id"],
            (lambda e: e.error.payment_intent.id, LOST),
        ],
    ),
    "urllib, a status": (
        lambda urls: open_url(urls.busy),
        [
            lambda e: (e.code, e.status, e.reason, e.url, e.headers["retry-after"], e.headers["etag"]),
            (lambda e: e.headers.get_all("x-shard"), LOST),
            (lambda e: e.read(), LOST),
        ],
    ),
    "urllib, refused": (
        lambda urls: open_url(urls.closed),
        [lambda e: (isinstance(e.reason, ConnectionRefusedError), e.reason.errno)],
    ),
    "urllib, a timeout": (
        lambda _: throw(urllib.error.URLError(TimeoutError("timed out"))),
        [lambda e: isinstance(e.reason, TimeoutError)],
    ),
}


@pytest.mark.parametrize("name", TABLE)
def test_a_copy_answers_as_the_original(
    client: taskd.Client, worker: taskd.Worker, app: str, urls: Urls, name: str
) -> None:
    work, reads = TABLE[name]
    check_reads(client, worker, app, lambda: work(urls), reads)


@pytest.mark.parametrize("name", TABLE)
def test_no_credential_is_sent(urls: Urls, name: str) -> None:
    assert SECRET not in json.dumps(error_fields(error_of(lambda: TABLE[name][0](urls))))


def test_the_server_removes_a_credential_from_an_input(client: taskd.Client, worker: taskd.Worker, app: str) -> None:
    def work() -> None:
        Account.model_validate({"credentials": {"pin": SECRET}})

    assert executions(client, worker, app, work, lambda e: e.errors()[0]["input"]) == [SECRET, "[redacted]"]


def new_s3(urls: Urls) -> Any:
    """Each session makes its own classes of errors, when the `exceptions` of its client are first read."""
    login = {"aws_access_key_id": "a", "aws_secret_access_key": "b"}
    return botocore.session.get_session().create_client("s3", "us-east-1", endpoint_url=urls.closed, **login)


def flow_with_s3(get_client: Callable[[], Any], seen: list[str]) -> Callable[[taskd.Context], None]:
    def flow(ctx: taskd.Context) -> None:
        s3 = get_client()

        def download(_: str) -> None:
            with botocore.stub.Stubber(s3) as stubber:
                stubber.add_client_error("get_object", "NoSuchKey")
                s3.get_object(Bucket="bucket", Key="key")

        try:
            ctx.step("download", download)
        except s3.exceptions.NoSuchBucket:
            seen.append("no bucket")
        except s3.exceptions.NoSuchKey:
            seen.append("no key")
        except botocore.exceptions.ClientError:
            seen.append("another error")
        ctx.wait_for("go")

    return flow


def test_a_new_client_of_botocore_knows_its_error(
    client: taskd.Client, worker: taskd.Worker, app: str, urls: Urls
) -> None:
    seen: list[str] = []
    worker.processor(flow_with_s3(lambda: new_s3(urls), seen))
    with worker:
        run_id = client.submit(app, "flow", attempts_max=1)
        until(lambda: seen and client.get(run_id).state != "RUNNING")
        client.signal(run_id, "go")
        client.result(run_id, timeout=60)
    assert len(seen) > 1 and set(seen) == {"no key"}


def test_the_kit_keeps_the_classes_of_botocore(urls: Urls) -> None:
    s3, seen = new_s3(urls), list[str]()
    run_processor(flow_with_s3(lambda: s3, seen), signals=[Signal("go")])
    assert len(seen) > 1 and set(seen) == {"no key"}
