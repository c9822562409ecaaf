"""Encodes values, and rejects those that their reader would not receive unchanged.

The permitted conversions are listed under "Arguments and results" in docs/reference/python.md.
"""

from __future__ import annotations

import contextlib
import dataclasses
import enum
import functools
import logging
import reprlib
from collections.abc import Iterable
from datetime import date, time
from decimal import Decimal
from typing import Any

from . import _json, _models
from ._errors import DecodeError, InvalidArgument

_SCALARS = (str, int, float, type(None))
_JSON_TYPES = (*_SCALARS, bool, list, dict)
_MASK = b'"**********"'
_ABSENT = object()


def encode(field: str, value: object, annotation: Any = Any, *, complete: bool = True) -> bytes:
    """Encodes a value that will be decoded as `annotation`. A value of the wrong type is left for its reader to reject.

    Unless `complete`, the fields that a class does not serialise, or that the annotated class lacks, may be lost, and
    secrets may be masked.
    """
    data = _json.encode(field, value)
    if isinstance(value, _SCALARS):
        return data
    received = _json.parse(data)
    if not _equal(value, received):
        # Validators can raise any exception.
        with contextlib.suppress(Exception):
            received = _json.convert(field, received, annotation)
        verify(field, value, data, received, complete=complete)
    return data


def keep_unset(value: object, annotation: Any) -> object:
    """Returns what to encode instead of `value`, so that the unset fields of its models are unset when decoded."""
    with contextlib.suppress(InvalidArgument, DecodeError, TypeError, ValueError, RecursionError):
        trimmed = _models.without_unset(value)
        data = _json.encode("value", trimmed)
        received = _json.decode("value", data, annotation)
        verify("value", value, data, received)
        # A model at a position without an annotation arrives as a dictionary, to which nothing restores the defaults.
        if _equal(value, received) or _json.encode("value", received) == _json.encode("value", value):
            return trimmed
    return value


def verify(field: str, sent: object, data: bytes, received: object, *, complete: bool = True) -> None:
    """Raises `InvalidArgument` unless `received`, which was decoded from `data`, is `sent` or a conversion of it."""
    if _equal(sent, received):
        return
    try:
        secret = complete and _MASK in data and _find_secret(field, sent)
        problem = secret or _find_change(field, sent, received, complete)
    except RecursionError:
        problem = f"{field} is nested too deeply"
    if problem:
        raise InvalidArgument(field, f"cannot be sent unchanged: {problem}")


def _equal(first: object, second: object) -> bool:
    try:
        return bool(first == second)
    except (TypeError, ValueError, ArithmeticError):
        # For example, arrays are compared element by element.
        return False


def fields_of(value: Any) -> dict[str, Any] | None:
    """Returns the state of a model or dataclass, or `None` for other values."""
    if _models.is_model(value):
        public = {name: item for name, item in vars(value).items() if name in type(value).model_fields}
        return {**public, **(value.__pydantic_extra__ or {}), **(value.__pydantic_private__ or {})}
    if dataclasses.is_dataclass(value):
        names = (item.name for item in dataclasses.fields(value) if item.init or item.compare)
        return {name: getattr(value, name) for name in names if hasattr(value, name)}
    return None


def _is_sent(value: Any, name: str) -> bool:
    if not _models.is_model(value):
        return bool(value.__dataclass_fields__[name].init)
    return not name.startswith("_") and not getattr(type(value).model_fields.get(name), "exclude", False)


def is_masked(value: object, data: bytes) -> bool:
    """Returns whether `data` has a mask in place of a secret of `value`."""
    try:
        return _MASK in data and _find_secret("", value) is not None
    except RecursionError:
        return False


def _is_secret(value: object) -> bool:
    return hasattr(value, "get_secret_value")


def _find_secret(path: str, value: Any) -> str | None:
    children: Iterable[tuple[str, Any]] = ()
    if _is_secret(value):
        return f"{path} is a secret, which Pydantic masks; give it a field_serializer that reveals it"
    if (fields := fields_of(value)) is not None:
        children = ((f"{path}.{name}", item) for name, item in fields.items() if _is_sent(value, name))
    elif isinstance(value, dict):
        children = ((f"{path}.{key}", item) for key, item in value.items())
    elif isinstance(value, list | tuple | set | frozenset):
        children = ((f"{path}[{at}]", item) for at, item in enumerate(value))
    return next(filter(None, (_find_secret(*child) for child in children)), None)


def _find_change(path: str, sent: Any, received: Any, complete: bool) -> str | None:
    if _equal(sent, received) or (not complete and _is_secret(sent)):
        return None
    children: Iterable[tuple[str, Any, Any]] = ()
    if (fields := fields_of(sent)) is not None:
        if type(received) not in _JSON_TYPES:
            return _find_changed_field(path, sent, fields, received, complete)
        if isinstance(received, dict) and not _models.is_model(sent):
            children = ((f"{path}.{name}", fields[name], received[name]) for name in fields if name in received)
    elif isinstance(sent, dict):
        if isinstance(received, dict):
            if len(sent) > len(received):
                return f"{path} has keys that are equal in JSON, or that its annotation lacks"
            # Keys that are not strings can be converted, but JSON preserves their order.
            pairs = zip(sent.items(), received.values(), strict=False)
            children = ((f"{path}.{key}", item, received.get(key, other)) for (key, item), other in pairs)
    elif isinstance(sent, set | frozenset):
        if isinstance(received, set | frozenset) and any(type(item) not in _JSON_TYPES for item in received - sent):
            new = received - sent
            for item in sent - received:
                copies = (other for other in new if _models.is_model(item) and type(other) is type(item))
                if type(item) not in _JSON_TYPES and all(_find_change(path, item, copy, complete) for copy in copies):
                    return f"{path} would change"
    elif isinstance(sent, list | tuple):
        if isinstance(received, list | tuple):
            children = ((f"{path}[{at}]", *pair) for at, pair in enumerate(zip(sent, received, strict=False)))
            if len(sent) != len(received) and not hasattr(received, "_fields"):
                return f"{path} would change from {len(sent)} to {len(received)} items"
    else:
        return _find_changed_scalar(path, sent, received)
    return next(filter(None, (_find_change(*child, complete) for child in children)), None)


def _find_changed_field(path: str, sent: Any, fields: dict[str, Any], received: Any, complete: bool) -> str | None:
    # A generic model is a subclass of its origin, and its instances may or may not be parametrised.
    origin = getattr(received, "__pydantic_generic_metadata__", {}).get("origin") or type(received)
    if not isinstance(sent, origin):
        return _changed_type(path, sent, received)
    arrived = fields_of(received) or {}
    for name, item in fields.items():
        if name in arrived and _is_sent(sent, name):
            if problem := _find_change(f"{path}.{name}", item, arrived[name], complete):
                return problem
        elif complete and _has_equality(item) and not _equal(item, arrived.get(name, _ABSENT)):
            if name not in (getattr(sent, "__pydantic_private__", None) or ()):
                return f"{path}.{name} would be lost"
            _warn_of_private_attribute(f"{type(sent).__name__}.{name}")
    return None


@functools.lru_cache(maxsize=1_024)
def _warn_of_private_attribute(name: str) -> None:
    logging.getLogger("muster").warning("%s is a private attribute, so its value is not sent", name)


def _find_changed_scalar(path: str, sent: Any, received: Any) -> str | None:
    if isinstance(sent, _SCALARS) != isinstance(received, _SCALARS) and sent is not None and received is not None:
        # The value was converted to its JSON form, or from its JSON form to the annotated type.
        return None
    if type(sent) is not type(received) and not isinstance(sent, _SCALARS):
        return None if type(received) in (list, dict) else _changed_type(path, sent, received)
    # A decimal NaN, and a local time that occurs twice, are not equal even to an exact copy.
    if not _has_equality(sent) or (isinstance(sent, date | time | Decimal) and str(sent) == str(received)):
        return None
    return f"{path} would change from {reprlib.repr(sent)} to {reprlib.repr(received)}"


def _has_equality(value: object) -> bool:
    """Returns false for objects such as locks and arrays, for which `==` does not tell whether a copy is faithful."""
    compares: Any = type(value).__eq__
    by_value = compares is not object.__eq__ or value is None or isinstance(value, enum.Enum)
    return by_value and not hasattr(value, "__array__")


def _changed_type(path: str, sent: object, received: object) -> str:
    return f"{path} would change from a {type(sent).__name__} to a {type(received).__name__}"
