"""The text of a failed attempt."""

import traceback

from ._errors import leaves_of

_LENGTH_MAX = 4_000
_SUMMARY_LENGTH_MAX = 1_500
_ERRORS_MAX = 6


def error_text(error: BaseException) -> str:
    """Returns the traceback. The server would cut the end of a long one, so that gets its messages first."""
    text = "".join(traceback.format_exception(error)).rstrip()
    if len(text) <= _LENGTH_MAX:
        return text
    errors = _shown_with(error)
    messages = ("".join(traceback.format_exception_only(each)) for each in errors)
    summary = "\nafter ".join(each[: min(1_000, _SUMMARY_LENGTH_MAX // len(errors))].rstrip() for each in messages)
    return f"{summary}\n…{text[len(summary) + 100 - _LENGTH_MAX :]}"


def _shown_with(error: BaseException) -> list[BaseException]:
    """Returns the error, and the nearest others that its traceback shows."""
    found = [error]
    for each in found:
        earlier = each.__cause__ if each.__suppress_context__ else each.__context__
        for other in [*leaves_of(each), earlier]:
            if other is not None and len(found) < _ERRORS_MAX and not any(other is it for it in found):
                found.append(other)
    return found
