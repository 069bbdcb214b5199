"""The tries of a step."""

from collections.abc import Sequence
from dataclasses import dataclass

from ._errors import InvalidRequest, RetryAfter, cause_of, is_final
from ._model import ATTEMPTS_DEFAULT, Duration, milliseconds, seconds


@dataclass(frozen=True)
class Retry:
    """How often a step is tried, and the delays between its tries. The last delay repeats. Defaults are as for runs."""

    attempts_max: int = ATTEMPTS_DEFAULT
    delays: Sequence[Duration] = (1, 5, 10, 30, 60, 120, 300, 600, 1_200, 1_800, 3_600, 7_200, 14_400)

    def __post_init__(self) -> None:
        if not isinstance(self.attempts_max, int) or self.attempts_max < 1:
            raise InvalidRequest(f"attempts_max is {self.attempts_max!r}: give a whole number from 1")
        if not isinstance(self.delays, Sequence) or min(map(seconds, self.delays), default=-1) < 0:
            raise InvalidRequest(f"delays is {self.delays!r}: give a list of durations from 0, such as [1, 60]")


def checked_retry(retry: object) -> Retry | None:
    if retry is None or isinstance(retry, Retry):
        return retry
    raise InvalidRequest(f"the retry of a step is {retry!r}: write taskd.Retry(attempts_max=5, delays=[1, 60])")


def next_delay_ms(retry: Retry, tries: int, error: Exception) -> int | None:
    """Returns None if the step has failed for good. `tries` includes the one that has raised `error`."""
    cause = cause_of(error)
    if tries >= retry.attempts_max or is_final(cause):
        return None
    asked = cause.delay if isinstance(cause, RetryAfter) else None
    return max(0, milliseconds(retry.delays[:tries][-1] if asked is None else asked))
