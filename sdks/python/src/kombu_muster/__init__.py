"""Registers the broker URLs `muster://` and `musters://` with kombu.

Kombu has no entry point for transports, so this module is loaded as a serializer that encodes and decodes nothing.
Every process that uses kombu loads it, so it imports neither the SDK nor Celery.
"""

from __future__ import annotations

import functools
import sys
import warnings
from typing import Any

from kombu.connection import Connection
from kombu.transport import TRANSPORT_ALIASES

#: The encoder, the decoder and the content type.
SERIALIZER = (None, None, "application/x-muster-unused")

_SCHEMES = ("muster", "musters")


def _is_muster(value: object) -> bool:
    """Accepts a URL, or the alias, path or class of a transport."""
    return str(getattr(value, "driver_type", value)).startswith("muster")


def _overridden_setting(url: object, transport: object) -> str | None:
    """Returns the setting that selects Muster in vain for a connection to another broker."""
    if _is_muster(transport):
        return "broker_transport"
    app = getattr(sys.modules.get("celery"), "current_app", None)
    if app and app.configured and url == app.conf.broker_write_url and _is_muster(app.conf.get("broker_url")):
        return "broker_url"
    return None


def _warn_of_other_brokers() -> None:
    """The transport cannot issue this warning, because kombu does not load it if another broker takes precedence."""
    initialise = Connection.__init__

    @functools.wraps(initialise)
    def __init__(self: Any, hostname: Any = "localhost", *arguments: Any, **options: Any) -> None:
        initialise(self, hostname, *arguments, **options)
        is_other = self.transport_cls in TRANSPORT_ALIASES and self.transport_cls not in _SCHEMES
        if is_other and (setting := _overridden_setting(hostname, options.get("transport"))):
            warnings.warn(
                f"Tasks are sent to the broker {self.transport_cls!r}, although {setting} selects Muster. Remove the "
                "other broker from CELERY_BROKER_URL, broker_url, broker_write_url and broker_transport",
                stacklevel=1,
            )

    Connection.__init__ = __init__


TRANSPORT_ALIASES.update(dict.fromkeys(_SCHEMES, "muster.celery:Transport"))
_warn_of_other_brokers()
