"""JSON encoding of arguments and results, and their validation against type annotations."""

from __future__ import annotations

import contextlib
import dataclasses
import enum
import json
import reprlib
import types
import typing
from collections.abc import Callable
from datetime import date, datetime, time
from decimal import Decimal
from typing import Any
from uuid import UUID

from . import _models, _sets
from ._annotations import (
    COLLECTIONS,
    MAPPINGS,
    UNIONS,
    element_types,
    field_types,
    is_named_tuple,
    is_record,
    unresolved_annotations,
    unwrap,
)
from ._errors import DecodeError, InvalidArgument

CONTENT_TYPE = "application/json"


def _iso(parse: Callable[[str], Any]) -> Callable[[str], Any]:
    # Python 3.10 does not accept the suffix Z, which other languages write.
    return lambda text: parse(text.replace("Z", "+00:00"))


_FROM_TEXT: dict[Any, Callable[[str], Any]] = {
    datetime: _iso(datetime.fromisoformat),
    date: date.fromisoformat,
    time: _iso(time.fromisoformat),
    UUID: UUID,
    Decimal: Decimal,
}


def _simplify(value: Any) -> Any:
    if isinstance(value, date | time):
        return value.isoformat()
    if isinstance(value, UUID | Decimal):
        return str(value)
    if isinstance(value, enum.Enum):
        return value.value
    if isinstance(value, set | frozenset):
        # A stable order lets the cluster recognise a duplicate that another process sends.
        return sorted(value, key=repr)
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        return {field.name: getattr(value, field.name) for field in dataclasses.fields(value) if field.init}
    if hasattr(value, "model_dump"):
        return value.model_dump(mode="json", by_alias=True)
    raise TypeError(f"a value of type {type(value).__name__} is not supported")


_DECODER = json.JSONDecoder()
_ENCODER = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":"), default=_simplify)


def _simplify_keys(value: Any) -> Any:
    if isinstance(value, dict):
        return {
            _simplify(key) if isinstance(key, (*_FROM_TEXT, enum.Enum)) else key: _simplify_keys(item)
            for key, item in value.items()
        }
    if isinstance(value, list | tuple):
        return list(map(_simplify_keys, value))
    return value if isinstance(value, str | int | float | None) else _simplify_keys(_simplify(value))


def encode(field: str, value: object) -> bytes:
    try:
        try:
            return _ENCODER.encode(value).encode()
        except TypeError:
            # The encoder does not call `_simplify` for keys.
            return _ENCODER.encode(_simplify_keys(value)).encode()
    except (TypeError, ValueError, RecursionError) as error:
        raise InvalidArgument(field, f"cannot be serialised as JSON: {error}") from None


def parse(data: bytes) -> Any:
    """Like `json.loads`, but about twice as fast for small documents in compact UTF-8."""
    try:
        text = data.decode()
        value, end = _DECODER.raw_decode(text)
        if end == len(text):
            return value
    except ValueError:
        pass
    return json.loads(data)


def decode(field: str, data: bytes, annotation: Any = Any) -> Any:
    """Parses JSON and converts it to the annotated type. Empty data is `None`."""
    try:
        value = parse(data) if data else None
    except (ValueError, RecursionError) as error:
        raise DecodeError(f"{field}: not valid JSON: {error}") from None
    return convert(field, value, annotation)


def convert(field: str, value: Any, annotation: Any) -> Any:
    """Converts parsed JSON to the annotated type. Values with an unsupported annotation are returned unchanged."""
    if annotation is Any or type(value) is annotation:
        return value
    try:
        return _convert(field, value, annotation)
    except DecodeError:
        raise
    except (TypeError, ValueError, ArithmeticError, RecursionError) as error:
        raise DecodeError(f"{field}: {error}") from None


def _convert(field: str, value: Any, annotation: Any) -> Any:
    if (inner := unwrap(annotation)) is not annotation:
        return value if _is_scalar_alias(annotation) else convert(field, value, inner)
    origin, arguments = typing.get_origin(annotation) or annotation, typing.get_args(annotation)

    def require(condition: bool) -> None:
        if not condition:
            expected = annotation if arguments else getattr(annotation, "__name__", annotation)
            raise DecodeError(f"{field}: expected {expected}, got {reprlib.repr(value)}")

    if origin in UNIONS:
        if type(value) in arguments or type(value) in map(unwrap, arguments):
            return value
        problems = []
        # An option that accepts any value must not hide the options that convert it.
        for option in sorted(arguments, key=_is_scalar_alias):
            try:
                return convert(field, value, option)
            except DecodeError as error:
                problems.append(str(error))
        raise DecodeError("; or ".join(problems))
    if origin is typing.Literal:
        require(value in arguments)
    elif origin is float:
        require(type(value) is int)
        return float(value)
    elif origin in (int, str, bool, types.NoneType):
        require(False)
    elif origin in _FROM_TEXT:
        require(isinstance(value, str) or (origin is Decimal and type(value) in (int, float)))
        return _FROM_TEXT[origin](str(value))
    elif origin in COLLECTIONS or is_named_tuple(origin):
        require(isinstance(value, list))
        elements = element_types(origin, arguments, len(value))
        require(len(elements) == len(value))
        items = (convert(f"{field}[{at}]", item, elements[at]) for at, item in enumerate(value))
        if COLLECTIONS.get(origin) in (set, frozenset):
            listed = list(items)
            return _sets.ordered(COLLECTIONS[origin](listed), listed)
        return COLLECTIONS[origin](items) if origin in COLLECTIONS else origin(*items)
    elif origin in MAPPINGS:
        require(isinstance(value, dict))
        key_type, item_type = arguments or (Any, Any)
        return MAPPINGS[origin](
            (_convert_key(field, key, unwrap(key_type)), convert(f"{field}.{key}", item, item_type))
            for key, item in value.items()
        )
    elif hasattr(origin, "model_validate_json"):
        return _models.validate(origin, value)
    elif isinstance(origin, enum.EnumMeta):
        return origin(value)
    elif is_record(origin):
        require(isinstance(value, dict))
        hints = field_types(origin, arguments)
        # `__required_keys__` does not recognise `NotRequired` in annotations that are strings.
        absent = getattr(origin, "__required_keys__", set()) - value.keys()
        missing = [name for name in absent if "NotRequired[" not in str(unresolved_annotations(origin)[name])]
        if missing:
            raise DecodeError(f"{field}: missing {', '.join(sorted(missing))}")
        return origin(**{key: convert(f"{field}.{key}", item, hints.get(key, Any)) for key, item in value.items()})
    return value


def _convert_key(field: str, key: str, annotation: Any) -> Any:
    """JSON keys are strings, so a key can also be the text of a number, a boolean or `null`."""
    try:
        return int(key) if annotation is int else convert(field, key, annotation)
    except ValueError:
        with contextlib.suppress(ValueError):
            if not isinstance(scalar := json.loads(key), str | list | dict):
                converted = convert(field, scalar, annotation)
                # A float cannot represent every integer.
                if type(converted) is not float or converted == scalar:
                    return converted
    expected = annotation if typing.get_args(annotation) else getattr(annotation, "__name__", annotation)
    raise DecodeError(f"{field}: expected keys of type {expected}, got the JSON key {reprlib.repr(key)}")


def _is_scalar_alias(annotation: Any) -> bool:
    """Returns whether this is a `NewType` or alias that needs no conversion. As in 0.3, it accepts any value."""
    return not isinstance(annotation, type) and unwrap(annotation) in (int, str, bool)
