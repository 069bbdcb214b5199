# Don't edit this file: "npm run docs" generates it from src/model/answers/.
"""The server's answers, and the filter of runs."""

from collections.abc import Mapping, Sequence
from dataclasses import KW_ONLY, dataclass, field
from datetime import datetime, timedelta
from typing import Any, Literal, TypeAlias, TypedDict

from ._payloads import shown_value
from ._times import duration_of, rate_of, time_of

RunState: TypeAlias = Literal[
    "SCHEDULED",
    "READY",
    "RUNNING",
    "RETRY_WAIT",
    "CANCELLING",
    "SUCCEEDED",
    "CANCELLED",
    "TIMED_OUT",
    "DEAD",
    "REFUSED",
]
LogSource: TypeAlias = Literal[
    "log",
    "stdout",
    "stderr",
    "progress",
    "cut",
]
RunEventType: TypeAlias = Literal[
    "state",
    "log",
    "progress",
    "output",
    "discard",
    "expired",
    "end",
]
SkipReason: TypeAlias = Literal[
    "overlap",
    "missed",
    "merged",
    "clock",
]
JobDialect: TypeAlias = Literal[
    "format-1",
    "cron",
    "quartz",
    "spring",
]


@dataclass(frozen=True)
class PartOf:
    """Identifies a part: its parent run, and its index among the parent's parts."""

    parent: str
    """The id of the parent."""
    index: int
    """Counted from 0."""
    total: int
    """Number of parts that the parent has, including this one."""


def part_of_of(raw: dict[str, Any]) -> PartOf:
    return PartOf(
        parent=raw["parent"],
        index=raw["index"],
        total=raw["total"],
    )


@dataclass(frozen=True)
class PartCounts:
    """Counts a run's parts, and their outcomes so far."""

    total: int
    """Number of parts that the run has, ended or not."""
    succeeded: int
    """Parts that ended as SUCCEEDED."""
    failed: int
    """Parts that ended in a state other than SUCCEEDED."""


def part_counts_of(raw: dict[str, Any]) -> PartCounts:
    return PartCounts(
        total=raw["total"],
        succeeded=raw["succeeded"],
        failed=raw["failed"],
    )


@dataclass(frozen=True)
class AwaitedSignal:
    """A signal that a run waits for."""

    name: str
    """The name of the signal."""
    due: datetime | None
    """When the wait times out."""
    about: str | None = None
    """The `about` that the signal must have."""


def awaited_signal_of(raw: dict[str, Any]) -> AwaitedSignal:
    return AwaitedSignal(
        name=raw["name"],
        due=time_of(raw["due"]),
        about=raw.get("about"),
    )


@dataclass(frozen=True)
class Run:
    """A run, as it was when the server answered."""

    id: str
    """The run's id, in the form `shard:offset`."""
    app: str
    """The name of the app that the run belongs to."""
    processor: str
    """The name of the processor that executes the run."""
    job: str | None
    """The job that created the run."""
    state: RunState
    """Whether the run waits, runs or has ended, and how. While it waits, `waits_for` says why."""
    attempt: int
    """Number of attempts that have succeeded or failed, plus the one in progress. 0 before the first start. Attempts
    that were lost or handed back count in `lost` and `stops` instead.
    """
    arguments: Any
    """The run's arguments."""
    result: Any
    """The processor's result."""
    error: str | None
    """Error of the last failed attempt, or of a branch that keeps failing while the run waits, or why the run was
    refused.
    """
    waits_for: str | None
    """Why the run has not started yet, or which steps it waits for. A RUNNING run can wait for the budget of a step."""
    created: datetime | None
    """When the run was submitted, or when its job created it."""
    ended: datetime | None
    """When the run reached its final state."""
    raw: dict[str, Any] = field(repr=False)
    """The server's answer, also with fields that this release doesn't know."""
    labels: Mapping[str, str] = field(default_factory=dict)
    """The run's names with values, by which a search finds it."""
    is_erased: bool = False
    """Set if the run was erased. It then has no arguments, result, error, key, labels, settings, steps, log or
    output.
    """
    cursor: str | None = field(default=None, repr=False)
    """For a run from `search`: pass it as `after` to continue behind this run."""
    progress: float | None = None
    """The latest progress that the processor has reported, 0 to 1. It stays through retries and after the end."""
    status: Any = None
    """The latest status that the flow has set. Lists and searches lack it. It stays through retries and restarts,
    and after the end.
    """
    unread_signals: int = 0
    """The number of signals that the run has ended without reading, if any. Its log names them."""
    restarts: int = 0
    """How often the flow has restarted, if it has."""
    has_undo: bool = False
    """Set while an unfinished run has begun a step or a call with an undo. Only a cancel with `force` skips its
    undoing.
    """
    is_undo_incomplete: bool = False
    """Set if the run has ended without success, and some of its work may not be undone. `error` says which."""
    refused_signals: int = 0
    """The number of signals that were set aside because no worker's schema accepted their value, if any. The run's
    log says why.
    """
    awaited_signals: list[AwaitedSignal] = field(default_factory=list)
    """Only in a search with `waitsForSignal` or `waitsAbout`: the open waits that match, oldest first. At most 100."""
    _: KW_ONLY
    attempts_max: int = field(default=0, repr=False)
    """How many attempts the run may use."""
    priority: int = field(default=0, repr=False)
    """From 0 to 9. Runs with a higher priority start first."""
    delays: list[timedelta] = field(default_factory=list, repr=False)
    """The delays between attempts. Set if the run does not have the default delays."""
    timeout: timedelta | None = field(default=None, repr=False)
    """The time limit of one attempt, if the run has one."""
    lost: int = field(default=0, repr=False)
    """Attempts whose worker was lost before it reported a result."""
    stops: int = field(default=0, repr=False)
    """Attempts that a stopping worker has handed back, if there were any."""
    due: datetime | None = field(default=None, repr=False)
    """The earliest start of the next attempt. Once an attempt has begun, the time at which that attempt was due."""
    started: datetime | None = field(default=None, repr=False)
    """When the latest attempt began. A run with steps keeps this time when it resumes."""
    worker: str | None = field(default=None, repr=False)
    """The id of the worker that has the run, or had it last."""
    wait_reason: dict[str, Any] | None = field(default=None, repr=False)
    """`waits_for` as data."""
    replay_of: str | None = field(default=None, repr=False)
    """Id of the dead run that this run replays."""
    replayed_as: str | None = field(default=None, repr=False)
    """Id of the run that replays this dead run, as long as that run is kept. Lists and searches lack it."""
    duplicate_of: str | None = field(default=None, repr=False)
    """Set if the run was CANCELLED without executing, because this other run does its work: by its task's
    idempotency key, debounce or overlap.
    """
    key: str | None = field(default=None, repr=False)
    """The setting `key`, which groups related runs for fairness, limits and order. It is not the idempotency key."""
    ordered: bool = field(default=False, repr=False)
    """Set if the run keeps its place in its key's order."""
    uses: Mapping[str, int] = field(default_factory=dict, repr=False)
    """The budgets that the run uses, with its cost in each."""
    settings: dict[str, Any] = field(default_factory=dict, repr=False)
    """All settings that do not have their defaults, as in a submission. An erased run has none. The names and the
    units are those of the HTTP API.
    """
    task_settings: dict[str, Any] = field(default_factory=dict, repr=False)
    """Repeats those of the settings that come from the run's task. Lists lack it. The names and the units are those
    of the HTTP API.
    """
    output_count: int = field(default=0, repr=False)
    """The number of values and discards in the output, if there are any. All attempts count."""
    fire: datetime | None = field(default=None, repr=False)
    """The time in the job's schedule that the run is for, also in a backfill. Retries and replays keep this time."""
    part: PartOf | None = field(default=None, repr=False)
    """For a part: its parent's id, and its index among the parts, counted from 0."""
    parts: PartCounts | None = field(default=None, repr=False)
    """For a parent: how its parts have ended so far."""
    caller: str | None = field(default=None, repr=False)
    """For a child: the id of the run that has called it."""
    after: dict[str, Any] = field(default_factory=dict, repr=False)
    """The ids of the upstream runs that this run followed, keyed by job. Set if its job has the setting `after`."""
    arguments_base64: str | None = field(default=None, repr=False)
    """The exact bytes, if they cannot be restored from `arguments`."""
    arguments_artifact: str | None = field(default=None, repr=False)
    """For a value above 64 KiB: the digest of the artifact that holds it."""
    result_artifact: str | None = field(default=None, repr=False)
    """For a value above 64 KiB: the digest of the artifact that holds it."""
    arguments_bytes: int | None = field(default=None, repr=False)
    """Full size of the arguments, if they were truncated to 8 KiB in the history."""
    result_bytes: int | None = field(default=None, repr=False)
    """Full size of the result, if it was truncated to 8 KiB in the history."""
    warning: str | None = field(default=None, repr=False)
    """A message for the user. Set if `arguments`, `result` or `status` is missing or cut, because it is no longer
    stored.
    """

    @property
    def has_ended(self) -> bool:
        """The run is in a state that it never leaves."""
        return self.state in ("SUCCEEDED", "CANCELLED", "TIMED_OUT", "DEAD", "REFUSED")


def run_of(raw: dict[str, Any]) -> Run:
    return Run(
        id=raw["id"],
        app=raw["app"],
        processor=raw["processor"],
        job=raw["job"],
        state=raw["state"],
        attempt=raw["attempt"],
        arguments=shown_value(raw, "arguments"),
        result=shown_value(raw, "result"),
        error=raw["error"],
        waits_for=raw["waitsFor"],
        created=time_of(raw["created"]),
        ended=time_of(raw["ended"]),
        raw=raw,
        labels=raw.get("labels", {}),
        is_erased=raw.get("isErased", False),
        cursor=raw.get("cursor"),
        progress=raw.get("progress"),
        status=shown_value(raw, "status"),
        unread_signals=raw.get("unreadSignals", 0),
        restarts=raw.get("restarts", 0),
        has_undo=raw.get("hasUndo", False),
        is_undo_incomplete=raw.get("isUndoIncomplete", False),
        refused_signals=raw.get("refusedSignals", 0),
        awaited_signals=[awaited_signal_of(each) for each in raw.get("awaitedSignals", ())],
        attempts_max=raw.get("attemptsMax", 0),
        priority=raw.get("priority", 0),
        delays=[duration_of(each) for each in raw.get("delaysMs", ())],
        timeout=duration_of(raw.get("timeoutMs")),
        lost=raw.get("lost", 0),
        stops=raw.get("stops", 0),
        due=time_of(raw.get("due")),
        started=time_of(raw.get("started")),
        worker=raw.get("worker"),
        wait_reason=raw.get("waitReason"),
        replay_of=raw.get("replayOf"),
        replayed_as=raw.get("replayedAs"),
        duplicate_of=raw.get("duplicateOf"),
        key=raw.get("key"),
        ordered=raw.get("ordered", False),
        uses=raw.get("uses", {}),
        settings=raw.get("settings", {}),
        task_settings=raw.get("taskSettings", {}),
        output_count=raw.get("outputCount", 0),
        fire=time_of(raw.get("fire")),
        part=part_of_of(raw["part"]) if raw.get("part") else None,
        parts=part_counts_of(raw["parts"]) if raw.get("parts") else None,
        caller=raw.get("caller"),
        after=raw.get("after", {}),
        arguments_base64=raw.get("argumentsBase64"),
        arguments_artifact=raw.get("argumentsArtifact"),
        result_artifact=raw.get("resultArtifact"),
        arguments_bytes=raw.get("argumentsBytes"),
        result_bytes=raw.get("resultBytes"),
        warning=raw.get("warning"),
    )


@dataclass(frozen=True)
class RunEvent:
    """What `watch` yields. `text`, `time` and `source` belong to the types 'log' and 'progress', and `value` to
    'output'.
    """

    type: RunEventType
    """At a 'discard', drop the values that have the same `passage` and `run_id`. 'expired': older output is no
    longer stored.
    """
    run: Run
    """The run, as it was last read."""
    text: str = ""
    """What the processor wrote."""
    progress: float | None = None
    """Fraction of the run completed, 0 to 1; only for the source `progress`."""
    time: datetime | None = None
    """When the line was written, by the worker's clock."""
    attempt: int | None = None
    """1 for the first attempt."""
    value: Any = None
    """What the processor has emitted, in the form of a result."""
    cursor: str | None = None
    """Value of `after` to go on with the next value."""
    step: str | None = None
    """The step whose function has emitted the value."""
    passage: int | None = None
    """The same for the values that a discard would drop together."""
    _: KW_ONLY
    source: LogSource | None = field(default=None, repr=False)
    """Where the line comes from. `cut`: the text says how many lines are missing here."""
    run_id: str | None = field(default=None, repr=False)
    """Only with `children`: the run that the event is about. Each run numbers its own passages."""


def run_event_of(raw: dict[str, Any], run: Run) -> RunEvent:
    return RunEvent(
        type=raw["type"],
        run=run,
        text=raw.get("text", ""),
        progress=raw.get("progress"),
        time=time_of(raw.get("time")),
        attempt=raw.get("attempt"),
        value=shown_value(raw, "value"),
        cursor=raw.get("cursor"),
        step=raw.get("step"),
        passage=raw.get("passage"),
        source=raw.get("source"),
        run_id=raw.get("runId"),
    )


@dataclass(frozen=True)
class RecentRun:
    """A run in the snapshot of its job."""

    id: str
    """The run's id, in the form `shard:offset`."""
    state: RunState
    """The run's state when the snapshot was taken."""


def recent_run_of(raw: dict[str, Any]) -> RecentRun:
    return RecentRun(
        id=raw["id"],
        state=raw["state"],
    )


@dataclass(frozen=True)
class Skip:
    """Consecutive fires that created no run."""

    reason: SkipReason
    """Why these fires created no run."""
    fire: datetime | None
    """Time of the first skipped fire. If `reason` is 'merged', one run replaces all the skipped fires, and this is
    instead the time of the fire that created that run. For a job with `after`, it is when the merged successes were
    counted.
    """
    count: int
    """Number of fires in a row that were skipped for this reason."""


def skip_of(raw: dict[str, Any]) -> Skip:
    return Skip(
        reason=raw["reason"],
        fire=time_of(raw["fire"]),
        count=raw["count"],
    )


@dataclass(frozen=True)
class Job:
    """A job, as it was when the server answered, with the settings that its next run gets."""

    app: str
    """The name of the app that the job belongs to."""
    name: str
    """Identifies the job within its app."""
    version: int
    """Log offset of the current definition. Pass it as the expected version to detect concurrent changes."""
    processor: str
    """The name of the processor that the job's runs call."""
    arguments: Any
    """The processor's arguments."""
    cron: str | None
    """The cron expression."""
    paused: bool
    """A paused job doesn't fire."""
    next_fire: datetime | None
    """Next time at which the job fires, if there is one."""
    raw: dict[str, Any] = field(repr=False)
    """The server's answer, also with fields that this release doesn't know."""
    labels: Mapping[str, str] = field(default_factory=dict)
    """Up to 8 names with values, to find runs by. Children, parts and replays inherit them."""
    _: KW_ONLY
    description: str | None = field(default=None, repr=False)
    """What the job does, for people."""
    owner: str | None = field(default=None, repr=False)
    """The person or team to ask about the job."""
    external_id: str | None = field(default=None, repr=False)
    """Its id in the system from which it was imported."""
    arguments_base64: str | None = field(default=None, repr=False)
    """The exact bytes, if they cannot be restored from `arguments`."""
    arguments_artifact: str | None = field(default=None, repr=False)
    """For a value above 64 KiB: the digest of the artifact that holds it."""
    zone: str | None = field(default=None, repr=False)
    """The IANA time zone in which `cron` is evaluated. Without one, it is UTC."""
    dialect: JobDialect | None = field(default=None, repr=False)
    """Determines how the fields `cron` and `zone` are interpreted."""
    attempts_max: int = field(default=0, repr=False)
    """How many attempts each run may use."""
    delays: list[timedelta] = field(default_factory=list, repr=False)
    """The delays before successive retries. Empty if the job has the default delays."""
    timeout: timedelta | None = field(default=None, repr=False)
    """The time limit for one attempt."""
    priority: int = field(default=0, repr=False)
    """The priority of the job's runs, from 0 to 9. Higher priorities start first."""
    is_declared: bool = field(default=False, repr=False)
    """Set while the job follows the schedule that its task declares. An update overrides only its own settings, but
    a put ends that.
    """
    paused_by: str | None = field(default=None, repr=False)
    """What the job's runs wait for while its app, its processor or all workers that could take them are paused."""
    pause_reason: dict[str, Any] | None = field(default=None, repr=False)
    """`paused_by` as data."""
    fires: int = field(default=0, repr=False)
    """How often the job has fired and created a run. Runs on request and backfills don't count."""
    skipped: int = field(default=0, repr=False)
    """Number of fires that created no run. `skipped_by` has the reasons."""
    refusal: str | None = field(default=None, repr=False)
    """Why the last change to the job was rejected, unless it only expected another version."""
    warning: str | None = field(default=None, repr=False)
    """A warning about a job that an older release saved, if this release would reject the same definition or
    interpret it differently. Also about one whose latest fire has combined results of different periods. The answer
    to a change also warns if the schedule may not mean what its author meant.
    """
    problem: str | None = field(default=None, repr=False)
    """Why the job cannot fire or make progress. Being paused or having no schedule doesn't count as a problem."""
    problem_reason: dict[str, Any] | None = field(default=None, repr=False)
    """`problem` as data."""
    wait_reason: dict[str, Any] | None = field(default=None, repr=False)
    """`waits_for` as data."""
    recent_runs: list[RecentRun] = field(default_factory=list, repr=False)
    """The 10 newest runs that have ended, newest first, without parts and refused runs."""
    last_ended: datetime | None = field(default=None, repr=False)
    """When the first of `recent_runs` ended."""
    failing: bool | None = field(default=None, repr=False)
    """The newest ended run is a dead letter, or the unfinished runs have failed twice since the last success.
    Cancelled runs do not count. It ends when a run, a retry or a replay succeeds, or the dead letter is purged.
    Absent if false and no run has ended.
    """
    current_run: RecentRun | None = field(default=None, repr=False)
    """The oldest unfinished run."""
    task_settings: dict[str, Any] = field(default_factory=dict, repr=False)
    """Repeats the settings that come from the job's task. Leave them out when you put the job, so that they follow
    the task. The names and the units are those of the HTTP API.
    """
    key: str | None = field(default=None, repr=False)
    """What the run is about, such as a customer. Keys take turns, and limits apply per key."""
    ordered: bool = field(default=False, repr=False)
    """True: the runs with this key execute one at a time, in the order of submission, also across retries."""
    concurrency: int | None = field(default=None, repr=False)
    """Maximum number of runs with this key, or of this job, at the same time."""
    rate: tuple[int, timedelta] | None = field(default=None, repr=False)
    """At most `count` attempts with this key, or of this job, in any period of `perMs`."""
    share: int | None = field(default=None, repr=False)
    """How many runs the key starts in each of its turns."""
    uses: Mapping[str, int] = field(default_factory=dict, repr=False)
    """Up to 8 budgets of the app, with what each attempt costs in them."""
    strategy: str | None = field(default=None, repr=False)
    """How a worker is chosen: least-dispatched, round-robin, random, consistent-hash, failover or plugin:NAME; for a
    job also failover-last.
    """
    tags: list[str] = field(default_factory=list, repr=False)
    """Only workers that have all these tags."""
    worker: str | None = field(default=None, repr=False)
    """Only the worker with this id."""
    worker_zone: str | None = field(default=None, repr=False)
    """Workers in this zone come first."""
    parts: int | None = field(default=None, repr=False)
    """Split each run into this many parts, and call the processor for each."""
    broadcast: bool = field(default=False, repr=False)
    """True: run one part on each connected worker."""
    summary: str | None = field(default=None, repr=False)
    """The processor that runs when all parts have succeeded."""
    allow_failures: bool = field(default=False, repr=False)
    """True: run the summary even if some parts have not succeeded."""
    start_within: timedelta | None = field(default=None, repr=False)
    """No attempt starts later than this after the run was first due; it ends as TIMED_OUT."""
    finish_within: timedelta | None = field(default=None, repr=False)
    """The run is stopped this long after it was first due; it undoes its steps, and ends as TIMED_OUT."""
    set: str | None = field(default=None, repr=False)
    """The set of declared jobs that it belongs to."""
    every: timedelta | None = field(default=None, repr=False)
    """Fire at this interval, counted from `start` or from 1970."""
    after_end: timedelta | None = field(default=None, repr=False)
    """Fire at once, and then this long after each run has ended."""
    after: list[Any] = field(default_factory=list, repr=False)
    """Fire when each of these jobs has succeeded since the last fire."""
    after_any: bool = field(default=False, repr=False)
    """Fire when any job in `after` has succeeded, without waiting for the others."""
    after_within: timedelta | None = field(default=None, repr=False)
    """Successes that are older than this do not count for `after`."""
    shared_with: list[str] = field(default_factory=list, repr=False)
    """Other apps whose jobs may run after this job and read its results."""
    start: datetime | None = field(default=None, repr=False)
    """No fires before this time."""
    end: datetime | None = field(default=None, repr=False)
    """No fires after this time."""
    jitter: timedelta | None = field(default=None, repr=False)
    """Delay each fire by up to this long."""
    calendars: list[str] = field(default_factory=list, repr=False)
    """No fires on the days of these calendars."""
    only_workdays: bool = field(default=False, repr=False)
    """True: fire only from Monday to Friday, and on the `workdays` of its calendars."""
    overlap: str | None = field(default=None, repr=False)
    """What happens if the job fires while an earlier run is unfinished."""
    queue_max: int | None = field(default=None, repr=False)
    """Maximum number of runs if `overlap` is queue-all or allow."""
    missed: str | None = field(default=None, repr=False)
    """What happens to fires that are more than a minute late, or whose successor is due too."""
    missed_within: timedelta | None = field(default=None, repr=False)
    """Skip fires that are late by more than this."""
    skips: list[Skip] = field(default_factory=list, repr=False)
    """The last 20 times that fires were skipped, oldest first."""
    skipped_by: dict[str, Any] = field(default_factory=dict, repr=False)
    """The number of skipped fires for each reason. Set only with `skips`."""
    waits_for: str | None = field(default=None, repr=False)
    """For a job with `after`: what its next fire waits for."""


def job_of(raw: dict[str, Any]) -> Job:
    return Job(
        app=raw["app"],
        name=raw["name"],
        version=raw["version"],
        processor=raw["processor"],
        arguments=shown_value(raw, "arguments"),
        cron=raw["cron"],
        paused=raw["paused"],
        next_fire=time_of(raw["nextFire"]),
        raw=raw,
        labels=raw.get("labels", {}),
        description=raw.get("description"),
        owner=raw.get("owner"),
        external_id=raw.get("externalId"),
        arguments_base64=raw.get("argumentsBase64"),
        arguments_artifact=raw.get("argumentsArtifact"),
        zone=raw.get("zone"),
        dialect=raw.get("dialect"),
        attempts_max=raw.get("attemptsMax", 0),
        delays=[duration_of(each) for each in raw.get("delaysMs", ())],
        timeout=duration_of(raw.get("timeoutMs")),
        priority=raw.get("priority", 0),
        is_declared=raw.get("isDeclared", False),
        paused_by=raw.get("pausedBy"),
        pause_reason=raw.get("pauseReason"),
        fires=raw.get("fires", 0),
        skipped=raw.get("skipped", 0),
        refusal=raw.get("refusal"),
        warning=raw.get("warning"),
        problem=raw.get("problem"),
        problem_reason=raw.get("problemReason"),
        wait_reason=raw.get("waitReason"),
        recent_runs=[recent_run_of(each) for each in raw.get("recentRuns", ())],
        last_ended=time_of(raw.get("lastEnded")),
        failing=raw.get("failing"),
        current_run=recent_run_of(raw["currentRun"]) if raw.get("currentRun") else None,
        task_settings=raw.get("taskSettings", {}),
        key=raw.get("key"),
        ordered=raw.get("ordered", False),
        concurrency=raw.get("concurrency"),
        rate=rate_of(raw.get("rate")),
        share=raw.get("share"),
        uses=raw.get("uses", {}),
        strategy=raw.get("strategy"),
        tags=raw.get("tags", []),
        worker=raw.get("worker"),
        worker_zone=raw.get("workerZone"),
        parts=raw.get("parts"),
        broadcast=raw.get("broadcast", False),
        summary=raw.get("summary"),
        allow_failures=raw.get("allowFailures", False),
        start_within=duration_of(raw.get("startWithinMs")),
        finish_within=duration_of(raw.get("finishWithinMs")),
        set=raw.get("set"),
        every=duration_of(raw.get("everyMs")),
        after_end=duration_of(raw.get("afterEndMs")),
        after=raw.get("after", []),
        after_any=raw.get("afterAny", False),
        after_within=duration_of(raw.get("afterWithinMs")),
        shared_with=raw.get("sharedWith", []),
        start=time_of(raw.get("start")),
        end=time_of(raw.get("end")),
        jitter=duration_of(raw.get("jitterMs")),
        calendars=raw.get("calendars", []),
        only_workdays=raw.get("onlyWorkdays", False),
        overlap=raw.get("overlap"),
        queue_max=raw.get("queueMax"),
        missed=raw.get("missed"),
        missed_within=duration_of(raw.get("missedWithinMs")),
        skips=[skip_of(each) for each in raw.get("skips", ())],
        skipped_by=raw.get("skippedBy", {}),
        waits_for=raw.get("waitsFor"),
    )


@dataclass(frozen=True)
class TaskWorker:
    """A connected worker that has a task's processor."""

    worker_id: str
    """The worker's id."""
    is_outdated: bool
    """True unless the worker has the current declaration. It still gets runs."""
    hash: str | None = None
    """The hash of the worker's own declaration. Not set if it has an ordinary processor."""


def task_worker_of(raw: dict[str, Any]) -> TaskWorker:
    return TaskWorker(
        worker_id=raw["workerId"],
        is_outdated=raw["isOutdated"],
        hash=raw.get("hash"),
    )


@dataclass(frozen=True)
class TaskInfo:
    """A task as the server knows it: its current declaration, and what uses it."""

    app: str
    """The app's name."""
    name: str
    """The task's name, which is also that of its processor."""
    since: datetime | None
    """When this declaration became current."""
    settings: dict[str, Any]
    """The settings that are constants. The names and the units are those of the HTTP API."""
    computed: list[str]
    """The settings that are functions of the arguments. Of `debounce`, only the key is."""
    schema: dict[str, Any] | None = field(repr=False)
    """The JSON Schema of the arguments, if the workers have sent one. The server checks no arguments with it."""
    jobs: list[Job]
    """Up to 10 of the jobs that run the task, sorted by name."""
    worker_count: int
    """The connected workers that have the task's processor."""
    outdated_count: int
    """How many of the workers have another declaration, or none."""
    raw: dict[str, Any] = field(repr=False)
    """The server's answer, also with fields that this release doesn't know."""
    _: KW_ONLY
    hash: str = field(default="", repr=False)
    """Names the current declaration. It covers the settings and the schema, but no code."""
    job_count: int = field(default=0, repr=False)
    """The jobs that run the task. A task's own schedule is a job with the task's name."""
    stats: dict[str, Any] = field(default_factory=dict, repr=False)
    """The figures of the task's processor. The names and the units are those of the HTTP API."""
    workers: list[TaskWorker] = field(default_factory=list, repr=False)
    """Up to 10 of the workers in a list of tasks, and otherwise 1,000. The outdated ones come first."""


def task_info_of(raw: dict[str, Any]) -> TaskInfo:
    return TaskInfo(
        app=raw["app"],
        name=raw["name"],
        since=time_of(raw["since"]),
        settings=raw["settings"],
        computed=raw["computed"],
        schema=raw["schema"],
        jobs=[job_of(each) for each in raw["jobs"]],
        worker_count=raw["workerCount"],
        outdated_count=raw["outdatedCount"],
        raw=raw,
        hash=raw.get("hash", ""),
        job_count=raw.get("jobCount", 0),
        stats=raw.get("stats", {}),
        workers=[task_worker_of(each) for each in raw.get("workers", ())],
    )


@dataclass(frozen=True)
class BudgetLimits:
    """The limits of a budget. A run's cost counts against both."""

    rate: tuple[int, timedelta] | None
    """A count of at most 1e9, and a period. The attempts that start in any such period may cost that count together."""
    concurrency: int | None
    """The runs that execute at the same time may cost this much together. At most 1e9."""


def budget_limits_of(raw: dict[str, Any]) -> BudgetLimits:
    return BudgetLimits(
        rate=rate_of(raw.get("rate")),
        concurrency=raw.get("concurrency"),
    )


@dataclass(frozen=True)
class Budget:
    """The limits of a budget or of one of its values, and how much is used now. In a whole budget with `per`, the
    limits are those of each value, while `spent`, `in_use` and `waiting` are the sums over all values.
    """

    name: str
    """The name by which runs refer to the budget in their setting `uses`."""
    rate: tuple[int, timedelta] | None
    """A count of at most 1e9, and a period. The attempts that start in any such period may cost that count together."""
    concurrency: int | None
    """The runs that execute at the same time may cost this much together. At most 1e9."""
    spent: int
    """The cost of the attempts, steps and batches that have started in the current window of `rate`. 0 without a
    rate.
    """
    in_use: int
    """The cost of the runs that workers execute or have prefetched, and of their steps and batches."""
    waiting: int
    """The number of due runs that use the budget, and wait for a budget or a worker. Runs that the limits or the
    order of their key hold back don't count. A step or a batch that waits at a worker counts as one.
    """
    throttled_until: datetime | None
    """Set while the budget is throttled: none of its runs starts until then."""
    raw: dict[str, Any] = field(repr=False)
    """The server's answer, also with fields that this release doesn't know."""
    per: str | None = None
    """The name of a label. Each of its values has the limits to itself. Without `for_`, the figures are the sums
    over all values.
    """
    for_: str | None = None
    """Set if this describes one value. The limits are then those that hold for it."""
    own: BudgetLimits | None = None
    """The limits that were put for this value, if any."""
    own_values: int | None = None
    """For a whole budget with `per`: how many values have limits of their own."""
    is_exhausted: bool = False
    """Set while a run, step or batch waits because this budget has no room for it. In a whole budget with `per`:
    because one of its values has none. A run with several budgets waits for one of them at a time.
    """
    waiting_values: list[str] = field(default_factory=list)
    """For a whole budget with `per` that is exhausted: the values that it has no room for, sorted. Of more than 10,
    those that have waited longest.
    """
    _: KW_ONLY
    version: int = field(default=0, repr=False)
    """Changes with each put. Pass it as the expected version to detect concurrent changes. For a value, it is that
    of `own`, or 0 without these.
    """


def budget_of(raw: dict[str, Any]) -> Budget:
    return Budget(
        name=raw["name"],
        rate=rate_of(raw.get("rate")),
        concurrency=raw.get("concurrency"),
        spent=raw["spent"],
        in_use=raw["inUse"],
        waiting=raw["waiting"],
        throttled_until=time_of(raw.get("throttledUntil")),
        raw=raw,
        per=raw.get("per"),
        for_=raw.get("for"),
        own=budget_limits_of(raw["own"]) if raw.get("own") else None,
        own_values=raw.get("ownValues"),
        is_exhausted=raw.get("isExhausted", False),
        waiting_values=raw.get("waitingValues", []),
        version=raw.get("version", 0),
    )


@dataclass(frozen=True)
class RunCount:
    """The result of counting runs."""

    total: int
    """The number of matching runs, also of those in no group of `groups`."""
    groups: dict[str, int]
    """The number of runs for each value, largest first. The empty string stands for the runs without one."""
    is_lower_bound: bool
    """The total or a count may be too low: the time was over, a part of the history is damaged or off, or there were
    more than 40,000 values.
    """
    has_more_groups: bool
    """Only the largest groups are listed."""
    unprepared_tasks: Sequence[str] = ()
    """For a filter or groups with labels or a key: tasks whose runs may be missed, because no worker has computed
    these.
    """


def run_count_of(raw: dict[str, Any]) -> RunCount:
    return RunCount(
        total=raw["total"],
        groups={each["value"]: each["count"] for each in raw["groups"]},
        is_lower_bound=raw["isLowerBound"],
        has_more_groups=raw["hasMoreGroups"],
        unprepared_tasks=tuple(raw.get("unpreparedTasks", ())),
    )


@dataclass(frozen=True)
class Erased:
    """The result of an erasure."""

    undo_incomplete: list[str]
    """The ids of the erased runs and descendants whose undoing is incomplete, so that effects may remain."""


def erased_of(raw: dict[str, Any]) -> Erased:
    return Erased(
        undo_incomplete=raw["undoIncomplete"],
    )


@dataclass(frozen=True)
class Retention:
    """How long an app's runs are kept after their end. Each time is from a minute to 10 years."""

    succeeded: timedelta | None
    """How long a succeeded or cancelled run is kept. Default: the server's limits."""
    failed: timedelta | None
    """How long any other ended run is kept, also a dead letter. Default: the server's limits."""
    _: KW_ONLY
    version: int | None = field(default=None, repr=False)
    """Only counts in an answer. Pass it as the expected version to detect concurrent changes. 0 if no time is set."""


def retention_of(raw: dict[str, Any]) -> Retention:
    return Retention(
        succeeded=duration_of(raw.get("succeededMs")),
        failed=duration_of(raw.get("failedMs")),
        version=raw.get("version"),
    )


@dataclass(frozen=True)
class Synced:
    """The names of the jobs, by what a sync has done to them."""

    created: list[str]
    """The jobs that did not exist."""
    changed: list[str]
    """The jobs that have got a new version."""
    unchanged: list[str]
    """The jobs that already were as declared."""
    removed: list[str]
    """The jobs that `prune` has removed."""
    unscheduled: list[str] = field(default_factory=list)
    """The jobs that keep firing although their tasks have no schedule any more, if there are any."""
    _: KW_ONLY
    warnings: list[str] = field(default_factory=list, repr=False)
    """A warning for each schedule that may not mean what its author meant, if there are any."""


def synced_of(raw: dict[str, Any]) -> Synced:
    return Synced(
        created=raw["created"],
        changed=raw["changed"],
        unchanged=raw["unchanged"],
        removed=raw["removed"],
        unscheduled=raw.get("unscheduled", []),
        warnings=raw.get("warnings", []),
    )


@dataclass(frozen=True)
class SentSignal:
    """The result of a signal to a task."""

    id: str
    """The run that has got the signal. If it succeeds without reading the signal, the next run may get it."""
    is_duplicate: bool
    """True if an earlier signal had the same idempotency key. This one has then changed nothing."""


def sent_signal_of(raw: dict[str, Any]) -> SentSignal:
    return SentSignal(
        id=raw["id"],
        is_duplicate=raw["isDuplicate"],
    )


class RunSelector(TypedDict, total=False):
    """Which runs a search finds, a count counts, or a bulk action changes. All given conditions must be true. A
    condition that is unset or empty is refused, because an unset variable would otherwise match everyone's runs.
    """

    labels: Mapping[str, str | Sequence[str]]
    """Only runs that have all of these labels. For a list, any of its values will do. At most 1,000 values in all."""
    states: Sequence[str]
    """Only runs in one of these states. Default: all states, or those to which a bulk action applies."""
    key: str
    """Only runs with this key."""
    processor: str
    """Only runs of this processor."""
    job: str
    """Only runs of this job."""
    text: str
    """Part of the id, job, processor, error, arguments or result, in any case. JSON matches as it is stored, with
    its strings unescaped, and indented. Each field is searched whole.
    """
    parent: str
    """Only the children and parts of the run with this id."""
    worker: str
    """Only runs that the worker with this id has, or had last."""
    failure: str
    """Only the runs of the group of failures with this id: dead letters, and runs that wait for a retry."""
    waits_for_signal: str
    """Only unfinished runs with an open `waitFor` that takes a signal with this name. A search shows these waits in
    `awaitedSignals`.
    """
    waits_about: str
    """Only unfinished runs with an open `waitFor` that has this `about`. With `waits_for_signal`, it must be the
    same wait.
    """
    only_mismatched: bool
    """True: only runs that are held because their worker's code doesn't fit their stored steps."""
    since: datetime
    """Only runs that were created at this time or later."""
    until: datetime
    """Only runs that were created before this time."""
    ended_since: datetime
    """Only runs that ended at this time or later."""
    ended_until: datetime
    """Only runs that ended before this time."""
    only_dead_letters: bool
    """True: only dead runs that were neither replayed nor purged."""
    with_erased: bool
    """False: leave out erased runs. A bulk action always leaves them out."""


class RunSearch(RunSelector, total=False):
    """The conditions of a search or a count."""

    app: str
    """Only runs of this app. Default: all apps that the token may see."""
