"""Tests processors: without a server, or with one whose time can be moved."""

from ._mailbox import Signal
from ._marks import UndoIncomplete
from ._open_runs import OpenRunsReport, UnfitRun, check_open_runs
from ._run import arun_batch, arun_processor, run_batch, run_processor
from ._server import TestServer

__all__ = [
    "OpenRunsReport",
    "Signal",
    "TestServer",
    "UndoIncomplete",
    "UnfitRun",
    "arun_batch",
    "arun_processor",
    "check_open_runs",
    "run_batch",
    "run_processor",
]
