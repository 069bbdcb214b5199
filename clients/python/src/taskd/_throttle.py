"""Reports a throttle, and knows the runs that it covers."""

import contextlib
import math
import time
from datetime import timedelta

from ._errors import TaskdError, Throttled
from ._lease import Lease
from ._model import Json

_SECONDS_DEFAULT = 5
_SECONDS_MAX = 7 * 86_400

Scope = tuple[str, ...]
"""What a throttle holds back: a budget, a key or a processor, and its name. A budget also has the run's value."""


class Throttle:
    """It counts from its creation, because the run may go on for a while in its other steps."""

    def __init__(self, error: Throttled) -> None:
        self.error = error
        delay = error.delay.total_seconds() if isinstance(error.delay, timedelta) else error.delay or 0
        self.end = time.monotonic() + (min(delay, _SECONDS_MAX) if delay > 0 else _SECONDS_DEFAULT)

    def fields(self) -> Json:
        """Returns the fields of the report or the suspension."""
        left_ms = min(max(1, math.ceil(1000 * (self.end - time.monotonic()))), 1000 * _SECONDS_MAX)
        return {"throttle": True, "retryAfterMs": left_ms} | ({"budget": self.error.name} if self.error.name else {})

    async def send(self, lease: Lease) -> None:
        """Begins the throttle ahead of a report that may be late. If that fails, the report still has a throttle."""
        with contextlib.suppress(TaskdError):
            await lease.post("throttles", {name: value for name, value in self.fields().items() if name != "throttle"})


def scope_of(run: Json, budget: str | None) -> Scope:
    if budget:
        return "budget", budget, run.get("budgetValues", {}).get(budget, "")
    return ("key", run["key"]) if run.get("key") else ("processor", run["processor"])


def scopes_of(run: Json) -> set[Scope]:
    budgets = (scope_of(run, name) for name in run.get("budgets", ()))
    return {("processor", run["processor"]), ("key", run.get("key", "")), *budgets}
