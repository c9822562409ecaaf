"""Code that the Celery and Django integrations share."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

from ._client import Client

_clients: dict[str, Client] = {}


def shared_client(settings: Mapping[str, Any]) -> Client:
    """Returns one client per configuration, because both frameworks create a backend object in every thread."""
    key = repr(sorted(settings.items()))
    return _clients.get(key) or _clients.setdefault(key, Client(**settings))


def kind_of(task_name: str) -> str:
    """Converts a task's name to a valid kind. Workers read the exact name from the payload."""
    return re.sub(r"[^A-Za-z0-9._-]", "_", task_name)[:128]
