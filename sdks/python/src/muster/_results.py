"""Encodes the result of a job, and decodes it as the handler's return annotation."""

from __future__ import annotations

import contextlib
import dataclasses
import functools
import logging
import types
import typing
from typing import Any

from . import _json, _models, _roundtrip
from ._annotations import COLLECTIONS, MAPPINGS, UNIONS, element_types, field_types, is_named_tuple, is_record, unwrap
from ._errors import DecodeError


def encode(kind: str, result: object, annotation: Any) -> bytes:
    """A result that does not match its annotation is stored intact, because it may never be read as that type."""
    if result is None or isinstance(result, bytes):
        data = result or b""
    else:
        data = _roundtrip.encode("result", result, annotation, complete=False)
        if _roundtrip.is_masked(result, data):
            _warn_of_secret(kind)
    # Decoding every collection again would slow down jobs whose annotations are correct.
    is_cheap = result is None or isinstance(result, str | int | float | bytes)
    if is_cheap and annotation is not Any and type(result) is not annotation and not _matches(result, data, annotation):
        _warn(kind, type(result).__name__)
    return data


def _matches(result: object, data: bytes, annotation: Any) -> bool:
    try:
        received = decode(data, annotation)
        _roundtrip.verify("result", result, data, received)
    except Exception:
        # Validators can raise any exception.
        return False
    return isinstance(result, bytes) == isinstance(received, bytes)


@functools.lru_cache(maxsize=1_024)
def _warn(kind: str, type_name: str) -> None:
    logging.getLogger("muster").warning(
        "The handler of %r returned a value of type %s that does not match its return annotation. The result is "
        "stored intact, but JobHandle.result() will convert it or raise DecodeError",
        kind,
        type_name,
    )


@functools.lru_cache(maxsize=1_024)
def _warn_of_secret(kind: str) -> None:
    logging.getLogger("muster").warning(
        "The result of %r contains a secret, which is stored masked. To store its value, give it a field_serializer",
        kind,
    )


def decode(data: bytes, annotation: Any) -> Any:
    """`bytes` are stored without a marker, so in a union they are the data that no other member can decode."""
    inner = unwrap(annotation)
    members = [unwrap(member) for member in typing.get_args(inner)] if typing.get_origin(inner) in UNIONS else [inner]
    if bytes not in members:
        return _decode_json(data, annotation)
    if not data:
        return None if types.NoneType in members else data
    if others := tuple(member for member in members if member not in (bytes, types.NoneType)):
        with contextlib.suppress(DecodeError):
            return _decode_json(data, typing.Union[others])  # noqa: UP007
    return data


def _decode_json(data: bytes, annotation: Any) -> Any:
    try:
        return _json.decode("result", data, annotation)
    except DecodeError:
        with contextlib.suppress(DecodeError, RecursionError):
            return _json.convert("result", _prune(_json.decode("result", data), annotation), annotation)
        raise


def _prune(value: Any, annotation: Any) -> Any:
    """Removes the fields that the annotated classes reject, such as computed fields and those of a subclass."""
    if not isinstance(value, dict | list):
        return value
    annotation = unwrap(annotation)
    origin, arguments = typing.get_origin(annotation) or annotation, typing.get_args(annotation)
    if origin in UNIONS:
        candidates = []
        for option in arguments:
            with contextlib.suppress(DecodeError):
                pruned = _prune(value, option)
                _json.convert("result", pruned, option)
                candidates.append(pruned)
        # The member that retains the most data is the closest base class.
        return max(candidates, key=lambda candidate: len(repr(candidate)), default=value)
    if _models.is_model_class(origin) and origin.__pydantic_root_model__:
        return _prune(value, origin.model_fields["root"].annotation)
    if isinstance(value, list):
        elements = (
            element_types(origin, arguments, len(value)) if origin in COLLECTIONS or is_named_tuple(origin) else ()
        )
        return list(map(_prune, value, elements)) if len(elements) == len(value) else value
    if origin in MAPPINGS and arguments:
        return {key: _prune(item, arguments[-1]) for key, item in value.items()}
    if _models.is_model_class(origin):
        hints = _models.key_types(origin)
    elif is_record(origin):
        hints = field_types(origin, arguments)
    else:
        return value
    drops = _is_closed_instance(value, origin)
    return {key: _prune(item, hints.get(key, Any)) for key, item in value.items() if key in hints or not drops}


def _is_closed_instance(value: dict[str, Any], origin: Any) -> bool:
    """Whether the class rejects unknown fields, and `value` has every field that an instance of the class writes.

    Any other object would be reduced to the defaults of the class, which would hide that it has the wrong type.
    """
    if _models.is_model_class(origin):
        return origin.model_config.get("extra") == "forbid" and _models.written_keys(origin) <= value.keys()
    return dataclasses.is_dataclass(origin) and all(
        field.name in value for field in dataclasses.fields(origin) if field.init
    )
