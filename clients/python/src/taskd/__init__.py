"""Client and worker for the task scheduler taskd, over its HTTP API."""

from ._client import AsyncClient, Client
from ._context import AsyncContext, Context
from ._errors import (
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
    StepFailed,
    TaskdError,
    Unavailable,
    WaitTimeout,
)
from ._model import Job, Run, RunKey
from ._worker import Worker

__all__ = [
    "AsyncClient",
    "AsyncContext",
    "Cancelled",
    "CertificateError",
    "Client",
    "Conflict",
    "Context",
    "Interrupted",
    "InvalidRequest",
    "Job",
    "NonRetryable",
    "NotAllowed",
    "NotFound",
    "OutcomeUnknown",
    "ResultTimeout",
    "RetryAfter",
    "Run",
    "RunFailed",
    "RunKey",
    "StepFailed",
    "TaskdError",
    "Unavailable",
    "WaitTimeout",
    "Worker",
]
