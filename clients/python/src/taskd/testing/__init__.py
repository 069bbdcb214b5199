"""Tests processors: alone, or with a server whose time can be moved."""

from ._handle import AsyncTestRun, TestRun
from ._open_runs import OpenRunsReport, UnfitRun, check_open_runs
from ._outcome import UndoIncomplete
from ._plan import Signal
from ._run import arun_batch, arun_processor, run_batch, run_processor
from ._server import TestServer

__all__ = [
    "AsyncTestRun",
    "OpenRunsReport",
    "Signal",
    "TestRun",
    "TestServer",
    "UndoIncomplete",
    "UnfitRun",
    "arun_batch",
    "arun_processor",
    "check_open_runs",
    "run_batch",
    "run_processor",
]
