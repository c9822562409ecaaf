"""Zstandard compression of payloads. The library is imported only when a job uses it."""

from __future__ import annotations

from ._errors import DecodeError

DECOMPRESSED_BYTES_MAX = 64 << 20
# This much input expands to at most 32 MiB, which bounds how far the output can overshoot the limit.
_CHUNK_BYTES = 1 << 10


def compress(data: bytes) -> bytes:
    import zstandard

    return zstandard.ZstdCompressor().compress(data)


def decompress(data: bytes) -> bytes:
    """Decompresses one or more frames. The library's stream reader is not used, because it accepts truncated data."""
    import zstandard

    decompressor = zstandard.ZstdDecompressor()
    frame, parts, size = decompressor.decompressobj(), [], 0
    for start in range(0, len(data), _CHUNK_BYTES):
        chunk = data[start : start + _CHUNK_BYTES]
        while chunk:
            if frame.eof:
                frame = decompressor.decompressobj()
            try:
                parts.append(frame.decompress(chunk))
            except zstandard.ZstdError as error:
                raise DecodeError(f"payload: not valid Zstandard data: {error}") from None
            size += len(parts[-1])
            if size > DECOMPRESSED_BYTES_MAX:
                raise DecodeError(f"payload: larger than {DECOMPRESSED_BYTES_MAX} bytes after decompression")
            chunk = frame.unused_data
    if not frame.eof:
        raise DecodeError("payload: the Zstandard data is truncated")
    return b"".join(parts)
