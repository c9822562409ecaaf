"""The digest of a child's arguments, with which a replay or a redrive notices that they have changed."""

from __future__ import annotations

import contextlib
import dataclasses
import hashlib
import json
from typing import Any

from . import _json
from ._codec import Codec
from ._keyring import Keyring
from ._options import NewJob

_CANONICAL = json.JSONEncoder(sort_keys=True, separators=(",", ":"))


def arguments_digest(job: NewJob[Any], keyring: Keyring | None) -> int:
    data, content_type = Codec(None, "", "").read_payload(job._spec.payload)
    if content_type == _json.CONTENT_TYPE:
        with contextlib.suppress(ValueError, RecursionError):
            plain = _json.parse(data)
            # Only models write their sets in an order that varies between processes.
            if job._handler and job._handler.model_parameters:
                plain = _sort_sets(plain, job._handler.decode(data))
            data = _CANONICAL.encode(plain).encode()
    digest = keyring._sign(data) if keyring else hashlib.sha256(data).digest()
    return int.from_bytes(digest[:8], "big") or 1


def _sort_sets(plain: Any, value: Any) -> Any:
    """Sorts the arrays of a JSON document that are sets in its decoded `value`."""
    if isinstance(plain, list) and isinstance(value, set | frozenset):
        return sorted(plain, key=_CANONICAL.encode)
    if isinstance(plain, list) and isinstance(value, list | tuple) and len(plain) == len(value):
        return list(map(_sort_sets, plain, value))
    if isinstance(plain, dict):
        members = _members(value, plain)
        return {name: _sort_sets(item, members.get(name)) for name, item in plain.items()}
    return _sort_sets(plain, value.root) if getattr(value, "__pydantic_root_model__", False) else plain


def _members(value: Any, plain: dict[str, Any]) -> dict[str, Any]:
    """Returns the members of a decoded object under their names in JSON."""
    if getattr(value, "__pydantic_root_model__", False):
        return _members(value.root, plain)
    if isinstance(value, dict):
        return value if value.keys() == plain.keys() else dict(zip(plain, value.values(), strict=False))
    if fields := getattr(type(value), "model_fields", None):
        return {field.serialization_alias or name: getattr(value, name, None) for name, field in fields.items()}
    return {name: getattr(value, name, None) for name in plain} if dataclasses.is_dataclass(value) else {}
