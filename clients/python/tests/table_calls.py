"""Makes the calls of test/e2e/python-options.long.test.ts: one for each line of input, with a line of output.

The last line of output lists the parameters of the client's public methods that no call has used.
"""

import asyncio
import inspect
import json
import sys
from collections.abc import AsyncIterator, Iterator
from datetime import datetime, timedelta, timezone
from typing import Any, get_args

import taskd

ONLY_FOR_TASKS = ("run", "sync_jobs", "ask")
"""These need a Python task, or a flow that replies. test_tasks.py, test_deploys.py and test_mailbox.py cover them."""


def revived(fields: dict[str, Any]) -> Any:
    match fields:
        case {"datetime": ms}:
            return datetime.fromtimestamp(ms / 1000, timezone(timedelta(hours=2)))
        case {"timedelta": ms}:
            return timedelta(milliseconds=ms)
        case {"RunKey": parts}:
            return taskd.RunKey(*parts)
    return fields


def methods_of(owner: object, prefix: str = "") -> Iterator[tuple[str, Any]]:
    for name, member in inspect.getmembers(owner):
        if not name.startswith("_") and name not in ONLY_FOR_TASKS:
            yield from [(prefix + name, member)] if callable(member) else methods_of(member, f"{prefix}{name}.")


def parameters_of(method: Any) -> Iterator[str]:
    for name, parameter in inspect.signature(method).parameters.items():
        if parameter.kind is parameter.VAR_KEYWORD:
            yield from get_args(parameter.annotation)[0].__annotations__
        elif parameter.kind is not parameter.VAR_POSITIONAL:
            yield name


def whole(answer: Any) -> Any:
    """An event's `repr` leaves fields out."""
    if isinstance(answer, list):
        return [vars(each) if isinstance(each, taskd.RunEvent) else each for each in answer]
    return answer


async def completed(answer: Any) -> Any:
    if isinstance(answer, AsyncIterator):
        return [each async for each in answer]
    if isinstance(answer, Iterator):
        return list(answer)
    return await answer if inspect.isawaitable(answer) else answer


async def main(client: str, url: str) -> None:
    methods = dict(methods_of(getattr(taskd, client)(url)))
    unused = {f"{name}({each})" for name, method in methods.items() for each in parameters_of(method)}
    for line in sys.stdin:
        call = json.loads(line, object_hook=revived)
        name, args, keywords = call["method"], call["args"], call["keywords"]
        declared = list(parameters_of(methods[name]))
        unused -= {f"{name}({each})" for each in [*declared[: len(args)], *keywords]}
        try:
            if undeclared := keywords.keys() - declared:
                raise TypeError(f"the types of {name} lack {undeclared}")
            outcome = {"answer": repr(whole(await completed(methods[name](*args, **keywords))))}
        except Exception as error:
            outcome = {"error": repr(error)}
        print(json.dumps(outcome), flush=True)
    print(json.dumps(sorted(unused)))


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
