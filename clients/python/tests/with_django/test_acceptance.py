"""A Django task that uses steps converts its arguments in each execution."""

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
