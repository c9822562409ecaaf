"""Runs a Celery application on Muster.

Set `broker_url = "muster://HOST"` and `result_backend = "muster://"`.
"""

from . import _internals  # noqa: F401 (checks Celery's version before the other modules use it)
from ._backend import Backend
from ._errors import Unsupported
from ._transport import Transport

__all__ = ["Backend", "Transport", "Unsupported"]
