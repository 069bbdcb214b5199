"""Finds processors while a worker runs. Django has no registry of tasks, so any module may have one."""

import asyncio
import time
from collections.abc import AsyncIterator, Callable, Container
from typing import Any

from ._errors import TaskdError
from ._http import AsyncHttp, Request, path_of
from ._lease import logger

Finder = Callable[[str], Callable[..., Any]]
"""Returns the function of a processor, or raises an error that says why there is none. It may block."""

_PAUSE_SECONDS = 3
_RETRY_SECONDS = 30
_MISSING_MAX = 10_000


async def find_processors(
    http: AsyncHttp, app: str, known: Container[str], finder: Finder
) -> AsyncIterator[dict[str, Callable[..., Any]]]:
    """Yields functions for the processors that have ready runs and are not `known`."""
    retry_times: dict[str, float] = {}
    while True:
        await asyncio.sleep(_PAUSE_SECONDS)
        try:
            answer = await http.send(Request("GET", path_of("apps", app, "processors")), 0)
        except TaskdError:  # The session reports outages, and its first login creates the app.
            continue
        found = {}
        for name in (each["name"] for each in answer["processors"] if each["ready"]):
            if name in known or time.monotonic() < retry_times.get(name, 0) or len(retry_times) > _MISSING_MAX:
                continue
            try:
                found[name] = await asyncio.to_thread(finder, name)
                logger.info("found the processor %s", name)
            except (Exception, SystemExit) as error:
                if name not in retry_times:
                    text = "runs of %s wait, and this worker can't execute them: %s"
                    logger.warning(text, name, error, exc_info=not isinstance(error, LookupError))
                retry_times[name] = time.monotonic() + _RETRY_SECONDS
        if found:
            yield found
