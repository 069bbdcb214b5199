"""Pays the budgets of a step for each of its tries, and corrects what was paid. Runs on the event loop."""

import asyncio
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from typing import Any

from ._costs import Costs
from ._errors import Interrupted, InvalidRequest, NotFound, OutcomeUnknown, TaskdError, Unavailable
from ._lease import Lease
from ._marks import Marks
from ._model import Json
from ._suspension import Suspension
from ._turns import Ask, Turns

_REPEAT_DELAY_SECONDS = 0.05
"""Saves a request if the run is suspended at once."""

Request = asyncio.Task[Json | TaskdError]


@dataclass(eq=False)
class Payment:
    """What one try pays."""

    entry: str
    uses: Costs
    has_ended: bool = False


async def correct_batch(lease: Lease, used: Costs, batch_uses: Collection[str]) -> None:
    """Each total goes to the call of the lease's batch if that has paid its budget, or else to the lease's run."""
    assert lease.batch
    of_call = {name: total for name, total in used.items() if name in batch_uses}
    of_run = {name: total for name, total in used.items() if name not in batch_uses}
    # After a move to another server, only the first run identifies the call's payment.
    for payer, totals in ((lease.batch.members[0], of_call), (lease, of_run)):
        try:
            if totals:
                await payer.post("payments", {"used": totals})
        except NotFound:  # The call goes on as long as one of its runs does.
            lease.check()


class Payments:
    def __init__(self, lease: Lease, turns: Turns, suspension: Suspension, marks: Marks) -> None:
        self._lease, self._turns, self._suspension, self._marks = lease, turns, suspension, marks
        self._endings: dict[str, asyncio.Task[None]] = {}
        """The ends that the server has not confirmed yet, by entry."""

    async def pay(self, ask: Ask, enclosing: Sequence[Payment]) -> Payment | None:
        """Returns None if the step may not begin. After a short wait, the run may be suspended."""
        payment = Payment(ask.entry, ask.uses)
        body = self._marks.start_fields(ask) | {"uses": ask.uses}
        if ask.is_nested:
            body["enclosing"] = sorted({name for each in enclosing for name in each.uses})
        if ending := self._endings.get(ask.entry):
            await asyncio.shield(ending)
        request = self._request("starts", body)
        try:
            with self._turns.working():
                answer = await self._answer(request)
            while answer.get("isWaiting"):
                request = self._request("starts", body, _REPEAT_DELAY_SECONDS)
                if not ask.is_nested:  # The outer step is executing, so the run keeps its slot.
                    await self._turns.park_until(ask, request)
                elif self._lease.is_abandoned or not self._lease.may_finish_step:
                    self._lease.check()
                answer = await self._answer(request)
        except asyncio.CancelledError:
            if self._suspension.has_begun or (self._lease.stopping.is_set() and not ask.undo):
                request.cancel()  # The server must still know the step when the run is suspended.
            else:
                self._start_ending(payment, {}, request, ask)
            raise
        self._marks.started(ask, answer)
        return payment if answer["mayBegin"] else None

    def end(self, payment: Payment) -> None:
        """Ends a try whose outcome is not stored now. Storing it would end the payment too."""
        self._start_ending(payment, {}, None)

    def give_back(self, payment: Payment, ask: Ask) -> None:
        """Ends a try whose function is never called."""
        self._start_ending(payment, _unused(payment), None, ask)

    async def correct(self, used: Costs, payments: Sequence[Payment]) -> None:
        """Each total goes to the first of the payments that has its budget, or else to that of the run."""
        left = dict(used)
        for payment in payments:
            if own := {name: left.pop(name) for name in payment.uses if name in left}:
                if payment.has_ended:
                    cause = f"the step {payment.entry!r} has ended, so its cost for the budget {min(own)!r} is final"
                    raise InvalidRequest(f"{cause}: call used before the step's function returns")
                await self._answer(self._request("payments", {"name": payment.entry, "used": own}))
        if left:
            await self._answer(self._request("payments", {"used": left}))

    def _start_ending(self, payment: Payment, fields: Json, start: Request | None, unbegun: Ask | None = None) -> None:
        async def send() -> None:
            # The end must not overtake the start.
            started = await start if start else None
            unused = _unused(payment) if isinstance(started, dict) and started["mayBegin"] else {}
            answer = await self._request("payments", {"name": payment.entry, "ends": True} | fields | unused)
            if isinstance(answer, OutcomeUnknown | Unavailable):  # The end of the lease ends the payment too.
                self._lease.give_up(answer)
            elif unbegun and unbegun.undo:
                self._marks.started(unbegun, started if isinstance(started, dict) else {})
                await self._marks.end_try(unbegun)

        payment.has_ended = True
        ending = self._endings[payment.entry] = self._turns.request(send())
        ending.add_done_callback(lambda _: self._endings.pop(payment.entry, None))

    def _request(self, operation: str, body: Json, delay: float = 0) -> Request:
        """The task returns its error, because its caller may be cancelled."""

        async def post() -> Any:
            await asyncio.sleep(delay)
            try:
                return await self._lease.post(operation, body)
            except TaskdError as error:
                return error

        return self._turns.start(post())

    async def _answer(self, request: Request) -> Json:
        answer = await asyncio.shield(request)
        if not isinstance(answer, TaskdError):
            return answer
        if isinstance(answer, NotFound | OutcomeUnknown | Unavailable):
            if not self._lease.stopping.is_set():
                self._lease.give_up(answer)
            raise Interrupted(str(answer))
        raise answer


def _unused(payment: Payment) -> Json:
    return {"used": dict.fromkeys(payment.uses, 0)}
