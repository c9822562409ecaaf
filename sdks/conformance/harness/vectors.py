"""The shared test vectors of the encryption format."""

import json
import os
from base64 import b64decode
from pathlib import Path

from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from .jobs import TENANT

VECTORS = json.loads((Path(__file__).parent.parent / "encryption-vectors.json").read_text(encoding="utf-8"))

_CIPHER = AESGCM(b64decode(VECTORS["keyring"]["keys"][VECTORS["keyring"]["current"]]))
_NONCE_BYTES = 12


def _associated_data(purpose: str, kind: str) -> bytes:
    return b"".join(len(part).to_bytes(8, "little") + part.encode() for part in (purpose, TENANT, kind))


def encrypt(purpose: str, kind: str, plain: bytes) -> bytes:
    """Returns a nonce and ciphertext, under the current key of the vectors."""
    nonce = os.urandom(_NONCE_BYTES)
    return nonce + _CIPHER.encrypt(nonce, plain, _associated_data(purpose, kind))


def decrypt(purpose: str, kind: str, data: bytes) -> bytes:
    return _CIPHER.decrypt(data[:_NONCE_BYTES], data[_NONCE_BYTES:], _associated_data(purpose, kind))
