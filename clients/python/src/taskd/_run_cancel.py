"""Decides which requests get the cancel of their run, and which of these the run must name."""

import asyncio
import itertools

from ._branches import Branches
from ._errors import Cancelled, Interrupted
from ._lease import Lease
from ._model import Json
from ._trail import Trail
from ._turns import Ask, is_run_cancel

_REFUSALS_MAX = 25_000
"""As many as a run can have steps."""


class RunCancel:
    _refusals = 0
    dropped: str | None = None
    """The first request that has got the cancel although it may have undone work, such as a refund in an `except`."""

    def __init__(self, lease: Lease, branches: Branches, trail: Trail) -> None:
        self._lease, self._branches, self._trail = lease, branches, trail
        self._old_failures: list[BaseException] = []
        self._made_good = 0
        """How many of these the code has got before some work that outlasts the cancel."""
        earlier = itertools.takewhile(lambda each: not is_run_cancel(each), lease.run.get("steps", ()))
        self._before = {each["name"] for each in earlier} if self.is_owed else set()

    @property
    def is_owed(self) -> bool:
        """True if the run is cancelled, and the code has not got the cancel yet."""
        return bool(self._lease.run.get("isCancelled")) and self._trail.reacts_to != "the cancel"

    def comes_at(self, ask: Ask, stored: Json) -> bool:
        """Each execution first gets the cancel at the same place: the requests that had not ended before it."""
        return self.is_owed and ask.is_cancellable and stored.get("name") not in self._before

    def has_outlasted(self, stored: Json) -> bool:
        """True if this has gone on after the cancel. No cancellable request can have stored it."""
        return bool(self._lease.run.get("isCancelled")) and not (
            stored["name"] in self._before or is_run_cancel(stored)
        )

    def refuses(self, ask: Ask) -> bool:
        """For a request that is not stored."""
        run = self._lease.run
        if not (ask.is_cancellable and run.get("isCancelled")):
            return False
        return bool(ask.is_wait or ask.undo or self._lease.is_undoing or not run.get("beginsStepsAfterCancel"))

    def failed(self, ask: Ask, error: Exception) -> None:
        """The code gets a stored failure. If that is older than the cancel, it may raise it again after its undoing."""
        if ask.is_cancellable and ask.follows is None:
            self._old_failures.append(error)

    def outlasted(self) -> None:
        """The code gets the result of a step or call that is not cancellable."""
        self._made_good = len(self._old_failures)

    def is_old_failure(self, error: BaseException | None) -> bool:
        return any(each is error for each in self._old_failures[: self._made_good])

    async def pace(self) -> None:
        """Await this before a refusal, so that a loop which catches each one ends, and doesn't block the event loop."""
        self._refusals += 1
        if self._refusals > _REFUSALS_MAX and not self._lease.is_undoing:
            raise Interrupted(f"the processor has caught {_REFUSALS_MAX} cancels: let its loop end at Cancelled")
        await asyncio.sleep(0)

    def give(self, ask: Ask | None = None) -> Cancelled:
        """Returns the error for the current branch."""
        if ask and not (self.dropped or ask.undo) and _may_undo_work(ask):
            cause = "the run is undoing its steps" if self._lease.is_undoing else "the run is cancelled"
            remedy = "if it helps to undo work, give it cancellable=False"
            self.dropped = ask.signal or ask.name
            self._lease.warn(f'{ask.kind} "{self.dropped}" was refused, because {cause}: {remedy}')
        self._trail.reacts_to = "the cancel"
        self._branches.got_cancel()
        return Cancelled("the run was cancelled")


def _may_undo_work(ask: Ask) -> bool:
    return ask.follows == "the cancel" or (ask.follows == "a failure" and not ask.is_wait)
