"""Checks what a step or a batch costs, and what it has used."""

from collections.abc import Mapping

from ._errors import InvalidRequest

_COST_MAX = 1_000_000_000

Costs = dict[str, int]
"""A cost for each budget, by the budget's name."""


def checked_uses(uses: object) -> Costs:
    return {} if uses is None else _checked(uses, "uses", 1)


def checked_used(used: object) -> Costs:
    return _checked(used, "the argument of used", 0)


def _checked(costs: object, what: str, least: int) -> Costs:
    if not isinstance(costs, Mapping) or not all(isinstance(name, str) for name in costs):
        raise InvalidRequest(f'{what} is {costs!r}: give a dict with a cost for each budget, such as {{"model": 1}}')
    for name, cost in costs.items():
        if isinstance(cost, bool) or not isinstance(cost, int) or not least <= cost <= _COST_MAX:
            remedy = f"give a whole number from {least} to {_COST_MAX}"
            raise InvalidRequest(f"the cost for the budget {name!r} is {cost!r}: {remedy}")
    return dict(costs)
