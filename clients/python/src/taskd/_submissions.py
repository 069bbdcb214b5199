"""Splits the runs of `submit_many` into requests, and collects their outcomes."""

import zlib
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, cast

from ._errors import Conflict, InvalidRequest, NotAllowed, NotFound, OutcomeUnknown, TaskdError, Unavailable
from ._http import Request, path_of
from ._model import Json, RunOptions, encode, run_fields_of
from ._own_duplicate import warn_of_own_duplicate
from ._payloads import Payload
from ._submittable import Submittable

_RUNS_MAX = 2_000
_BYTES_MAX = 1_000_000
"""A larger run is sent alone."""

_ERRORS: dict[str, type[TaskdError]] = {
    **dict.fromkeys(("INVALID", "MALFORMED", "TOO_LARGE"), InvalidRequest),
    **dict.fromkeys(("UNAUTHENTICATED", "FORBIDDEN"), NotAllowed),
    **dict.fromkeys(("ALREADY_EXISTS", "CONFLICT"), Conflict),
    **dict.fromkeys(("DEADLINE", "OUTCOME_UNKNOWN"), OutcomeUnknown),
    "NOT_FOUND": NotFound,
    "INTERNAL": TaskdError,
}


class _Optional(RunOptions, total=False):
    arguments: Any
    idempotency_key: str | None


class Submission(_Optional):
    """The parameters of `Client.submit` without the app, as a dict."""

    processor: str


class EndedRunId(str):
    """The id that a repeated submission returns if its run has expired, or is only in the history."""

    state: str
    """How the run has ended, as in `Run.state`."""


def submitted_id(app: str, answer: Json) -> str:
    warn_of_own_duplicate(app, answer["id"])
    if "state" not in answer:
        return str(answer["id"])
    run_id = EndedRunId(answer["id"])
    run_id.state = answer["state"]
    return run_id


class SubmitManyFailed(TaskdError):
    """`submit_many` has failed for at least one run. `outcomes` has the id or the error of each run, in order."""

    def __init__(self, outcomes: list[str | TaskdError]) -> None:
        super().__init__(outcomes)
        self.outcomes = outcomes

    def __str__(self) -> str:
        failed = [index for index, each in enumerate(self.outcomes) if isinstance(each, TaskdError)]
        first = f"outcomes[{failed[0]}]: {self.outcomes[failed[0]]}"
        return f"{len(failed)} of {len(self.outcomes)} submissions have failed, the first with {first}"


def body_of(run: Submission, app: str | None = None) -> Json:
    if not isinstance(run, Mapping):
        raise InvalidRequest(f'a {type(run).__name__} is no submission: pass {{"processor": …, "arguments": …}}')
    body = {"arguments": None, **run_fields_of(run, app)}
    arguments = run.get("arguments")
    if body.get("idempotencyKey") and isinstance(arguments, Payload) and arguments.given is not None:
        body["argumentsChecksum"] = zlib.crc32(encode(arguments.given.json))
    return body


class ManySubmissions:
    """After each of the `requests`, call `answered` or `failed`."""

    def __init__(self, app: str | Submittable[Any], runs: Iterable[Any]) -> None:
        if isinstance(app, Submittable) and isinstance(runs, Mapping | str):
            raise InvalidRequest(f"submit_many got a {type(runs).__name__}: give a list with the arguments of each run")
        self._app = app._app if isinstance(app, Submittable) else app
        self._path = path_of("apps", self._app, "runs", "many")
        self._outcomes: list[str | TaskdError] = []
        self._batches: list[dict[int, bytes]] = []
        self._keyless: set[int] = set()
        unsent = Unavailable("the run was not sent, because the request for earlier runs has failed")
        size = 0
        for index, run in enumerate(runs):
            try:
                if isinstance(app, Submittable):
                    run = {"processor": app.name, **app._run_options(run, {})}
                data = encode(body_of(run, self._app))
            except InvalidRequest as error:
                self._outcomes.append(error)
                continue
            self._outcomes.append(unsent)
            size += len(data)
            if not self._batches or len(self._batches[-1]) == _RUNS_MAX or size > _BYTES_MAX:
                self._batches.append({})
                size = len(data)
            self._batches[-1][index] = data
            if not run.get("idempotency_key"):
                self._keyless.add(index)

    def requests(self) -> Iterator[Request]:
        while self._batches:
            batch = self._batches[0]
            body = b'{"runs":[%b]}' % b",".join(batch.values())
            yield Request("POST", self._path, body, repeatable=self._keyless.isdisjoint(batch))

    def answered(self, answer: Json) -> None:
        for index, outcome in zip(self._batches.pop(0), answer["outcomes"], strict=True):
            if refusal := outcome.get("error"):
                error = self._outcomes[index] = _ERRORS.get(refusal["code"], Unavailable)(refusal["message"])
                error.code = refusal["code"]
            else:
                self._outcomes[index] = submitted_id(self._app, outcome)

    def failed(self, error: TaskdError) -> None:
        for index in self._batches.pop(0):
            self._outcomes[index] = error
        if not isinstance(error, InvalidRequest):
            self._batches.clear()

    def ids(self) -> list[str]:
        for each in self._outcomes:
            if isinstance(each, TaskdError):
                raise SubmitManyFailed(self._outcomes) from each
        return cast("list[str]", self._outcomes)
