"""A task has methods in pairs, such as `ask` and `aask`, which write_sync.py doesn't keep alike."""

import inspect

import pytest

import taskd


@pytest.mark.parametrize(
    "name", [name for name, _ in inspect.getmembers(taskd.Task, inspect.iscoroutinefunction) if name.startswith("a")]
)
def test_an_async_method_of_a_task_has_the_signature_of_its_twin(name: str) -> None:
    twin = getattr(taskd.Task, name.removeprefix("a"))
    assert inspect.signature(getattr(taskd.Task, name)) == inspect.signature(twin)
