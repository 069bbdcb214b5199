"""Gives the branches of an execution their outcomes in the order that the server states. Runs on the event loop.

Each *turn* waits until the branches have reacted to the one before, and then does the first of these that applies:

1. Hand out the outcome with the lowest `place`. If the journal has an unknown entry before it, fetch that first. If it
   is a timer, first open the new waits, because their signals may overtake it.
2. Hand out the cancel, unless a step or call that is not cancellable has yet to end.
3. Let the new steps, waits and calls begin.
4. If the function of a cancelled run has ended, and nothing that is not cancellable is left, let the execution end.
5. If no step executes, store the caught errors, and linger until the server says that the run must leave.

So a race has the same winner in each execution, and its cancelled loser doesn't begin again. In an execution that
undoes its run, 1, 2 and 4 may first wait for branches that are on their way to a step to undo.

A step's function may await another branch, which can't go on before that step has ended. Such an execution *stalls*.
The branch then gets its cancel at once, or else the run leaves without the step.
"""

import asyncio
import contextlib
import contextvars
import heapq
import itertools
import uuid
from collections.abc import Awaitable, Callable, Coroutine, Iterator
from dataclasses import dataclass
from typing import Any, cast

from ._branch_tasks import Task
from ._branches import Branches
from ._costs import Costs
from ._errors import Interrupted, NotFound, OutcomeUnknown, Unavailable
from ._lease import Lease
from ._model import Json
from ._suspension import Suspension, calling_thread
from ._trail import Follows
from ._undo import Undo
from ._undoing import Undoing

NAME_LENGTH_MAX = 256
VALUE_FIELDS = frozenset(("value", "valueTypes", "valueTypesAreOld", "valueBase64", "form"))
"""The fields that a stored step lacks if it "isLeftOut"."""
_WATCH_DELAY_SECONDS = 0.05
"""Saves a request beside short steps. The order of outcomes doesn't depend on it."""
_STALL_CHECK_SECONDS = 0.5
"""Nothing tells when a step's function begins to await a branch, so a possible stall is checked this often."""


@dataclass(eq=False)
class Ask:
    """One call of `step`, `sleep`, `wait_for` or `call`, or a status or a reply."""

    kind: str
    name: str
    is_cancellable: bool
    is_nested: bool
    uses: Costs
    undo: Undo | None = None
    is_undo: bool = False
    """It is the undo of another step."""
    marked_key: str | None = None
    """The idempotency key of the try that the server has marked."""
    catches_up: bool = False
    """It may begin in the run's past: it has `catch_up`, or is nested, a status or a reply."""
    follows: Follows = None
    """What the code was reacting to when it asked."""
    signal: str = ""
    """For a wait: its first signal."""
    is_note: bool = False
    """It is a status, a reply or a time."""
    is_throttled: bool = False
    entry: str = ""
    """Its name in the journal, once it has claimed one."""
    turn: asyncio.Future[None] | None = None
    task: Task | None = None
    hands_before: int = 0
    """The number of outcomes that the code had got when it asked."""
    before_entry: int | None = None
    """For a wait that begins: the field "beforeEntry" of its request."""

    @property
    def is_wait(self) -> bool:
        return self.kind in ("sleep", "waitFor")


class Turns:
    def __init__(
        self,
        lease: Lease,
        branches: Branches,
        suspension: Suspension,
        undoing: Undoing | None,
        commit: Callable[[], Awaitable[bool]],
    ) -> None:
        self._undoing = undoing
        self._lease, self._branches, self._suspension, self._commit = lease, branches, suspension, commit
        self._numbers = itertools.count()
        steps = lease.run.get("steps", ())
        self.stored: dict[str, Json] = {entry_of(each): {"place": next(self._numbers), **each} for each in steps}
        self.known: int = lease.run.get("entries", 0)
        """The number of the journal's entries that are known without a gap."""
        self._after_gap: set[int] = set()
        self._handed_entries = 0
        self._asks: dict[str, Ask] = {}
        self._outcomes: list[tuple[float, bool, int, int, Ask]] = []
        self._unanswered: set[Ask] = set()
        """Their outcomes were fetched before their own requests were answered."""
        self._cancels: list[Ask] = []
        self._beginners: list[Ask] = []
        self._overtaken = 0
        """This many beginners were already queued when the code got an outcome. They may have lost a race."""
        self._last: list[Ask] = []
        self._finishers: list[Ask] = []
        self._parked: set[Ask] = set()
        self._misfits: set[Ask] = set()
        """Those of `_parked` that wait for the code to fit its run."""
        self._stall_check: asyncio.TimerHandle | None = None
        self._is_awaited_in_step = False
        """As of the latest `_check_stall`."""
        self._is_held = self._has_ended = self._has_returned = False
        self.busy = self._pauses = 0
        self._idle: asyncio.Event | None = None
        self._turning: Task | None = None
        self._fetching: Task | None = None
        self._lingering: Task | None = None
        """The fetch that asks when to leave, unless the code has gone on since."""
        self._must_leave = self._is_leaving = False
        self._hands, self._highest_place = 0, -1.0
        self._opening: set[Ask] = set()
        """The waits with a `before_entry`, until their requests are answered."""
        self._requests: set[asyncio.Task[Any]] = set()
        branches.on_end = lease.on_stop_waits = self._plan

    @property
    def is_suspended(self) -> bool:
        return self._suspension.has_begun

    @property
    def is_stopping(self) -> bool:
        return self._lease.stopping.is_set()

    def enter(self, ask: Ask, entry: str) -> None:
        self._asks.pop(ask.entry, None)
        ask.entry, ask.hands_before, self._asks[entry] = entry, self._hands, ask
        self._progressed()

    def leave(self, ask: Ask) -> None:
        """A plain function needn't call this for its steps, which take no turns, unless its run is cancelled."""
        self._asks.pop(ask.entry, None)
        self._unanswered.discard(ask)
        self._opening.discard(ask)
        self._plan()

    def learn(self, entry: str, stored: Json) -> None:
        """Takes the state of a step from an answer, unless a later one is known."""
        if (index := stored.get("index")) is not None:
            if index <= self.stored.get(entry, {}).get("index", -1):
                return
            self.learn_index(index)
        stored = self.stored[entry] = {"place": next(self._numbers), **stored}
        if (ask := self._asks.get(entry)) and can_go_on(stored):
            if ask in self._parked:
                self._parked.remove(ask)
                self._queue(ask, stored)
            elif self._takes_turns(ask):
                self._unanswered.add(ask)
        elif ask is None:
            self.drop_value(entry)

    def drop_value(self, entry: str) -> None:
        """Frees a step's value, if the server can give it again."""
        if "isLoadable" in (stored := self.stored[entry]):
            self.stored[entry] = {key: stored[key] for key in stored.keys() - VALUE_FIELDS} | {"isLeftOut": True}

    def learn_index(self, index: int) -> None:
        self._after_gap.add(index)
        self._advance(self.known)

    async def outcome(self, ask: Ask) -> Json:
        """Returns the stored step when it has ended or its next try is due, and it is its turn."""
        self._unanswered.discard(ask)
        self._opening.discard(ask)
        if not can_go_on(stored := self.stored[ask.entry]):
            await self.park(ask)
        elif self._takes_turns(ask) and not self._has_returned:
            self._queue(ask, stored)
            await self._turn_of(ask)
        stored = self.stored[ask.entry]
        self._handed_entries = max(self._handed_entries, stored.get("index", -1) + 1)
        self._handed(stored["place"])
        self._progressed()
        return stored

    async def unstored_outcome(self, ask: Ask) -> int:
        """Waits for the turn of an error that is not stored. Returns the number of entries that come before it."""
        entries = max(self.known, self._handed_entries)
        if self._takes_turns(ask):
            self._queue(ask, {"place": entries - 0.5})
            await self._turn_of(ask)
        self._handed(entries - 0.5)
        return entries

    def _handed(self, place: float) -> None:
        self._hands, self._highest_place = self._hands + 1, max(self._highest_place, place)

    async def cancel(self, ask: Ask) -> None:
        if self._takes_turns(ask) or self._undoing:
            self._cancels.append(ask)
            await self._turn_of(ask)

    async def beginning(self, ask: Ask) -> None:
        if self._takes_turns(ask):
            self._opening.discard(ask)
            self._beginners.append(ask)
            await self._turn_of(ask)

    async def begin_last(self, *, has_returned: bool) -> None:
        """The processor's function has ended. Lets the steps and calls begin that it has started without awaiting them.

        After a failure, a branch that the function awaited has failed with it.
        """
        with self.paused():
            await self._branches.settled()
            last = [each for each in self._beginners[self._overtaken :] if each.task and each.kind in ("step", "call")]
            self._last = [each for each in last if has_returned or not self._branches.is_awaited(cast(Task, each.task))]
            _release(self._last.copy())
            await asyncio.sleep(0)
        self._has_returned = has_returned and not self._lease.run.get("isCancelled")

    async def finish(self) -> None:
        """Returns when no branch executes a step, or has come to one that is not cancellable."""
        self._finishers.append(ask := Ask("end", "", True, False, {}))
        await self._turn_of(ask)

    async def watch_undoing(self, undoing: Undoing, on_stall: Callable[[], object]) -> None:
        await undoing.watch(lambda: self.busy > 0 or not self._are_all_cancellable(), self._plan, on_stall)

    def forget_branches(self) -> None:
        """From now on, the run doesn't stay for work outside steps."""
        self._is_held = True

    async def park(self, ask: Ask, *, is_held: bool = False) -> None:
        """Waits until the ask's wait ends. `is_held`: it has none, and can go on only in another execution."""
        self._is_held |= is_held
        self._opening.discard(ask)
        self._suspension.waiting_threads.add(thread := calling_thread.get())
        if ask.is_nested:
            self._suspension.begin()
        self._lease.check()
        self._parked.add(ask)
        await self._turn_of(ask)
        if thread:
            self._suspension.waiting_threads.discard(thread)

    async def leave_run(self, ask: Ask) -> None:
        """The code can't get the ask's outcome. It gets no other either, and the run leaves once no step executes."""
        self._is_leaving, self._asks[ask.entry] = True, ask
        await self.park(ask, is_held=True)

    async def park_until(self, ask: Ask, request: asyncio.Future[Any], *, is_misfit: bool = False) -> None:
        """Like `park`, for an ask that waits for budgets or for other asks. Returns when the request is done."""

        def release(_: object) -> None:
            if ask in self._parked and not (self._suspension.has_begun or self._has_ended):
                self._parked.remove(ask)
                _release([ask])

        request.add_done_callback(release)
        if is_misfit:
            self._misfits.add(ask)
        await self.park(ask)

    def request[T](self, send: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
        """Like `start`, for a request that changes a step. The run is busy until it has ended."""
        self.add_busy(1)
        self._requests.add(task := self.start(send))
        task.add_done_callback(self._answered)
        return task

    def _answered(self, task: asyncio.Task[Any]) -> None:
        self._requests.remove(task)
        self.add_busy(-1)

    async def requests_ended(self) -> None:
        """Waits for those that have begun."""
        if self._requests:
            await asyncio.wait(self._requests.copy())

    def add_busy(self, change: int) -> None:
        """A busy run is not suspended or reported."""
        self.busy += change
        if self._idle and not self.busy:
            self._idle.set()
        self._plan()

    @contextlib.contextmanager
    def working(self) -> Iterator[None]:
        """Keeps the run from being suspended or reported."""
        self.add_busy(1)
        try:
            yield
        finally:
            self.add_busy(-1)

    @contextlib.contextmanager
    def paused(self) -> Iterator[None]:
        """Surrounds a request that another execution may not need, so that no other branch gets ahead meanwhile."""
        self._pauses += 1
        try:
            yield
        finally:
            self._pauses -= 1
            self._plan()

    async def idle(self) -> None:
        while self.busy:
            self._idle = asyncio.Event()
            await self._idle.wait()

    async def close(self) -> None:
        """The processor has ended. Waits for the steps that are executing."""
        self._has_ended = True
        await self.idle()
        self._stop_watching()
        for each in self._last:
            if each.kind == "step" and self.stored.get(each.entry, {}).get("state") != "succeeded":
                self._lease.warn(
                    f"the step {each.name!r} has not succeeded, and its run ends without it: await each step"
                )
        self._end_asks(None)

    def start[T](self, coroutine: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
        """Creates a task that is no branch. The loop's factory may be eager, and end it before the caller has it."""
        return contextvars.Context().run(asyncio.Task, coroutine, loop=self._lease.loop)

    def _takes_turns(self, ask: Ask) -> bool:
        """Threads have no order, a nested step is a part of the outer one, and a single branch has no rival."""
        return not (self._branches.root is None or ask.is_nested or (self._branches.is_alone and len(self._asks) < 2))

    def _queue(self, ask: Ask, stored: Json) -> None:
        place, index = stored["place"], stored.get("index", -1)
        order = index if place % 1 and index >= 0 else self.known + next(self._numbers)
        heapq.heappush(self._outcomes, (place, not stored.get("isSeen"), order, index, ask))

    async def _turn_of(self, ask: Ask) -> None:
        ask.turn, ask.task = self._lease.loop.create_future(), asyncio.current_task()
        self._plan()
        try:
            await ask.turn
        finally:
            ask.turn = None
            self._parked.discard(ask)
            self._misfits.discard(ask)

    def _progressed(self) -> None:
        self._lingering, self._must_leave = None, False
        self._suspension.progressed()
        self._plan()

    def _plan(self) -> None:
        self._branches.moved()
        asks = self._outcomes or self._cancels or self._beginners or self._finishers or self._parked
        if self._turning is None and asks:
            self._turning = self.start(self._take_turns())

    async def _take_turns(self) -> None:
        try:
            while await self._take_turn():
                await asyncio.sleep(0)
        except (Exception, Interrupted) as error:
            self._end_asks(error)
        finally:
            self._turning = None

    async def _take_turn(self) -> bool:
        """Returns False if nothing can be done until there is new input."""
        await self._branches.settled()
        if self._pauses or self._unanswered or self._opening:
            return False
        if (self._has_ended or self._branches.has_ended) and not self.busy:
            self._end_asks(None)
            return False
        is_stalled = self._lease.steps_executing > 0 and self._is_stalled()
        if is_stalled and not self._cancels:
            self._suspension.begin()
            self._end_asks(None)
            return False
        if self._is_leaving:
            if not (self.busy or self._lease.steps_executing):
                self._suspension.begin()
            if self._lease.stopping.is_set() and self._branches.root is None:
                self._end_asks(None)
            return False
        if self._outcomes and self._beginners and self._open_before_timer():
            return True
        self._overtaken = len(self._beginners)
        if self._outcomes:
            return self._hand_out()
        if self._cancels and (is_stalled or not (self._delays_cancel() or self._awaits_code())):
            return _release(self._cancels)
        self._overtaken = 0
        if self._beginners and not self._branches.has_ended:
            return self._begin(self._beginners, max(self.known, self._handed_entries))
        if self._finishers and not self.busy and self._are_all_cancellable() and self._has_code_ended():
            return _release(self._finishers)
        if not self._parked:
            if self._lease.stopping.is_set() and self._branches.root is None:
                self._end_asks(None)
            return False
        is_stopping = self._lease.stopping.is_set()
        if self.busy or (self._lease.steps_executing and not (self._is_held or is_stopping)):
            self._watch(_WATCH_DELAY_SECONDS)
            return False
        if not is_stopping:
            if await self._commit():
                return True
            self._linger()
        if self._lease.stopping.is_set() and self._branches.root is None:
            self._end_asks(None)
        return False

    def _open_before_timer(self) -> bool:
        """If the next outcome is a timer, lets the new waits and sleeps begin. Returns False if no wait does."""
        place, _, _, index, timer = self._outcomes[0]
        stored = self.stored.get(timer.entry, {})
        is_due = stored.get("state") == ("succeeded" if timer.kind == "sleep" else "timed-out")
        if not (is_due and timer.is_wait) or self._lease.run.get("isCancelled") or self._branches.has_ended:
            return False
        # A later execution would hand out the wait's signal before the outcomes that have come since its request.
        asked_after = 0 if self._highest_place < place else self._hands
        asks = [each for each in self._beginners if each.is_wait and each.hands_before >= asked_after]
        if not any(each.kind == "waitFor" and each.turn for each in asks):
            return False
        self._overtaken = sum(each not in asks for each in self._beginners[: self._overtaken])
        self._beginners = [each for each in self._beginners if each not in asks]
        return self._begin(asks, index)

    def _begin(self, asks: list[Ask], before_entry: int) -> bool:
        for each in asks:
            if each.kind == "waitFor" and each.turn and not each.turn.done():
                each.before_entry = before_entry
                self._opening.add(each)
        return _release(asks)

    def _are_all_cancellable(self) -> bool:
        """The loser of a race doesn't count."""
        return all(each.is_cancellable or self._branches.has_lost(each.task) for each in self._asks.values())

    def _delays_cancel(self) -> bool:
        """A sleep or a wait doesn't, because it may have lost a race, and never end."""
        return not all(each.is_cancellable or each.is_wait for each in self._asks.values())

    def _is_stalled(self) -> bool:
        """True if a branch can't go on while steps execute, and all other branches, also those in steps, await one."""
        is_blocked = self._cancels or self._misfits or (self._parked and (self._is_held or self.is_stopping))
        if not is_blocked or self._branches.root is None:
            return False
        if not self._is_leaving and (self._outcomes or self._beginners):
            return False
        waiting = {each.task for each in (*self._asks.values(), *self._cancels, *self._finishers) if each.turn}
        if self._is_awaited_in_step or "at work" not in self._branches.states(waiting).values():
            return True
        self._stall_check = self._stall_check or self._lease.loop.call_later(_STALL_CHECK_SECONDS, self._check_stall)
        return False

    def _check_stall(self) -> None:
        blocked = (each.task for each in (*self._cancels, *self._parked) if each.task and each.turn)
        self._stall_check, self._is_awaited_in_step = None, any(map(self._branches.is_awaited_in_step, blocked))
        self._plan()

    def _has_code_ended(self) -> bool:
        return self._undoing is None or (self._undoing.has_code_ended and not self._awaits_code())

    def _awaits_code(self) -> bool:
        """True if a branch may be on its way to a step that must be undone. Threads can't be seen."""
        if self._undoing is None or self._undoing.has_begun or not self._undoing.awaits_code:
            return False
        waiting = {each.task for each in (*self._asks.values(), *self._cancels, *self._finishers) if each.turn}
        return self._branches.root is None or "at work" in self._branches.states(waiting).values()

    def _hand_out(self) -> bool:
        place, is_new, _, index, ask = self._outcomes[0]
        may_end = self._undoing and self._undoing.may_end_branches(self.stored.get(ask.entry, {}), self.stored)
        if may_end and ask.is_cancellable and self._awaits_code():
            return False
        if ask.turn and index >= self.known and len(self._asks) > 1 and not self._lease.is_abandoned:
            self._watch(_WATCH_DELAY_SECONDS if self.busy else 0)
            return False
        asks = [heapq.heappop(self._outcomes)[-1]]
        # Outcomes share a whole place if the code has once got them together.
        while self._outcomes and self._outcomes[0][:2] == (place, is_new) and not place % 1:
            asks.append(heapq.heappop(self._outcomes)[-1])
        return _release(asks)

    def _linger(self) -> None:
        if self._lingering and not self._is_held:
            return
        self._stop_watching()
        waiting = {each.task for each in (*self._parked, *self._cancels, *self._finishers)}
        if self._is_held or self._must_leave:
            return self._suspension.begin(None if self._is_held else waiting)
        is_at_work = self._suspension.may_be_at_work(waiting)
        self._lingering = self._fetching = self.start(self._fetch(0, {"lingers": True, "mayBeAtWork": is_at_work}))

    def _watch(self, delay: float) -> None:
        if self._fetching is None:
            self._fetching = self.start(self._fetch(delay, {}))

    def _stop_watching(self) -> None:
        if self._fetching is not None:
            self._fetching.cancel()
        self._fetching = self._lingering = None

    async def _fetch(self, delay: float, fields: Json) -> None:
        try:
            if delay:
                await asyncio.sleep(delay)
            if self._outcomes or self._parked:
                answer = await self._lease.post("changes", {"knownEntries": self.known, **fields})
                self._must_leave = self._lingering is not None and "mustLeave" in answer
                for each in answer["steps"]:
                    self.learn(entry_of(each), each)
                self._advance(answer["entries"])
        except (NotFound, OutcomeUnknown, Unavailable) as error:
            self._lease.give_up(error)
            self._end_asks(None)
        except Exception as error:
            self._end_asks(error)
        self._fetching = self._lingering = None
        self._plan()

    def _advance(self, entries: int) -> None:
        self.known = max(self.known, entries)
        while self.known in self._after_gap:
            self._after_gap.remove(self.known)
            self.known += 1

    def _end_asks(self, error: BaseException | None) -> None:
        for ask in (*self._asks.values(), *self._cancels, *self._finishers):
            if ask.turn and not ask.turn.done():
                ask.turn.set_exception(error or Interrupted(self._lease.why))


def _release(asks: list[Ask]) -> bool:
    for each in asks:
        if each.turn and not each.turn.done():
            each.turn.set_result(None)
    asks.clear()
    return True


def is_run_cancel(stored: Json) -> bool:
    """False for what the code itself has cancelled."""
    return stored.get("state") == "cancelled" and not stored.get("isOwnCancel")


def can_go_on(stored: Json) -> bool:
    return bool(stored["state"] != "waiting" or stored.get("isDue"))


def entry_of(stored: Json) -> str:
    is_for_one_signal = "signal" in stored and "signals" not in stored
    return entry_name(stored["signal"], stored["number"]) if is_for_one_signal else str(stored["name"])


def list_entry(number: int) -> str:
    return f"taskd.signals #{number}"


def entry_name(name: str, number: int) -> str:
    entry = name if number == 1 else f"{name} #{number}"
    return entry if number == 1 or len(entry) <= NAME_LENGTH_MAX else str(uuid.uuid5(uuid.NAMESPACE_OID, entry))
