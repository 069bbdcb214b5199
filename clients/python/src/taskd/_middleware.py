"""Enters a worker's middleware around a processor."""

import itertools
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AbstractAsyncContextManager, AbstractContextManager, AsyncExitStack, ExitStack
from typing import Any

Middleware = Callable[[Any], AbstractContextManager[Any] | AbstractAsyncContextManager[Any]]
"""Gets the context of a run, and returns a context manager. It is entered where the processor executes."""


def around(middleware: Sequence[Middleware], contexts: Sequence[Any], call: Callable[[], Any]) -> Any:
    with ExitStack() as stack:
        for context, each in itertools.product(contexts, middleware):
            stack.enter_context(_plain(each, each(context)))
        return call()


async def around_async(
    middleware: Sequence[Middleware], contexts: Sequence[Any], call: Callable[[], Awaitable[Any]]
) -> Any:
    async with AsyncExitStack() as stack:
        for context, each in itertools.product(contexts, middleware):
            if isinstance(manager := each(context), AbstractAsyncContextManager):
                await stack.enter_async_context(manager)
            else:
                stack.enter_context(_plain(each, manager))
        return await call()


def _plain(middleware: Middleware, manager: object) -> AbstractContextManager[Any]:
    if isinstance(manager, AbstractContextManager):
        return manager
    raise TypeError(
        f"the middleware {middleware!r} must return a context manager: decorate it with @contextlib.contextmanager "
        "(an async one works only around async processors)"
    )
