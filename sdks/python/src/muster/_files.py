"""Reads certificate, key and keyring files."""

from __future__ import annotations

import codecs
import os
from pathlib import Path

from ._errors import InvalidArgument


def read_file(field: str, path: Path) -> str:
    """Reads UTF-8 text, or UTF-16 text that starts with a byte order mark."""
    try:
        data = path.read_bytes()
        return data.decode("utf-16" if data[:2] in (codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE) else "utf-8-sig")
    except OSError as error:
        raise InvalidArgument(field, f"cannot read {path}: {error.strerror}") from None
    except UnicodeDecodeError:
        raise InvalidArgument(field, f"{path} is not a text file") from None


def read_secret(field: str, path: Path) -> str:
    """Like `read_file`, but rejects a file that every user of the machine can access."""
    content = read_file(field, path)
    if os.name == "posix" and path.stat().st_mode & 0o006:
        raise InvalidArgument(field, f"every user of this machine can access {path}; run chmod o-rwx {path}")
    return content
