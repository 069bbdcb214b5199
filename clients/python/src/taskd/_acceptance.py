"""Converts the stored values that each execution of a run converts again: its arguments and its signals.

The server keeps which of them the validators have *accepted* and left unchanged. If a later execution's validators
refuse such a value, the flow goes on with it. See `Accepted` in proto/scheduler-records.proto.
"""

import asyncio
import functools
from collections.abc import Callable, Coroutine
from typing import Any

from ._defaults import Defaults
from ._errors import Interrupted, InvalidRequest, NotFound, OutcomeUnknown, Unavailable
from ._lease import STORING, Lease, logger
from ._model import Json
from ._payloads import Payload
from ._threads import await_on
from ._unvalidated import changed_place, unvalidated

_CARRYING = STORING | {"starts", "suspensions", "reports"}
_CANNOT_GO_ON = (
    "This flow has begun, but can't go on with its stored arguments, because no earlier execution has converted them "
    "without a change. Remove the rule that now fails, or replay the run with "
    "other arguments. Check a rule that depends on the time in a step, or before you submit"
)


class Acceptance:
    _arguments: tuple[Any, Callable[[], Any]] | None = None
    """The converted arguments, and their conversion. They are compared at the first step, so other runs pay nothing."""
    _has_arguments = False
    _defaults = ""
    """The generated fields of the arguments, if they are not stored yet."""

    def __init__(self, lease: Lease) -> None:
        self._lease = lease
        self._waits: list[str] = []

    def item[T](self, given: Payload, convert: Callable[[Payload], T], counterpart: Callable[[Payload, T], Any]) -> T:
        """Like `arguments`, for a run in a batch."""
        defaults = Defaults(given, self._lease.run.get("defaults", ""), convert, counterpart)
        return self._noting(defaults, defaults.converted())

    def _noting[T](self, defaults: Defaults[T], converted: T) -> T:
        self._defaults = defaults.text if defaults.add_those_of(converted) else ""
        return converted

    def arguments[T](
        self, given: Payload, convert: Callable[[Payload], T], counterpart: Callable[[Payload, T], Any]
    ) -> T:
        """A later call replaces an earlier one, as when Django converts what its processor has got as plain JSON."""
        run, self._arguments, self._has_arguments = self._lease.run, None, False
        defaults = Defaults(given, run.get("defaults", ""), convert, counterpart)
        if run.get("hasAcceptedArguments"):
            return self._noting(defaults, self._again(defaults.converted))
        try:
            converted = self._noting(defaults, defaults.converted())
        except InvalidRequest as refusal:
            if run.get("steps"):
                refusal.args = (f"{refusal}. {_CANNOT_GO_ON}",)
            raise
        self._arguments = converted, defaults.converted
        if run["attempt"] > 1:  # A generated value that isn't kept has changed by now, also in a run without steps.
            self._compare_arguments()
        return converted

    def signal[T](self, wait: Json, convert: Callable[[], T]) -> T:
        if wait.get("isAccepted"):
            return self._again(convert)
        converted = convert()
        if self._is_unchanged(converted, convert, f"signal {wait.get('signal', wait['name'])!r}"):
            self._waits.append(wait["name"])
        return converted

    def fields(self, operation: str) -> Json:
        """Returns what this request's body must add. A "starts" may store nothing, so its fields are sent again."""
        if operation not in _CARRYING:
            return {}
        self._compare_arguments()
        waits = self._waits[:]
        accepted: Json = ({"arguments": True} if self._has_arguments else {}) | ({"waits": waits} if waits else {})
        if operation != "starts":
            self._has_arguments = False
            del self._waits[: len(waits)]
        return {"accepted": accepted} if accepted else {}

    @property
    def has_new_defaults(self) -> bool:
        return bool(self._defaults)

    async def store_defaults(self) -> None:
        lease, defaults, self._defaults = self._lease, self._defaults, ""
        try:
            await lease.post("defaults", {"defaults": defaults})
        except (NotFound, OutcomeUnknown, Unavailable) as error:
            if not lease.stopping.is_set():
                lease.give_up(error)
            raise Interrupted(str(error)) from None
        lease.run["defaults"] = defaults
        if lease.stopping.is_set():
            raise Interrupted(lease.why)

    def call_when_stored(self, call: Callable[[], Any]) -> Any:
        """Calls the task's function once the new defaults of its arguments are stored."""
        return call_after(self._lease, self.store_defaults, call) if self._defaults else call()

    def _compare_arguments(self) -> None:
        if (arguments := self._arguments) is not None:
            self._arguments, self._has_arguments = None, self._is_unchanged(*arguments, "the arguments")

    def _is_unchanged(self, converted: Any, convert: Callable[[], Any], what: str) -> bool:
        try:
            plain = unvalidated(convert)
            if changed_place(converted, plain) is None:
                return True
            if (path := changed_place(plain, unvalidated(convert))) is not None:
                _warn_once(self._lease.run["processor"], what, path.lstrip("[].") or "a value")
        except Exception:  # Only a validator can make the type from this JSON, or the values can't be compared.
            return False
        return False

    def _again[T](self, convert: Callable[[], T]) -> T:
        try:
            return convert()
        except InvalidRequest as refusal:
            try:
                converted = unvalidated(convert)
            except InvalidRequest:
                raise refusal from None
            text = "run %s: %s. The flow goes on with that value, because it was valid in an earlier execution"
            logger.info(text, self._lease.run["id"], refusal)
            return converted


def call_after(lease: Lease, store: Callable[[], Coroutine[Any, Any, None]], call: Callable[[], Any]) -> Any:
    """On the lease's loop, `call` must return an awaitable, and so does this function."""

    async def on_loop() -> Any:
        await store()
        return await call()

    if _running_loop() is lease.loop:
        return on_loop()
    await_on(lease.loop, store())
    return call()


def _running_loop() -> asyncio.AbstractEventLoop | None:
    try:
        return asyncio.get_running_loop()
    except RuntimeError:
        return None


@functools.lru_cache(maxsize=1_000)
def _warn_once(processor: str, what: str, path: str) -> None:
    cause = "%s: the default of %s in %s is generated anew in each execution, so it changes within a run"
    remedy = "pass the value yourself, generate it in a step, or use the task's submit or signal, which store it"
    logger.warning(f"{cause}: {remedy}", processor, path, what)
