"""The rows of SQLModel and SQLAlchemy, as a session has loaded them."""

from collections.abc import Iterator
from datetime import date
from decimal import Decimal
from enum import Enum
from pathlib import Path
from typing import Any
from uuid import UUID, uuid4

import pytest
import sqlalchemy as sa
from sqlalchemy import orm
from sqlalchemy.orm.exc import DetachedInstanceError
from sqlmodel import Field, Relationship, Session, SQLModel, create_engine, select

import taskd
from taskd.testing import run_processor


class State(Enum):
    OPEN = "open"


class Buyer(SQLModel, table=True):
    id: int | None = Field(default=None, primary_key=True)
    name: str = Field(default="", max_length=5)
    bills: list[Bill] = Relationship(back_populates="buyer")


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


class Base(orm.MappedAsDataclass, orm.DeclarativeBase):
    metadata = SQLModel.metadata


class Shelf(Base):
    __tablename__ = "shelf"
    id: orm.Mapped[int] = orm.mapped_column(primary_key=True)
    books: orm.Mapped[list[Book]] = orm.relationship(back_populates="shelf", default_factory=list)


class Book(Base):
    __tablename__ = "book"
    id: orm.Mapped[int] = orm.mapped_column(primary_key=True)
    due: orm.Mapped[date]
    shelf_id: orm.Mapped[int] = orm.mapped_column(sa.ForeignKey("shelf.id"), init=False)
    shelf: orm.Mapped[Shelf] = orm.relationship(back_populates="books", init=False, repr=False)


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
    assert step_value(bill) == fields
    assert step_value(session.connection().execute(sa.select(Bill)).mappings().one())["total"] == Decimal("4.50")


def test_a_model_with_an_alias_arrives() -> None:
    assert arriving(Login, Login.model_validate({"userId": 1})).user_id == 1


def test_a_loaded_relationship_is_never_empty_in_silence(session: Session) -> None:
    buyer = session.exec(select(Buyer)).one()
    assert buyer.bills
    with pytest.raises(taskd.InvalidRequest, match="bills is a relationship"):
        arriving(Buyer, buyer)
    got = step_value(buyer, returns=Buyer)
    with pytest.raises(DetachedInstanceError, match="'bills'"):
        len(got.bills)
    assert session.merge(got).bills
    buyer.bills.clear()
    with pytest.raises(taskd.InvalidRequest, match="the field 'bills' of Buyer"):
        len(step_value(buyer, returns=Buyer).bills)


@pytest.mark.parametrize("save", [Session.merge, Session.add])
def test_an_unloaded_relationship_raises_and_its_rows_stay(session: Session, save: Any) -> None:
    buyer = session.exec(select(Buyer)).one()
    buyer.name = "Ann"
    for got in (arriving(Buyer, buyer), step_value([buyer], returns=list[Buyer])[0]):
        with pytest.raises(DetachedInstanceError, match="'bills'"):
            got.bills.append(Bill(due=date.min, total=Decimal(0)))
    session.close()
    save(session, got)
    save(session, arriving(Buyer, Buyer(id=2)))
    session.commit()
    assert [(it.name, len(it.bills)) for it in session.exec(select(Buyer))] == [("Ann", 1), ("", 0)]


def test_a_stored_row_that_its_model_refuses_arrives(session: Session) -> None:
    session.add(buyer := Buyer(name="Alexander"))
    session.commit()
    got = step_value(buyer, returns=Buyer)
    assert (got.id, got.name) == (2, "Alexander") and session.merge(got) is buyer


def test_the_rows_of_sqlalchemy_arrive(session: Session) -> None:
    session.add(shelf := Shelf(1, [book := Book(1, date(2031, 1, 2))]))
    session.commit()
    assert step_value(session.connection().execute(sa.select(Book.id, Book.due)).all()) == [(1, book.due)]
    assert (arriving(Book, book).due, step_value(shelf)) == (book.due, {"id": 1})
    got = step_value(shelf, returns=Shelf)
    with pytest.raises(DetachedInstanceError, match="'books'"):
        len(got.books)
    assert session.merge(got).books == [book]


def test_a_row_whose_session_is_closed_does_not_fail_its_step(session: Session) -> None:
    bill = session.exec(select(Bill)).one()
    session.commit()
    session.close()
    with pytest.raises(taskd.InvalidRequest, match="DetachedInstanceError"):
        arriving(Bill, bill)
    assert "an instance of Bill (DetachedInstanceError)" in repr(step_value(bill, returns=Bill))
