"""Finds the suspended runs whose code may still go on in this process, so that a worker can wake them before it ends.

A task or a thread needs its run's context to come to a step. So a run is at risk as long as its context is referenced.
"""

import gc
import weakref
from collections.abc import Callable

from ._context.base import BaseContext
from ._lease import Lease

_suspended: weakref.WeakValueDictionary[str, BaseContext] = weakref.WeakValueDictionary()


def note_suspended(context: BaseContext) -> None:
    _suspended[context.raw["idempotencyBase"]] = context


def wake_unfinished(is_own: Callable[[Lease], bool]) -> None:
    """Another worker then repeats what the branches of these runs were doing."""
    if _suspended:
        gc.collect()  # A stored traceback keeps its context in a cycle.
    for reference in _suspended.valuerefs():
        if (context := reference()) and is_own(context._lease):
            context._journal.suspension.wake_for_another_worker()
