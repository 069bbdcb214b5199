"""Client and worker for the task scheduler taskd, over its HTTP API."""

from ._answers import (
    AwaitedSignal,
    Budget,
    BudgetLimits,
    Erased,
    Job,
    PartCounts,
    PartOf,
    RecentRun,
    Retention,
    Run,
    RunCount,
    RunEvent,
    SentSignal,
    Skip,
    Synced,
    TaskInfo,
    TaskWorker,
)
from ._batch import Batch
from ._client import AsyncClient, Client
from ._context import AsyncContext, Context
from ._errors import (
    AskRejected,
    AttemptStopped,
    Cancelled,
    CertificateError,
    Conflict,
    Interrupted,
    InvalidRequest,
    NonRetryable,
    NotAllowed,
    NotFound,
    OutcomeUnknown,
    ResultTimeout,
    RetryAfter,
    RunFailed,
    StepCancelled,
    StepFailed,
    TaskdError,
    Throttled,
    Unavailable,
    WaitTimeout,
)
from ._events import Attempt, current_run
from ._many_runs import BulkCount
from ._messages import AsyncMessage, Message
from ._middleware import Middleware
from ._model import RunKey
from ._pool.processes import ProcessPool
from ._processor import Processor
from ._retry import Retry
from ._submissions import EndedRunId, Submission, SubmitManyFailed
from ._task import Task, declare_task
from ._worker import Worker

__all__ = [
    "AskRejected",
    "AsyncClient",
    "AsyncContext",
    "AsyncMessage",
    "Attempt",
    "AttemptStopped",
    "AwaitedSignal",
    "Batch",
    "Budget",
    "BudgetLimits",
    "BulkCount",
    "Cancelled",
    "CertificateError",
    "Client",
    "Conflict",
    "Context",
    "EndedRunId",
    "Erased",
    "Interrupted",
    "InvalidRequest",
    "Job",
    "Message",
    "Middleware",
    "NonRetryable",
    "NotAllowed",
    "NotFound",
    "OutcomeUnknown",
    "PartCounts",
    "PartOf",
    "ProcessPool",
    "Processor",
    "RecentRun",
    "ResultTimeout",
    "Retention",
    "Retry",
    "RetryAfter",
    "Run",
    "RunCount",
    "RunEvent",
    "RunFailed",
    "RunKey",
    "SentSignal",
    "Skip",
    "StepCancelled",
    "StepFailed",
    "Submission",
    "SubmitManyFailed",
    "Synced",
    "Task",
    "TaskInfo",
    "TaskWorker",
    "TaskdError",
    "Throttled",
    "Unavailable",
    "WaitTimeout",
    "Worker",
    "current_run",
    "declare_task",
]
