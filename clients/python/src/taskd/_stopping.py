"""Finds out whether code has *noticed* a stop. If such code returns, it may have left work undone."""

import asyncio
import threading
from collections.abc import Callable
from typing import Any

from ._lease import Lease


class Stopping(threading.Event):
    """The code's view of `Lease.stopping`. Calls `noticed` on the thread that finds it set."""

    def __init__(self, lease: Lease, noticed: Callable[[], object]) -> None:
        super().__init__()
        self._lease, self._noticed = lease, noticed

    def is_set(self) -> bool:
        return self.wait(0)

    def wait(self, timeout: float | None = None) -> bool:
        if is_set := self._lease.await_stop(timeout):
            self._noticed()
        return is_set


def on_cancel(task: asyncio.Task[Any], noticed: Callable[[], object]) -> None:
    """Calls `noticed` at the moment of each cancel, by wrapping the method of this one task."""
    earlier = task.cancel

    def cancel(*args: Any, **options: Any) -> bool:
        noticed()
        return earlier(*args, **options)

    task.cancel = cancel  # type: ignore[method-assign]
