"""taskd in Django. As an entry of INSTALLED_APPS, it adds the command `taskd_worker`.

Every worker imports this module, so it must work without Django.
"""

import importlib.util
import os
import sys
from collections.abc import Sequence

from .._middleware import Middleware


def set_up() -> None:
    """Loads the project that DJANGO_SETTINGS_MODULE names, if any, so that processors can import its models."""
    if os.environ.get("DJANGO_SETTINGS_MODULE") and importlib.util.find_spec("django"):
        import django
        from django.apps import apps

        if not apps.ready:
            django.setup()


def with_tended_connections(middleware: Sequence[Middleware]) -> Sequence[Middleware]:
    if "django.db" not in sys.modules:
        return middleware
    from ._connections import tend_connections

    return middleware if tend_connections in middleware else [tend_connections, *middleware]
