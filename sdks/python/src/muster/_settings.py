"""Connection settings: addresses, tenant, API key and TLS files."""

from __future__ import annotations

import ipaddress
import logging
import os
import re
import ssl
import time
from collections.abc import Sequence
from pathlib import Path
from typing import TypeAlias, TypedDict
from urllib.parse import urlsplit

import grpc

from . import _values as check
from ._errors import InvalidArgument
from ._files import read_file, read_secret
from ._keyring import Keyring

FilePath: TypeAlias = str | os.PathLike[str]

_DEFAULT_ADDRESSES = "127.0.0.1:7001,127.0.0.1:7002,127.0.0.1:7003"
_KEY_RELOAD_SECONDS = 5
_VARIABLES = {
    "address": "MUSTER_ADDRESS",
    "tenant": "MUSTER_TENANT",
    "key": "MUSTER_KEY",
    "ca": "MUSTER_CA",
    "keyring": "MUSTER_KEYRING",
}


class Settings(TypedDict, total=False):
    """The keyword arguments of `Client` and `App`. `None` selects the environment variable or the default."""

    address: str | Sequence[str] | None
    tenant: str | None
    key: str | None
    key_file: FilePath | None
    ca: FilePath | None
    certificate: FilePath | None
    private_key: FilePath | None
    keyring: Keyring | FilePath | None
    discover: bool | None
    unset_in_payload: bool | None
    timeout: check.Duration | None
    attempt_timeout: check.Duration | None


def parse_address(address: str) -> str:
    """Normalises an address to `scheme://host:port`."""
    try:
        text = address.strip()
        url = urlsplit(text if "://" in text else f"http://{text}")
        host, port = url.hostname, url.port
        usable = host and host not in ("0.0.0.0", "::") and " " not in host and port != 0 and url.path in ("", "/")
        if host and usable and url.scheme in ("http", "https") and not url.username:
            port = port or (443 if url.scheme == "https" else 80)
            return f"{url.scheme}://[{host}]:{port}" if ":" in host else f"{url.scheme}://{host}:{port}"
    except (ValueError, AttributeError):
        pass
    raise check.invalid("address", address, "an address such as 127.0.0.1:7001 or https://muster.example.com:7001")


def is_exposed(address: str) -> bool:
    """Returns whether traffic to this address leaves the machine unencrypted."""
    url = urlsplit(address)
    try:
        local = ipaddress.ip_address(url.hostname or "").is_loopback
    except ValueError:
        local = url.hostname == "localhost"
    return url.scheme == "http" and not local


def _bearer(field: str, key: str) -> str:
    # The message must not quote the key.
    if not isinstance(key, str) or not re.fullmatch(r"[!-~]+", key.strip()):
        raise InvalidArgument(field, "expected an API key such as mst_..., or an identity provider's token")
    return f"Bearer {key.strip()}"


class Config:
    """Validated settings, completed from the environment."""

    def __init__(self, settings: Settings, test_server: str | None = None) -> None:
        given: dict[str, object] = {name: os.environ.get(variable) or None for name, variable in _VARIABLES.items()}
        given |= {name: value for name, value in settings.items() if value is not None}
        if test_server:
            # A test server has neither TLS nor authentication.
            given |= dict.fromkeys(("key", "key_file", "ca", "certificate", "private_key"))
            given |= {"address": test_server, "discover": True}
        values: Settings = given  # type: ignore[assignment]

        address = values.get("address")
        address = _DEFAULT_ADDRESSES if address is None else address
        addresses = address.split(",") if isinstance(address, str) else check.items("address", address, 64)
        self.addresses = list(dict.fromkeys(map(parse_address, addresses)))
        if not self.addresses:
            raise check.invalid("address", address, "at least one address")
        self.discover = check.flag("discover", values.get("discover", True))  # type: ignore[arg-type]
        self.unset_in_payload = check.flag("unset_in_payload", values.get("unset_in_payload", False))  # type: ignore[arg-type]
        self.timeout = _seconds("timeout", values.get("timeout"), 30)
        self.attempt_timeout = _seconds("attempt_timeout", values.get("attempt_timeout"), 3)

        key, self._key_file = values.get("key"), values.get("key_file")
        self._key_read_at = time.monotonic()
        if self._key_file is not None:
            key = read_secret("key_file", Path(self._key_file))
        self._authorization = None if key is None else _bearer("key", key)
        self.has_key = key is not None
        exposed = next(filter(is_exposed, self.addresses), None)
        if self.has_key and exposed:
            logging.getLogger("muster").warning("The key is sent to %s unencrypted; use https://", exposed)

        ca, certificate, private_key = values.get("ca"), values.get("certificate"), values.get("private_key")
        if (certificate is None) != (private_key is None):
            raise InvalidArgument("certificate", "certificate and private_key must be given together")
        self._ca = None if ca is None else Path(ca).absolute()
        self._authorities = None if ca is None else _pem("ca", read_file("ca", Path(ca)))
        self._system_roots = b"" if ca is None else _system_roots()
        self._identity = (
            None if private_key is None else _pem("private_key", read_secret("private_key", Path(private_key))),
            None if certificate is None else _pem("certificate", read_file("certificate", Path(certificate))),
        )

        # Without an explicit tenant, the cluster derives the tenant from the key or certificate.
        tenant = values.get("tenant")
        self.tenant_is_explicit = tenant is not None
        identified = self.has_key or certificate is not None
        self.tenant = check.name("tenant", tenant) if tenant is not None else None if identified else "default"
        keyring = values.get("keyring")
        self.keyring = keyring if keyring is None or isinstance(keyring, Keyring) else Keyring.read(keyring)
        if self.keyring and self.tenant is None:
            raise InvalidArgument("tenant", "required with both a keyring and a key, because encryption depends on it")

    def credentials(self) -> grpc.ChannelCredentials:
        """Returns the credentials for a new connection. The `ca` file is reread, so that the CA can be replaced."""
        if self._ca is not None:
            try:
                self._authorities = _pem("ca", read_file("ca", self._ca))
            except InvalidArgument as error:
                logging.getLogger("muster").warning("Continuing with the previous authorities: %s", error)
        roots = self._authorities and self._authorities + b"\n" + self._system_roots
        return grpc.ssl_channel_credentials(roots, *self._identity)

    def metadata(self, tenant: str | None = None) -> tuple[tuple[str, str], ...]:
        """Returns the request headers. A key file is reread periodically, because tokens are short-lived."""
        if self._key_file is not None and time.monotonic() - self._key_read_at >= _KEY_RELOAD_SECONDS:
            self._key_read_at = time.monotonic()
            try:
                self._authorization = _bearer("key_file", read_secret("key_file", Path(self._key_file)))
            except InvalidArgument as error:
                logging.getLogger("muster").warning("Continuing with the previous key: %s", error)
        headers = (("muster-tenant", tenant or self.tenant), ("authorization", self._authorization))
        return tuple((name, value) for name, value in headers if value)


def _seconds(field: str, value: check.Duration | None, default: float) -> float:
    return default if value is None else check.seconds(field, value, 0.001, check.DAY)


def _system_roots() -> bytes:
    """Returns the system's trust store, which gRPC does not use when it is given any other root certificate."""
    certificates = ssl.create_default_context().get_ca_certs(binary_form=True)
    return "".join(map(ssl.DER_cert_to_PEM_cert, certificates)).encode()


def _pem(field: str, content: str) -> bytes:
    if "-----BEGIN " not in content:
        raise InvalidArgument(field, "expected a file in PEM format")
    return content.encode()
