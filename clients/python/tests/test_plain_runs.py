"""What a run without steps or output must not pay for."""

from unittest.mock import Mock

from taskd import Context
from taskd._execution import perform_here
from taskd._pool.child import _ChildLease
from taskd._processor import Destination, Processor
from taskd.testing._run import _memory_runs


def plain(ctx: Context) -> int:
    return 7


def test_a_plain_run_in_the_pool_does_not_wake_the_event_loop() -> None:
    processor: Processor[..., int] = Processor(plain, "plain", Destination("test"))
    child = Mock(has_used_loop=False)
    lease = _ChildLease(child, 0, _memory_runs(processor, [None], {})[0].taken())
    assert perform_here(lease, processor, (), lambda call: None) == [("reports", {"result": 7})]
    assert not child.has_used_loop
