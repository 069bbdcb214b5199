"""The client, which submits and controls runs, jobs and budgets.

`async_client.py` and `async_budgets.py` are the source of both the sync and the `async` classes. What differs between
threads and event loops is in `senders.py`.
"""

from .async_client import AsyncClient
from .sync_client import Client

__all__ = ["AsyncClient", "Client"]
