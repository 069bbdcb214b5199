"""Keeps the secrets of URLs out of the library's log. The patterns are those of the server's credentials.ts."""

import logging
import re

_LOGIN = re.compile(r"(?<=://)[^\s/:]*:[^\s/]*@")
_PARAMETER = re.compile(
    r"([?&;](?:[\w.-]{0,40}(?:password|passwd|secret|credential|signature|token"
    r"|(?:api|access|app|account|auth|license|private|secret|subscription)[-_]?key)|key|sig|auth|jwt|pwd|pass|appid)=)"
    r"""[^\s&#"'<>\\]*[^\s&#"'<>\\.,:;)]""",
    re.IGNORECASE,
)


def _without_secrets(text: str) -> str:
    return _PARAMETER.sub(r"\1[redacted]", _LOGIN.sub("", text))


def remove_secrets(record: logging.LogRecord) -> bool:
    """A filter for a logger. A record without secrets stays as it is."""
    message = record.getMessage()
    if (clean := _without_secrets(message)) != message:
        record.msg, record.args = clean, ()
    if record.exc_info:
        traceback = logging.Formatter().formatException(record.exc_info)
        if (clean := _without_secrets(traceback)) != traceback:
            # Many formatters would write the traceback again from `exc_info`.
            record.exc_text, record.exc_info = clean, None
    return True
