"""The check that the cluster has completed its upgrade to this package's release.

A server could ignore or misread what a newer package sends. So `_http.py` sends nothing else until the check has
passed, and no other module asks what a server can do. A complete upgrade is never undone, so one answer is enough.
"""

import contextlib
import functools
import time
from collections.abc import Iterator

from ._errors import NotFound, OutcomeUnknown, Unavailable
from ._lease import logger
from ._version import __version__

RELEASE_PATH = "/cluster/release"
_SHARE_SECONDS = 1
"""How long a call waits for the answer to another call's check. Then it asks for itself."""
_REFUSAL_SECONDS = 0.5
"""For this long, the answer that the upgrade is not complete counts for all calls."""


class UpgradeIncomplete(Unavailable):
    code = "NOT_READY"


class UpgradeCheck:
    """Has no lock and no future, because threads, event loops and forked processes share it."""

    has_passed = False

    def __init__(self) -> None:
        self._asked_until = self._refused_until = 0.0
        self._refusal = ""
        self._has_warned = False

    def is_being_asked(self, waiting_since: float) -> bool:
        """True if the caller should wait for the answer to another call's check."""
        return time.monotonic() < min(self._asked_until, waiting_since + _SHARE_SECONDS)

    @contextlib.contextmanager
    def asking(self) -> Iterator[None]:
        """Surrounds the request and `answered`. Raises instead, if a recent answer still counts."""
        if time.monotonic() < self._refused_until:
            raise UpgradeIncomplete(self._refusal)
        self._asked_until = time.monotonic() + _SHARE_SECONDS
        try:
            yield
        except NotFound as error:
            if error.code is None:  # The answer is not from taskd.
                raise
            raise self._refuse(f"a server doesn't name its release: {error}") from None
        except OutcomeUnknown as error:  # The caller's own request was not sent.
            raise Unavailable(str(error)) from None
        finally:
            self._asked_until = 0

    def answered(self, release: str) -> None:
        if _major_and_minor(release) < _major_and_minor(__version__):
            raise self._refuse(f"it works as release {release}")
        self.has_passed = True

    def warn_once(self) -> None:
        if not self._has_warned:
            self._has_warned = True
            logger.warning("%s; waiting", self._refusal)

    def _refuse(self, cause: str) -> UpgradeIncomplete:
        needed = "{}.{}.0".format(*_major_and_minor(__version__))
        problem = f"the cluster's upgrade to {needed} is not complete ({cause}), and this program needs it"
        remedy = f"upgrade all servers to {needed} or later, and remove --compatible-with from those that have it"
        self._refusal, self._refused_until = f"{problem}: {remedy}", time.monotonic() + _REFUSAL_SECONDS
        return UpgradeIncomplete(self._refusal)


@functools.lru_cache(256)
def check_of(*addresses: str) -> UpgradeCheck:
    """All clients and workers of a process that have the same servers share one check."""
    return UpgradeCheck()


def _major_and_minor(version: str) -> list[int]:
    return [int(each) for each in version.split(".")[:2]]
