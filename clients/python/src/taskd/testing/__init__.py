"""Tests processors: without a server, or with one whose time can be moved."""

from ._mailbox import Signal
from ._marks import UndoIncomplete
from ._run import arun_batch, arun_processor, run_batch, run_processor
from ._server import TestServer

__all__ = ["Signal", "TestServer", "UndoIncomplete", "arun_batch", "arun_processor", "run_batch", "run_processor"]
