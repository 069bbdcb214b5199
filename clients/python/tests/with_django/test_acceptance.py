"""A Django task that uses steps converts its arguments in each execution."""

import uuid
from datetime import UTC, datetime
from typing import Any

import pydantic
from django.tasks import task
from django.test import override_settings

confirmed: list[datetime] = []


class Reminder(pydantic.BaseModel):
    at: datetime

    @pydantic.field_validator("at")
    @classmethod
    def _is_new(cls, at: datetime) -> datetime:
        assert at not in confirmed
        return at


def remind(context: Any, reminder: Reminder) -> int:
    context.taskd.step("confirm", lambda _: confirmed.append(reminder.at))
    context.taskd.sleep("wait", 60)
    return reminder.at.year


def test_a_flow_goes_on_after_its_validator_has_begun_to_fail() -> None:
    with override_settings(TASKS={"default": {"BACKEND": "taskd.django.backends.ImmediateBackend"}}):
        result = task(takes_context=True)(remind).enqueue(Reminder(at=datetime(2030, 1, 1, tzinfo=UTC)))
        assert result.return_value == 2030


class Order(pydantic.BaseModel):
    id: uuid.UUID = pydantic.Field(default_factory=uuid.uuid4)


def ship(context: Any, first: Order, second: Order) -> bool:
    ids = [str(first.id), str(second.id)]
    stored = context.taskd.step("ids", lambda _: ids)
    context.taskd.sleep("wait", 60)
    return bool(stored == ids)


def test_a_flow_keeps_its_generated_defaults() -> None:
    with override_settings(TASKS={"default": {"BACKEND": "taskd.django.backends.ImmediateBackend"}}):
        empty: Any = {}
        assert task(takes_context=True)(ship).enqueue(empty, second=empty).return_value is True
