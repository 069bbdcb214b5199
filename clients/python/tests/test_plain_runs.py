"""What a run without steps or output must not pay for."""

from unittest.mock import Mock

from taskd import Context
from taskd._execution import perform_here
from taskd._pool.child import _ChildLease
from taskd._processor import Destination, Processor


def plain(ctx: Context) -> int:
    return 7


def test_a_plain_run_in_the_pool_does_not_wake_the_event_loop() -> None:
    processor: Processor[..., int] = Processor(plain, "plain", Destination("test"))
    child = Mock(has_used_loop=False)
    run = {"id": "0:1", "leaseToken": 1, "app": "test", "processor": "plain", "job": None, "steps": []}
    run |= {"attempt": 1, "attemptsMax": 1, "deadline": None, "stableId": ""}
    lease = _ChildLease(child, 0, run)
    assert perform_here(lease, processor, (), lambda call: None) == [("reports", {"result": 7})]
    assert not child.has_used_loop
