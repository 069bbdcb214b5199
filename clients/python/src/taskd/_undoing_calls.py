"""Calls the processor of a run that must be undone, and then its undos. What the processor itself gives is ignored."""

import asyncio
import contextlib
import contextvars
import threading
from collections.abc import Awaitable, Callable
from functools import partial

from ._context import AsyncContext, Context
from ._errors import Interrupted, TaskdError
from ._lease import Ending
from ._threads import start_daemon

EndingOf = Callable[[tuple[None, BaseException | None]], Ending]


async def undo_async(context: AsyncContext, processor: Callable[[], Awaitable[object]]) -> None:
    """The processor gets a task of its own, so that the undos can begin even if it never ends."""
    journal = context._journal

    async def execute() -> None:
        error = None
        try:
            await processor()
        except Exception as raised:
            error = raised
        except BaseException:  # A SystemExit would end the event loop.
            pass
        journal.code_ended(error)

    journal.watch_undoing(lambda: None)
    code = asyncio.create_task(execute())
    try:
        undos = await journal.undos()
    except asyncio.CancelledError:
        code.cancel()
        await asyncio.wait([code])
        raise
    code.cancel()
    await context._undo_all(undos)


def undo_plain(context: Context, processor: Callable[[], object], ending_of: EndingOf) -> None:
    lease, journal = context._lease, context._journal
    turn = threading.Lock()
    """The thread that takes it calls the undos."""

    def undo_elsewhere() -> None:
        """The processor's thread is stuck, so it can't report the execution either."""
        if not turn.acquire(blocking=False):
            return
        error = None
        try:
            context._undo_all()
        except (Exception, Interrupted) as raised:
            error = raised
        with contextlib.suppress(TaskdError, Interrupted):
            context._on_loop(lease.post(*ending_of((None, error))))
        lease.loop.call_soon_threadsafe(lease.abandon, "the run was undone without its processor")

    on_stall = partial(contextvars.copy_context().run, start_daemon, "taskd undo", undo_elsewhere)
    lease.loop.call_soon_threadsafe(journal.watch_undoing, on_stall)
    error = None
    try:
        processor()
    except Exception as raised:
        error = raised
    except BaseException:  # such as the Interrupted of one of its threads
        lease.check()
    journal.code_ended(error)
    if turn.acquire(blocking=False):
        return context._undo_all()
    lease.stopping.wait()
    lease.check()
