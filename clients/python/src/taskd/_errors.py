"""The exceptions of the package."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Sequence
from datetime import timedelta
from email.utils import mktime_tz, parsedate_tz
from typing import TYPE_CHECKING, Literal

if TYPE_CHECKING:
    from ._answers import Run

_NAME_LENGTH_MAX = 128
_CAUSES_MAX = 5
_DELAY_SECONDS_MAX = 7 * 86_400


class TaskdError(Exception):
    """Base of all errors that taskd raises. `code` is the server's error code, if the server has sent one."""

    code: str | None = None


class InvalidRequest(TaskdError, ValueError):
    """The input is wrong or too large. Nothing was changed. In a processor, this error is not retried."""


class NotAllowed(TaskdError):
    """The token is missing, invalid, or lacks a right."""


class NotFound(TaskdError):
    """There is no such run, job or app."""


class Conflict(TaskdError):
    """The state forbids the request: for example, the run has ended, or the job has another version."""


class Incomplete(Conflict):
    """An erasure or a bulk action has done what it could, but has left runs, or may have missed some.

    The message names each cause, and what to do before you repeat the call. Only `bulk_runs` sets the counts.
    """

    left: Sequence[str] = ()
    """The ids of the runs that were busy, still undo their steps, or have `is_undo_incomplete`."""
    done: int = 0
    """The number of runs that were changed."""
    skipped: int = 0
    """The number of runs to which the action no longer applied."""
    remaining: int = 0
    """The number of counted runs that are neither done nor skipped."""
    unprepared_tasks: Sequence[str] = ()
    """As in `BulkCount`."""
    undo_incomplete: Sequence[str] = ()
    """As in `BulkCount`."""
    other_apps: Sequence[str] = ()
    """As in `BulkCount`."""


class Unavailable(TaskdError):
    """The server can't be reached, isn't ready or upgraded, or is at a limit. Nothing was changed."""


class OutcomeUnknown(TaskdError):
    """The answer was lost, so the change may have been made. With an `idempotency_key`, a repeat is safe."""


class CertificateError(TaskdError):
    """The server's certificate is not trusted. The token was not sent."""


class ResultTimeout(TaskdError, TimeoutError):
    """The `timeout` of `result` or `ask` has passed. The run continues."""


class WaitTimeout(TaskdError, TimeoutError):
    """The time limit of `wait_for` has passed. If the processor doesn't catch this, the run becomes a dead letter."""


class RunFailed(TaskdError):
    """The run has ended without a result. `run.state` and `run.error` say why."""

    def __init__(self, run: Run) -> None:
        super().__init__(run)
        self.run = run

    def __str__(self) -> str:
        return f"run {self.run.id} is {self.run.state}" + (f": {self.run.error}" if self.run.error else "")


class StepCancelled(TaskdError):
    """What a step, call, sleep or wait raises after `AsyncContext.cancel` has stopped it."""

    def __init__(self, name: str) -> None:
        super().__init__(name)
        self.name = name

    def __str__(self) -> str:
        return f"{self.name!r} was cancelled by the code"


class AskRejected(TaskdError):
    """The flow has answered an `ask` with the message's `reject`. `run_id` is its run. taskd has not failed."""

    def __init__(self, message: str, run_id: str) -> None:
        super().__init__(message, run_id)
        self.message, self.run_id, self.code = message, run_id, "REJECTED"

    @property
    def cause(self) -> BaseException | None:
        """A copy of the flow's error, with its class, its fields and its own `__cause__`."""
        return self.__cause__

    def __str__(self) -> str:
        return self.message


class StepFailed(TaskdError):
    """A step or a child has failed for good. If the processor doesn't catch this, the run becomes a dead letter."""

    def __init__(self, name: str, error: str, child_id: str | None = None) -> None:
        super().__init__(name, error, child_id)
        self.name, self.error, self.child_id = name, error, child_id

    @property
    def cause(self) -> BaseException | None:
        """A copy of the error of the step or the child, with its class, its fields and its own `__cause__`."""
        return self.__cause__

    def __str__(self) -> str:
        return f"{self.name!r} has failed: {self.error}"


class Cancelled(TaskdError):
    """A run with stored steps was cancelled. Each step's `undo` is called, whether or not you catch this."""


class Interrupted(asyncio.CancelledError):
    """This execution must end: it waits, was cancelled, has timed out, or its worker stops. Don't undo work for it.

    It is no `Exception`, so `except Exception` lets it pass. An `async` processor may get a plain `CancelledError`.
    Code that catches either and returns has not succeeded.
    """


class AttemptStopped(TaskdError):
    """The error of the event "failed" if the processor has raised none: it has timed out, or its process has died."""

    def __init__(self, cause: Literal["timed-out", "crashed"], message: str) -> None:
        super().__init__(cause, message)
        self.cause, self.message = cause, message

    def __str__(self) -> str:
        return self.message


class NonRetryable(Exception):
    """Raise this in a processor to fail the run for good. Inside a step, it fails the step for good."""


class RetryAfter(Exception):
    """Raise this in a processor to fail the attempt, and to choose the delay before the next one.

    `delay` may be the text of a `Retry-After` header: seconds or a date. If the header is None, invalid, 0 or in the
    past, the run waits as after any other error.
    """

    def __init__(self, delay: timedelta | float | str | None, message: str = "") -> None:
        if isinstance(delay, str):
            asked = _seconds_of_retry_after(delay) or 0
            delay = min(asked, _DELAY_SECONDS_MAX) if asked > 0 else None
        super().__init__(delay, message)
        self.delay, self.message = delay, message

    def __str__(self) -> str:
        return self.message or ("retry later" if self.delay is None else f"retry after {self.delay}")


class Throttled(Exception):
    """Raise this in a processor or a step when a service says "not now". It uses no attempt, and no try of the step.

    For `delay`, no worker starts a run that uses the budget `name`. Without a name, that holds for the runs with this
    run's key, or else with its processor.

    `delay` may be the text of a `Retry-After` header. Above 7 days, it becomes 7 days. None, 0 or less, or a text that
    is no number and no date, becomes 5 s. The code around a step doesn't get this error: the run leaves the worker, and
    calls the step's function again later. An error that is raised `from` a `Throttled` counts too.
    """

    def __init__(self, delay: timedelta | float | str | None, name: str | None = None) -> None:
        if isinstance(delay, str):
            delay = _seconds_of_retry_after(delay)
        if not isinstance(delay, timedelta | int | float | None):
            raise TypeError(f"Throttled has the delay {delay!r}: give a timedelta, or a number of seconds")
        if name is not None and not (isinstance(name, str) and 0 < len(name) <= _NAME_LENGTH_MAX):
            raise TypeError(f"Throttled has the name {name!r}: give the name of a budget, or none")
        super().__init__(delay, name)
        self.delay, self.name = delay, name

    def __str__(self) -> str:
        return "the service takes no calls now"


def _seconds_of_retry_after(text: str) -> float | None:
    with contextlib.suppress(ValueError):
        return float(text)
    with contextlib.suppress(ValueError, OverflowError):
        if date := parsedate_tz(text):
            return mktime_tz(date) - time.time()
    return None


FINAL = (NonRetryable, StepCancelled, StepFailed, WaitTimeout, InvalidRequest)


def mark_stored(error: Exception, step: str) -> Exception:
    """Marks the error of a step that no further attempt would try again."""
    for each in leaves_of(error):
        vars(each)["_taskd_step"] = step
    return error


def mark_final(error: Exception) -> Exception:
    """Gives an error of any class the effect of `NonRetryable`."""
    vars(error)["_taskd_final"] = True
    return error


def mark_refusal(error: Exception) -> Exception:
    """Marks the error for a run's own arguments. Another worker may have other parameters, so it gets the run."""
    vars(error)["_taskd_refusal"] = True
    return error


def is_refusal(error: BaseException | None) -> bool:
    return error is not None and "_taskd_refusal" in vars(error)


def stored_step_of(error: BaseException | None) -> str | None:
    return None if error is None else vars(error).get("_taskd_step")


def is_final(error: BaseException | None) -> bool:
    return (
        isinstance(error, FINAL)
        or (error is not None and "_taskd_final" in vars(error))
        or stored_step_of(error) is not None
    )


def cause_of(error: BaseException | None) -> BaseException | None:
    """Returns the error that decides: of an exception group, a final one first, and `Cancelled` last."""
    return max(leaves_of(error), key=_weight) if isinstance(error, BaseExceptionGroup) else error


def leaves_of(error: BaseException) -> list[BaseException]:
    """Returns the members of an exception group at any depth, or else the error. `except*` regroups these."""
    if isinstance(error, BaseExceptionGroup):
        return [leaf for each in error.exceptions for leaf in leaves_of(each)]
    return [error]


def _weight(error: BaseException) -> list[float]:
    is_throttle, is_retry_after = throttled_in(error) is not None, isinstance(error, RetryAfter)
    delay = error.delay if isinstance(error, RetryAfter) else None
    seconds = delay.total_seconds() if isinstance(delay, timedelta) else delay if isinstance(delay, int | float) else 0
    return [is_final(error), is_throttle, is_retry_after, seconds, not isinstance(error, Cancelled)]


def throttled_in(error: BaseException | None) -> Throttled | None:
    """Returns the first `Throttled` among the error and its causes, unless an earlier one decides about a retry."""
    for _ in range(_CAUSES_MAX):
        if error is None or is_final(error) or isinstance(error, RetryAfter):
            break
        if isinstance(error, Throttled):
            return error
        error = error.__cause__
    return None
