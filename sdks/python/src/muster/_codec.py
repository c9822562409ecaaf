"""The encrypted forms of payloads, results and text. Without a keyring, data is sent unchanged."""

from __future__ import annotations

import base64
import contextlib
from collections.abc import Mapping
from dataclasses import dataclass

from ._compression import decompress
from ._errors import DecryptionError
from ._keyring import Keyring
from ._proto import jobs_pb2 as pb
from ._values import truncate, truncate_middle

#: The metadata entry with the name of the event for which a rule created the job.
EVENT_KEY = "muster-event"

_PAYLOAD = "application/vnd.muster.encrypted;key="
_RESULT = b"\0encrypted;key="
_TEXT = "encrypted;key="

# The limits of the cluster, and the longest plain text whose encrypted form stays within them.
_TEXT_BYTES_MAX, _PLAIN_TEXT_BYTES_MAX = 4 << 10, 2_900
_DETAILS_BYTES_MAX, _PLAIN_DETAILS_BYTES_MAX = 16 << 10, 12_000


@dataclass(slots=True)
class Codec:
    """Encrypts and decrypts the data of one tenant and kind."""

    keyring: Keyring | None
    tenant: str
    kind: str

    def for_event(self, name: str) -> Codec:
        return Codec(self.keyring, self.tenant, f"event:{name}")

    def for_signal(self, name: str) -> Codec:
        return self.for_event(f"signal:{name}")

    def encrypt_payload(self, payload: pb.Payload, distinction: str) -> None:
        """Encrypts in place. `distinction` identifies the call, so that only its retries have the same digest."""
        if self.keyring:
            content_type = payload.content_type.encode()
            plain = bytes([len(content_type)]) + content_type + payload.data
            payload.data, payload.digest = self._encrypt(self.keyring, "payload", distinction, plain)
            payload.content_type = _PAYLOAD + self.keyring.current

    def read_payload(self, payload: pb.Payload, metadata: Mapping[str, str] | None = None) -> tuple[bytes, str]:
        """Returns the decrypted and decompressed data, and its content type."""
        data, content_type = self._decrypt_payload(payload, metadata)
        return decompress(data) if payload.encoding == pb.ENCODING_ZSTD else data, content_type

    def _decrypt_payload(self, payload: pb.Payload, metadata: Mapping[str, str] | None) -> tuple[bytes, str]:
        if not payload.content_type.startswith(_PAYLOAD):
            return payload.data, payload.content_type
        if metadata and EVENT_KEY in metadata:
            # A job that a rule created has the event's payload, unless a redrive replaced it.
            with contextlib.suppress(DecryptionError):
                return self.for_event(metadata[EVENT_KEY])._decrypt_payload(payload, None)
        plain = self._decrypt("payload", payload.content_type.removeprefix(_PAYLOAD), payload.data)
        start = 1 + int.from_bytes(plain[:1], "little")
        if start > len(plain):
            raise DecryptionError("the decrypted payload is shorter than its content type", altered=True)
        return plain[start:], plain[1:start].decode(errors="replace")

    def encrypt_result(self, job_id: str, data: bytes) -> bytes:
        """Encrypts a result, a step's result or a checkpoint."""
        if not self.keyring or not data:
            return data
        return _RESULT + self.keyring.current.encode() + b"\0" + self._encrypt(self.keyring, "result", job_id, data)[0]

    def decrypt_result(self, data: bytes) -> bytes:
        if not data.startswith(_RESULT):
            return data
        key, _, content = data.removeprefix(_RESULT).partition(b"\0")
        return self._decrypt("result", key.decode(errors="replace"), content)

    def encrypt_text(self, text: str) -> str:
        """Truncates and encrypts an error message, a progress message or a log line."""
        return self._encrypt_text(truncate(text, _PLAIN_TEXT_BYTES_MAX if self.keyring else _TEXT_BYTES_MAX))

    def encrypt_details(self, text: str) -> str:
        limit = _PLAIN_DETAILS_BYTES_MAX if self.keyring else _DETAILS_BYTES_MAX
        return self._encrypt_text(truncate_middle(text, limit))

    def encrypt_metadata(self, text: str, distinction: str) -> str:
        """Encrypts a metadata value that is derived from the payload. `decrypt_text` reads it."""
        return self._encrypt_text(text, distinction)

    def decrypt_text(self, text: str) -> str:
        """Returns the text unchanged if it cannot be decrypted."""
        if text.startswith(_TEXT):
            key, _, content = text.removeprefix(_TEXT).partition(";")
            with contextlib.suppress(DecryptionError, ValueError):
                return self._decrypt("error", key, base64.b64decode(content)).decode(errors="replace")
        return text

    def _encrypt_text(self, text: str, distinction: str = "") -> str:
        if not self.keyring or not text:
            return text
        # Without a distinction, equal messages have equal ciphertexts, so that the cluster can group dead jobs.
        content = self._encrypt(self.keyring, "error", distinction, text.encode())[0]
        return f"{_TEXT}{self.keyring.current};{base64.b64encode(content).decode()}"

    def _encrypt(self, keyring: Keyring, purpose: str, distinction: str, plain: bytes) -> tuple[bytes, int]:
        return keyring._encrypt((purpose, self.tenant, self.kind), distinction, plain)

    def _decrypt(self, purpose: str, key: str, data: bytes) -> bytes:
        if not self.keyring:
            raise DecryptionError(f"the data is encrypted with key {key}, and this client has no keyring")
        return self.keyring._decrypt((purpose, self.tenant, self.kind), key, data)
