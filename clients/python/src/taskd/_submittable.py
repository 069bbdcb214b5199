"""What a client needs of a processor or a task. Those lie above the client, because they submit through it."""

import functools
from abc import ABC, abstractmethod
from collections.abc import Mapping
from typing import Any

from ._errors import InvalidRequest
from ._packing import pack
from ._payloads import Payload
from ._sending import carried
from ._signal_types import SignalTypes


class Submittable[R](ABC):
    """`R` is what its function returns."""

    name: str
    _has_schedule: bool | None = None
    """None unless this is a task."""
    _signals: SignalTypes | None = None
    """None unless this is a task with the option `signals`."""

    @property
    @abstractmethod
    def _app(self) -> str: ...

    @abstractmethod
    def _run_options(self, arguments: Any, options: Mapping[str, Any]) -> Any:
        """Returns all options of one run, and its `arguments` as they are sent. Raises if those don't fit."""

    @abstractmethod
    def _job_options(self, options: Mapping[str, Any]) -> dict[str, Any]:
        """Like `_run_options`, for a job."""

    @abstractmethod
    def _result(self, payload: Payload) -> Any:
        """Converts a run's result to the function's return type."""

    def _has_python_workers(self, *, is_job: bool = False) -> bool:
        """True if the workers are known to convert values to the types that this process has."""
        return True

    def _carried_signal(self, name: str, value: Any) -> Payload:
        """Raises `InvalidRequest` if the value doesn't fit the option `signals`, or wouldn't arrive."""
        field = f"the value of signal {name!r}"
        if self._signals is None:
            return pack(value, field)
        convert = functools.partial(self._signals.convert, name)
        return carried(value, field, convert, omits_unset=self._has_python_workers())[0]

    def _check_app(self, app: str, owner: str) -> None:
        if self._app != app:
            kind = "processor" if self._has_schedule is None else "task"
            cause = f"{kind} {self.name!r} belongs to the app {self._app!r}, but {owner} is for {app!r}"
            raise InvalidRequest(f"{cause}: give it only those of that app")
