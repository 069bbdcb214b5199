"""Messages between the supervisor and a child: pickled tuples, each after its length.

To the child's main thread, on `runs`: run, exit. To another thread, on `control`: stop, stop member (of a batch), and
answer (to a post).
From the child, on `runs`: ready or broken, and then post, lease (a call of the real lease's method), end.
"""

import pickle
import socket
from collections.abc import Iterator
from typing import Any, NamedTuple

from .._answer_json import without_deep_parts


class Sockets(NamedTuple):
    runs: socket.socket
    control: socket.socket
    lifeline: socket.socket
    """Carries nothing. When it closes, the child is killed."""


def pack(*message: object) -> bytes:
    try:
        data = pickle.dumps(message)
    except RecursionError:
        data = pickle.dumps(tuple(map(without_deep_parts, message)))
    return len(data).to_bytes(4, "big") + data


def unpack(received: bytearray) -> Iterator[Any]:
    """Removes the complete messages from `received`."""
    while len(received) >= (end := 4 + int.from_bytes(received[:4], "big")):
        data = received[4:end]
        del received[:end]
        yield pickle.loads(data)
