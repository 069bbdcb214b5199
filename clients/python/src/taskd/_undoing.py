"""Collects the undos in an execution that must undo its run's steps. Runs on the event loop.

The server says which steps are left to undo, but only the code has their functions. So the code is executed with the
stored outcomes. A cancel or a failure could end branches that have not come to their steps yet, so both wait for these.
"""

import asyncio
from collections.abc import Callable, Mapping

from ._lease import Lease
from ._model import Json
from ._undo import Undo

_PATIENCE_SECONDS = 10
_TICK_SECONDS = 0.05


class Undoing:
    def __init__(self, lease: Lease) -> None:
        self._lease = lease
        self._names: dict[str, str] = {each["step"]: each["name"] for each in lease.run["undos"]}
        """The name of each step's undo. The step that has succeeded last comes first."""
        self.unreached = dict.fromkeys(self._names)
        self._found: dict[str, Undo] = {}
        self._patience = _PATIENCE_SECONDS + lease.run.get("busyMs", 0) / 1_000
        self._has_given_up = False
        self.has_code_ended = self.has_begun = False
        self.progressed()

    def progressed(self) -> None:
        self._progressed_at = self._lease.loop.time()

    def reached(self, entry: str, undo: Undo | None) -> None:
        if entry in self.unreached:
            del self.unreached[entry]
            self._has_given_up = False
            if undo is not None:
                self._found[entry] = undo

    @property
    def awaits_code(self) -> bool:
        """True if a step has not been reached, and the code may still come to it."""
        if self.unreached and not self._has_given_up and self._idle_seconds > self._patience:
            self._has_given_up = True
            self.progressed()  # The code now gets what was held back.
        return bool(self.unreached) and not self._has_given_up

    def may_end_branches(self, outcome: Json, stored: Mapping[str, Json]) -> bool:
        """True for a failure, and for an outcome that could now win a race which a step to undo had ended before."""
        if not self.unreached:
            return False
        oldest = stored[next(reversed(self.unreached))]
        return outcome.get("state") != "succeeded" or bool(oldest["place"] < outcome["place"])

    async def watch(
        self, is_busy: Callable[[], bool], tick: Callable[[], object], on_stall: Callable[[], object]
    ) -> None:
        """Calls `on_stall` if the code neither ends nor goes on. Returns when the undos begin, or the run stops."""
        while not (self.has_begun or self._lease.stopping.is_set()):
            await asyncio.sleep(_TICK_SECONDS)
            if is_busy():
                self.progressed()
            elif not self.has_code_ended and self._idle_seconds > self._patience + 1:
                self.has_code_ended = self._has_given_up = True
                self._lease.is_repeating = False
                self._lease.warn(
                    f"the processor has not ended for {self._patience:g} s, so its undos begin without that"
                )
                on_stall()
            tick()

    def begin(self) -> list[tuple[str, str, Undo]]:
        """Returns each step to undo, the name of its undo, and that undo. Only the first call gets any."""
        has_begun, self.has_begun = self.has_begun, True
        found = {} if has_begun else self._found
        return [(step, name, found[step]) for step, name in self._names.items() if step in found]

    @property
    def _idle_seconds(self) -> float:
        return self._lease.loop.time() - self._progressed_at
