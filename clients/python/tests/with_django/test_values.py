"""The values of Django's own classes."""

from typing import Any

import pytest
from django.http import QueryDict
from django.utils.translation import gettext_lazy, ngettext_lazy
from shop.models import Order
from test_arrival import arriving, step_value

import taskd


def test_a_lazy_string_and_a_query_with_single_values_arrive() -> None:
    assert repr(arriving(Any, [gettext_lazy("Hi"), QueryDict("id=1")])) == repr(["Hi", {"id": "1"}])


@pytest.mark.parametrize(
    ("value", "remedy"),
    [
        (QueryDict("id=1&id=2"), "getlist"),
        ({"id": Order.objects.all()}, "values"),
        ({"id": ngettext_lazy("{n} row", "{n} rows", "n")}, "format"),
    ],
    ids=["query", "rows", "plural"],
)
def test_what_cannot_arrive_has_a_remedy(value: Any, remedy: str) -> None:
    got = step_value(value)
    for use in (lambda: arriving(Any, value), lambda: str(got["id"])):
        with pytest.raises(taskd.InvalidRequest, match=rf"\['id'\].*{remedy}\(\)"):
            use()
