"""What a processor gets as its first argument.

`async_context.py` and `async_message.py` are the source of both the sync and the `async` classes. What differs between
a thread and the event loop is in `drivers.py`. What never waits is in `base.py`.
"""

from .async_context import AsyncContext
from .async_message import AsyncMessage
from .sync_context import Context
from .sync_message import Message

__all__ = ["AsyncContext", "AsyncMessage", "Context", "Message"]
