"""Warns a processor that has submitted a duplicate of its own run. Such a submission creates no successor."""

import weakref

from ._journal import Journal, calling_journal

_WARNING = (
    "this run has submitted a duplicate of itself, so no new run was created: it holds its key until it ends. "
    "To go on with other arguments, return ctx.restart(arguments)"
)

_warned: weakref.WeakSet[Journal] = weakref.WeakSet()


def warn_of_own_duplicate(app: str, run_id: str) -> None:
    """`run_id` is the id that the current code has got for a submission."""
    journal = calling_journal()
    if journal and journal.run_id == run_id and journal._lease.run["app"] == app and journal not in _warned:
        _warned.add(journal)
        journal._lease.warn(_WARNING)
