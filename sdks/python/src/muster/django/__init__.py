"""A backend for Django's tasks framework.

Add `muster.django` to `INSTALLED_APPS`, and set the `BACKEND` in `TASKS` to `muster.django.Backend`.
"""

from ._backend import Backend
from ._worker import worker_app

__all__ = ["Backend", "worker_app"]
