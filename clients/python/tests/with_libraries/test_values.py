"""A value of a common library arrives, or gives an error that names the remedy."""

from requests.structures import CaseInsensitiveDict

from taskd._packing import pack


def test_a_mapping_arrives_as_a_dict() -> None:
    assert pack(CaseInsensitiveDict(a=1)).value() == {"a": 1}
