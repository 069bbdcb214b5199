"""The run of a test, as the option `drive` gets it."""

from .async_run import AsyncTestRun
from .sync_run import TestRun

__all__ = ["AsyncTestRun", "TestRun"]
