"""The rows of SQLModel, as a session has loaded them."""

from collections.abc import Iterator
from datetime import date
from decimal import Decimal
from enum import Enum
from pathlib import Path
from typing import Any
from uuid import UUID, uuid4

import pytest
import sqlalchemy as sa
from sqlmodel import Field, Relationship, Session, SQLModel, create_engine, select

import taskd
from taskd.testing import run_processor


class State(Enum):
    OPEN = "open"


class Buyer(SQLModel, table=True):
    id: int | None = Field(default=None, primary_key=True)
    bills: list["Bill"] = Relationship(back_populates="buyer")


class Bill(SQLModel, table=True):
    id: UUID = Field(default_factory=uuid4, primary_key=True)
    due: date
    total: Decimal = Field(max_digits=9, decimal_places=2)
    state: State = State.OPEN
    scan: bytes | None = None
    buyer_id: int | None = Field(default=None, foreign_key="buyer.id")
    buyer: Buyer | None = Relationship(back_populates="bills")


class Login(SQLModel):
    user_id: int = Field(alias="userId")


@pytest.fixture
def session(tmp_path: Path) -> Iterator[Session]:
    SQLModel.metadata.create_all(engine := create_engine(f"sqlite:///{tmp_path}/db"))
    with Session(engine) as opened:
        opened.add(Bill(due=date(2031, 1, 2), total=Decimal("4.50"), scan=b"\xff", buyer=Buyer()))
        opened.commit()
        yield opened
    engine.dispose()


def arriving(annotation: Any, value: Any) -> Any:
    seen = []

    def work(ctx: taskd.Context, value: Any) -> None:
        seen.append(value)

    work.__annotations__["value"] = annotation
    run_processor(taskd.Worker("idle").task(work), {"value": value})
    return seen[0]


def step_value(value: Any, **options: Any) -> Any:
    seen = []
    run_processor(lambda ctx: seen.append(ctx.step("load", lambda _: value, **options)))
    return seen[0]


def test_a_row_gets_its_types(session: Session) -> None:
    bill = session.exec(select(Bill)).one()
    fields = bill.model_dump()
    session.commit()  # The row's values expire.
    by_name = {"id": str(bill.id), "due": "2031-01-02", "total": "4.50", "scan": {"base64": "/w=="}, "buyer_id": 1}
    session.commit()
    for got in (arriving(Bill, bill), step_value([bill], returns=list[Bill])[0], arriving(Bill, by_name)):
        assert got.model_dump() == fields
        assert session.merge(got) is bill and not session.is_modified(bill)
    assert step_value(bill) == fields | {"state": "open"}
    assert step_value(session.connection().execute(sa.select(Bill)).mappings().one())["total"] == Decimal("4.50")


def test_a_model_with_an_alias_arrives() -> None:
    assert arriving(Login, Login.model_validate({"userId": 1})).user_id == 1


def test_a_loaded_relationship_is_never_empty_in_silence(session: Session) -> None:
    buyer = session.exec(select(Buyer)).one()
    assert buyer.bills
    with pytest.raises(taskd.InvalidRequest, match="bills is a relationship"):
        arriving(Buyer, buyer)
    got = step_value(buyer, returns=Buyer)
    assert got.id == 1
    with pytest.raises(taskd.InvalidRequest, match="the field 'bills' of Buyer"):
        len(got.bills)


def test_a_row_whose_session_is_closed_does_not_fail_its_step(session: Session) -> None:
    bill = session.exec(select(Bill)).one()
    session.commit()
    session.close()
    with pytest.raises(taskd.InvalidRequest, match="DetachedInstanceError"):
        arriving(Bill, bill)
    assert "an instance of Bill (DetachedInstanceError)" in repr(step_value(bill, returns=Bill))
