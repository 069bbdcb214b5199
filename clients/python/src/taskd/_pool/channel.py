"""Messages between the supervisor and a child: pickled tuples, each after its length.

To the child: run, stop, answer (to a post), exit.
From the child: ready or broken, and then post, lease (a call of a method of the real lease), end.
"""

from __future__ import annotations

import pickle
from collections.abc import Iterator
from typing import Any


def pack(*message: object) -> bytes:
    data = pickle.dumps(message)
    return len(data).to_bytes(4, "big") + data


def unpack(received: bytearray) -> Iterator[Any]:
    """Removes the complete messages from `received`."""
    while len(received) >= (end := 4 + int.from_bytes(received[:4], "big")):
        data = received[4:end]
        del received[:end]
        yield pickle.loads(data)
