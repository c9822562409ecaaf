"""The keyring, and the encryption primitive that all Muster clients share."""

from __future__ import annotations

import base64
import hmac
import json
import os
import re
import struct
from pathlib import Path

from ._errors import DecryptionError, InvalidArgument
from ._files import read_secret

_NONCE_BYTES = 12


def _framed(*parts: str) -> bytes:
    return b"".join(struct.pack("<Q", len(data)) + data for data in map(str.encode, parts))


def _key_bytes(name: str, encoded: str) -> bytes:
    try:
        key = base64.b64decode(encoded, validate=True)
    except (ValueError, TypeError):
        key = b""
    if len(key) != 32:
        raise InvalidArgument("keyring", f"key {name} is not 32 bytes in base64")
    return key


class Keyring:
    """Keys that encrypt job data. The argument is the content of a file from `muster keyring create`."""

    def __init__(self, text: str) -> None:
        try:
            from cryptography.hazmat.primitives.ciphers.aead import AESGCM
        except ImportError:
            raise InvalidArgument("keyring", "encryption requires the extra muster-jobs[encryption]") from None
        try:
            stored = json.loads(text)
            current, keys, digest = stored["current"], dict(stored["keys"].items()), stored["digest"]
        except (ValueError, TypeError, KeyError, AttributeError, RecursionError):
            # The parser's message could quote a key.
            raise InvalidArgument("keyring", "expected JSON with the fields current, keys and digest") from None
        for name in keys:
            if not re.fullmatch(r"[A-Za-z0-9._-]{1,32}", name):
                raise InvalidArgument("keyring", f"key id {name!r} is not 1 to 32 characters from A-Z a-z 0-9 . _ -")
        if not isinstance(current, str) or current not in keys:
            raise InvalidArgument("keyring", f"the current key {current!r} is missing")
        self.current = current
        self._ciphers = {name: AESGCM(_key_bytes(name, key)) for name, key in keys.items()}
        self._digest_key = _key_bytes("digest", digest)
        # Derived from the current key, so that the holder of a retired keyring cannot predict nonces.
        self._nonce_key = hmac.digest(_key_bytes(current, keys[current]), b"muster nonce key", "sha256")

    @classmethod
    def read(cls, path: str | os.PathLike[str]) -> Keyring:
        """Reads a keyring file. A file that every user of the machine can access is rejected."""
        return cls(read_secret("keyring", Path(path)))

    def __repr__(self) -> str:
        return f"<Keyring current={self.current!r} keys={list(self._ciphers)}>"

    def _sign(self, data: bytes) -> bytes:
        return hmac.digest(self._digest_key, data, "sha256")

    def _encrypt(self, owner: tuple[str, str, str], distinction: str, plain: bytes) -> tuple[bytes, int]:
        """Returns the ciphertext and a digest. `owner` is the purpose, tenant and kind that it is bound to."""
        associated = _framed(*owner)
        mac = self._sign(associated + _framed(distinction) + plain)
        nonce = hmac.digest(self._nonce_key, mac, "sha256")[:_NONCE_BYTES]
        digest = int.from_bytes(mac[_NONCE_BYTES : _NONCE_BYTES + 8], "little") or 1
        return nonce + self._ciphers[self.current].encrypt(nonce, plain, associated), digest

    def _decrypt(self, owner: tuple[str, str, str], key: str, data: bytes) -> bytes:
        from cryptography.exceptions import InvalidTag

        if key not in self._ciphers:
            raise DecryptionError(f"the data is encrypted with key {key}, which is not in this keyring")
        try:
            return self._ciphers[key].decrypt(data[:_NONCE_BYTES], data[_NONCE_BYTES:], _framed(*owner))
        except (InvalidTag, ValueError):
            message = f"the data encrypted with key {key} was modified, or belongs to another tenant, kind or keyring"
            raise DecryptionError(message, altered=True) from None
