# Don't edit this file: "clients/python/write_sync.py" generates it from async_run.py.
"""`TestRun`."""

from collections.abc import Mapping
from concurrent.futures import Future
from copy import copy
from typing import Any, Self, cast

from ..._answers import RunState
from ..._errors import InvalidRequest
from ..._model import Duration, Json, milliseconds
from .._kit_worker import executing
from .._outcome import reply_to
from .._plan import Signal
from .waiters import Waiter


class TestRun(Waiter):
    """The run of a test, or one of its children, as `drive` gets it. The methods raise where those of a client do."""

    __test__ = False
    _number = 0
    """The server's number for this object. Only the test's own run has 0."""

    @property
    def id(self) -> str:
        """After a replay, the id of the new run."""
        return str(self._request("get").result()["id"])

    @property
    def state(self) -> RunState:
        return cast(RunState, self._request("get").result()["state"])

    def child(self, call: str) -> Self:
        """Returns the child of the call with this name. Raises `NotFound` if the run has not made that call."""
        child = copy(self)
        child._number = self._request("child", name=call).result()
        return child

    def advance(self, duration: Duration) -> None:
        """Moves the test's clock. At each moment at which something is due, it waits until no processor executes.

        So `advance(0)` returns when the run and its children wait or have ended. With `run_processor`, plain functions
        share the thread of `drive`, so they execute only during `advance` and `ask`.
        """
        self._advance(duration)

    def signal(
        self,
        name: str,
        value: Any = None,
        *,
        about: str | None = None,
        idempotency_key: str | None = None,
        submit: Mapping[str, Any] | None = None,
    ) -> None:
        """Like `Client.signal`. `submit` is `{"arguments": …}`, and is not for children.

        With it, a run that has ended, or that ends without reading the signal, is followed by one with these arguments.
        The test still gets the outcome of the first run.
        """
        if submit is not None and submit.keys() - {"arguments"}:
            raise TypeError(f'submit is {submit!r}: give only {{"arguments": …}}')
        start = None if submit is None else self._arguments(submit.get("arguments"))
        self._signal(Signal(name, value, about=about), idempotencyKey=idempotency_key, submit=start)

    def ask(self, name: str, value: Any = None, *, about: str | None = None, returns: Any = None) -> Any:
        """Like `Client.ask`, but no time passes. Raises `Conflict` if the run waits or ends without a reply."""
        if self._number:
            raise InvalidRequest("ask is not for children: use signal")
        index = self._signal(Signal(name, value, about=about))
        return reply_to(name, index, self._advance(0), self.id, returns)

    def cancel(self, *, force: bool | None = None) -> None:
        """Like `Client.cancel`."""
        self._answer(self._request("cancel", force=force))

    def replay(self, *, arguments: Any = None, from_step: str | None = None) -> None:
        """Like `Client.replay`. This object and the lists `output` and `log` then stand for the new run."""
        fields = {} if arguments is None else self._arguments(arguments)
        self._answer(self._request("replay", fromStep=from_step, **fields))

    def purge(self) -> None:
        """Removes the run from the dead letters."""
        self._answer(self._request("purge"))

    def kill_worker(self) -> None:
        """Acts as if the worker's process were killed and started again. A step or another thread may call this.

        The attempts that are executing store nothing more, and their runs are executed again if they have an attempt
        to spare. Their code can't be killed, so it is interrupted.
        """
        self._answer(self._request("kill-worker"))

    def _advance(self, duration: Duration) -> Json:
        if executing.get() is self._worker:
            raise InvalidRequest("advance and ask wait for the processor, so it can't call them: call them in drive")
        lists: Json = self._work_until(self._request("advance", ms=milliseconds(duration)))
        self._worker.lists.fill(lists)
        return lists

    def _signal(self, signal: Signal, **options: Any) -> int:
        plan = self._worker.plan
        fields = plan.signal_fields(signal, is_for_child=self._number != 0)
        index: int = self._answer(self._request("signal", **fields, **options))
        plan.signals[index] = signal
        return index

    def _arguments(self, arguments: Any) -> Json:
        return self._worker.plan.argument_fields(arguments, is_for_child=self._number != 0)

    def _request(self, operation: str, **fields: Any) -> Future[Any]:
        given = {name: each for name, each in fields.items() if each is not None or name == "value"}
        return self._worker.request(operation, {"handle": self._number, **given})
