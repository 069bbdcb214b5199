"""A value of a common library arrives, or gives an error that names the remedy."""

import re
from datetime import datetime, timedelta
from typing import Any
from zoneinfo import ZoneInfo

import httpx
import numpy as np
import pandas as pd
import pydantic
import pytest
import requests
import sqlalchemy
from requests.cookies import cookiejar_from_dict
from requests.structures import CaseInsensitiveDict
from test_arrival import arriving, step_value

import taskd

PARIS = ZoneInfo("Europe/Paris")
with sqlalchemy.create_engine("sqlite://", poolclass=sqlalchemy.NullPool).connect() as connection:
    ROW = connection.execute(sqlalchemy.text("select 7 as id, 'tea' as name")).one()


@pytest.mark.parametrize(
    ("value", "arrived"),
    [
        (pd.Timestamp("2030-01-31 01:02:03.000004"), datetime(2030, 1, 31, 1, 2, 3, 4)),
        (
            pd.Timestamp("2030-10-27 01:30Z").tz_convert(PARIS),
            datetime(2030, 10, 27, 2, 30, fold=1, tzinfo=PARIS),
        ),
        (pd.Timedelta("-36h"), timedelta(hours=-36)),
        (
            pd.DataFrame({"id": [7], "price": [None]}).astype({"price": float}).to_dict("records"),
            [{"id": 7, "price": float("nan")}],
        ),
        (np.float64(1.5), 1.5),
        (np.float64("nan"), float("nan")),
        (np.complex128(1j), 1j),
        (np.str_("a"), "a"),
        (ROW, (7, "tea")),
        (ROW._mapping, {"id": 7, "name": "tea"}),
        (sqlalchemy.quoted_name("id", True), "id"),
        (CaseInsensitiveDict(ETag="a"), {"ETag": "a"}),
        (cookiejar_from_dict({"id": "a"}), {"id": "a"}),
        (httpx.Headers({"ETag": "a"}), {"etag": "a"}),
        (httpx.Cookies({"id": "a"}), {"id": "a"}),
        (httpx.QueryParams("a=1"), {"a": "1"}),
    ],
    ids=lambda each: type(each).__name__,
)
def test_a_value_arrives(value: Any, arrived: Any) -> None:
    assert repr(arriving(Any, value)) == repr(step_value(value)) == repr(arrived)


@pytest.mark.parametrize(
    ("value", "remedy"),
    [
        (pd.NaT, "send None"),
        (pd.NA, "send None"),
        (pd.Timestamp("2030-01-31 00:00:00.000000001"), 'floor("us")'),
        (pd.Timestamp(np.datetime64("12030-01-31")), "isoformat()"),
        (pd.Timedelta(1), 'floor("us")'),
        (pd.DataFrame({"id": [7]}), 'to_dict("records")'),
        (pd.Series([7]), "tolist()"),
        (pd.Index([7]), "tolist()"),
        (pd.Period("2030-01"), "convert the Period"),
        (np.array([7]), "tolist()"),
        *((each, "item()") for each in (np.int64(7), np.float32(1), np.bool_(True), np.datetime64("2030-01-31"))),
        (sqlalchemy.text("select 1"), "convert the TextClause"),
        (requests.Response(), "json()"),
        (httpx.Response(200), "json()"),
        (httpx.URL("https://example.com"), "str()"),
    ],
    ids=lambda each: type(each).__name__,
)
def test_an_error_names_the_remedy(value: Any, remedy: str) -> None:
    row = step_value({"id": 7, "it": value})
    assert row["id"] == 7
    for use in (lambda: arriving(Any, {"it": value}), lambda: str(row["it"])):
        with pytest.raises(taskd.InvalidRequest, match=rf"\['it'\].*{re.escape(remedy)}"):
            use()


def test_a_repeated_header_is_not_cut_to_one_value() -> None:
    with pytest.raises(taskd.InvalidRequest, match=re.escape("get_list()")):
        arriving(Any, httpx.QueryParams("a=1&a=2"))
    assert arriving(Any, httpx.Headers([("a", "1"), ("a", "2")])) == {"a": "1, 2"}


class Invoice(pydantic.BaseModel):
    due: datetime | None


def test_a_missing_date_in_a_model_is_no_date() -> None:
    invoice = Invoice(due=pd.NaT)
    for use in (lambda: arriving(Invoice, invoice), lambda: str(step_value(invoice, returns=Invoice).due)):
        with pytest.raises(taskd.InvalidRequest, match="send None"):
            use()
