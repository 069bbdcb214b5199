"""The options of `run_processor` and `run_batch`."""

import threading
from collections.abc import Callable, Mapping, Sequence
from typing import Any, TypedDict

from .._middleware import Middleware
from .._model import Duration
from ._plan import Signal

Children = Mapping[str, Callable[..., object]]


class BudgetLimits(TypedDict, total=False):
    """As for `client.budgets.put`."""

    rate: tuple[int, Duration]
    concurrency: int
    per: str


class Options(TypedDict, total=False):
    signals: Sequence[Signal]
    children: Children
    """For each processor that the run calls: a task, or a function from the arguments to the result."""
    cancel: threading.Event
    """Set it, for example in a step, to cancel the run. The code gets that at its next step or `check`."""
    attempt: int
    attempts_max: int
    """Default: that of the task or the processor, or 14. The failure of the last attempt undoes the steps."""
    finish_within: Duration | None
    """Limits the run's simulated time. Default: that of the task or the processor."""
    labels: Mapping[str, str]
    """`ctx.labels` has these, and the processor's default labels."""
    middleware: Sequence[Middleware]
    retries: bool
    """Goes on after a failure or a throttle, as a real run does. The delays pass at once, and children get all their
    attempts too. Default: False, so the first failure or throttle is raised.
    """
    budgets: Mapping[str, BudgetLimits]
    """All budgets of the app, by name. Runs and steps then wait for room, and are refused if they name another budget.

    Default: each budget exists and has room.
    """
    drive: Callable[[Any], object]
    """Gets a `TestRun`, to act on the run as a client or an operator would. Implies `retries`.

    For `arun_processor`, it is an `async` function, and gets an `AsyncTestRun`. While it is at work, the clock jumps
    only in `advance`, which also brings the lists below up to date. Afterwards the run goes on to its end.
    """
    log: list[str]
    """Gets the lines of the run's log. Unlike the logger "taskd.run", it gets none that an execution repeats."""
    output: list[Any]
    """Gets the emitted values, as they arrive. Of a step that was tried again, it gets those of the last try."""
    payments: list[Any]
    """Gets what each try has paid, after `used`: `{"by": "step", "step": name, "costs": {…}}`.

    What `used` says about the run's own budgets has `"by": "run"`.
    """
    statuses: list[Any]
    """Gets each value of `set_status`, as it arrives."""
    replies: list[Any]
    """Gets each reply: `{"signal": index, "name": name, "value": …}`, with the signal's index in `signals`.

    The signals of `drive` get the next indexes. One of `reject` has `"error"` instead of `"value"`.
    """
    refused_signals: list[Any]
    """Gets each signal that was set aside: `{"signal": index, "name": name, "error": text}`."""
    unread_signals: list[Signal]
    """Gets the signals that have arrived, and were not read."""
    restarts: list[Any]
    """Gets the arguments of each restart, as JSON. The run goes on through up to 10,000 of them."""


class BatchOptions(TypedDict, total=False):
    attempt: int
    attempts_max: int
    labels: Mapping[str, str]
    middleware: Sequence[Middleware]
    output: list[Any]
    """Gets one list for each run, with the values that it has emitted."""
    payments: list[Any]
    """As for `run_processor`. The payment of the call has `"by": "batch"`."""
