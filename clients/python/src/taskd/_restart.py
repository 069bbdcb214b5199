"""What `ctx.restart` returns. Nothing is stored until the processor returns it."""

from collections.abc import Generator
from typing import Any

from ._packing import check_size
from ._payloads import Payload

RETURN_RESTART = "write return ctx.restart(arguments) in the processor"
_ARGUMENTS_BYTES_MAX = 64 * 1024 * 1024


class Restart:
    def __init__(self, arguments: Payload) -> None:
        remedy = "store the data as an artifact and pass its digest"
        check_size(arguments, _ARGUMENTS_BYTES_MAX, "the arguments of restart have", remedy)
        self.arguments = arguments

    def __await__(self) -> Generator[Any, None, Restart]:
        """An `async` processor may await it first, as it does the other methods of its context."""
        yield from ()
        return self
