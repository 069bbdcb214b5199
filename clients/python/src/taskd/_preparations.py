"""Computes the keys, the labels and the budgets of runs that began by name. That starts nothing, and takes no slot.

The functions are called in a thread of the worker's own process, also if the task executes in children.
"""

import asyncio
import traceback
from collections.abc import Mapping
from typing import Any

from . import django
from ._defaults import Defaults
from ._errors import InvalidRequest, TaskdError
from ._http import AsyncHttp, Request
from ._lease import logger
from ._model import Json, fields_of
from ._packing import json_text, to_json
from ._payloads import Payload
from ._session import Session
from ._task import Task
from ._threads import start_daemon

_WAIT_SECONDS = 10
_PAUSE_SECONDS = 0.5
_ERROR_LENGTH_MAX = 1_000
_ANSWER_BYTES_MAX = 30_000
"""Above the size of any valid answer without its defaults. The server lists at most 32 requests."""
_DEFAULTS_LENGTH_MAX = 1_000_000
"""Once the answers have this much in defaults, the other requests wait for the next round."""


async def answer_preparations(http: AsyncHttp, session: Session, tasks: Mapping[str, Task[..., Any]]) -> None:
    """Never returns. The server lists a request until it has the answer, so a lost answer is computed again."""
    path, answers = "", list[Json]()
    while True:
        earlier, path = path, await session.declaring_login()
        body = {"answers": answers if path == earlier else [], "waitMs": _WAIT_SECONDS * 1_000}
        answers = []
        try:
            listed = await http.send(Request("POST", f"{path}/preparations", body, timeout=_WAIT_SECONDS + 10), 0)
        except TaskdError:  # The session reports outages.
            await asyncio.sleep(_PAUSE_SECONDS)
            continue
        for warning in listed["warnings"]:
            logger.warning("%s", warning)
        if requests := listed["preparations"]:
            answers = await _in_thread(tasks, requests)


def _in_thread(tasks: Mapping[str, Task[..., Any]], requests: list[Json]) -> asyncio.Future[list[Json]]:
    def answer_all() -> list[Json]:
        answers, length = [], 0
        with django.tended_connections():
            for each in requests:
                answers.append(answer_preparation(tasks[each["processor"]], each))
                if (length := length + len(answers[-1].get("defaults", ""))) > _DEFAULTS_LENGTH_MAX:
                    break
        return answers

    return asyncio.wrap_future(start_daemon("taskd preparations", answer_all))


def answer_preparation(task: Task[..., Any], request: Json) -> Json:
    try:
        given = Payload.of(request, "arguments")
        defaults = Defaults(given, request.get("defaults", ""), task.bind, task._signature.counterpart)
        bound = defaults.converted()
        has_new_defaults = defaults.add_those_of(bound)
    except BaseException as error:  # also SystemExit, which would end the worker
        doing = f"the check of the arguments of task {task.name!r}"
        logger.warning("%s has failed", doing, exc_info=error)
        return {"id": request["id"], "refusal": f"{doing} has failed: {_text_of(error)}"}
    answer: Json = {"id": request["id"], "failures": {}}
    for name in request["settings"]:
        try:
            option = "idempotency_key" if name == "idempotencyKey" else name
            value = to_json(fields_of(task._computed({option: task._of_run[option]}, bound)))
            if name == "debounce":
                value = {name: value[name].get("key")}
            if len(json_text(answer | value).encode(errors="backslashreplace")) > _ANSWER_BYTES_MAX:
                raise InvalidRequest("its value is too large: shorten it")
            answer |= value
        except BaseException as error:
            answer["failures"][name] = _text_of(error)
            logger.warning(
                "the function for the %s of task %r has failed for a run that began by name. Unless another worker "
                "computes that setting, the run becomes a dead letter: make the function work for such arguments",
                name,
                task.name,
                exc_info=error,
            )
    return answer | {"defaults": defaults.text} if has_new_defaults else answer


def _text_of(error: BaseException) -> str:
    return "".join(traceback.format_exception_only(error)).rstrip()[:_ERROR_LENGTH_MAX]
