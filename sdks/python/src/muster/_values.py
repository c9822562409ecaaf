"""Validation and conversion of durations, timestamps, names, ids and text."""

from __future__ import annotations

import math
import os
import re
import reprlib
import time
import uuid
from collections.abc import Iterable, Mapping
from datetime import datetime, timedelta
from typing import TypeAlias, TypeVar

from google.protobuf import duration_pb2, timestamp_pb2

from ._errors import InvalidArgument

T = TypeVar("T")

#: Seconds, a `timedelta`, or text such as `"250ms"`, `"30s"` or `"1h30m"`.
Duration: TypeAlias = float | timedelta | str

DAY = 86_400
MONTH = 31 * DAY
DECADE = 3_650 * DAY

#: The limits on metadata and labels.
PAIRS_MAX = 16
PAIRS_BYTES_MAX = 1_024

_UNITS = {"ms": 0.001, "s": 1, "m": 60, "h": 3_600, "d": DAY}
_PART = re.compile(r"(\d+(?:\.\d+)?)(ms|s|m|h|d) ?", re.ASCII)
_SIZE = re.compile(r"(\d{1,15}(?:\.\d+)?) ?(?:([KMGT])(i?))?B?", re.ASCII | re.IGNORECASE)
_NAME = re.compile(r"[A-Za-z0-9._-]{1,128}")


def invalid(field: str, value: object, expected: str) -> InvalidArgument:
    return InvalidArgument(field, f"expected {expected}, got {reprlib.repr(value)}")


def seconds(field: str, value: Duration, low: float = 0, high: float = DECADE) -> float:
    if isinstance(value, timedelta):
        result = value.total_seconds()
    elif isinstance(value, str) and value and not _PART.sub("", value):
        result = sum(float(number) * _UNITS[unit] for number, unit in _PART.findall(value))
    elif isinstance(value, int | float) and not isinstance(value, bool):
        result = value
    else:
        raise invalid(field, value, "seconds, a timedelta or text such as '30s' (units: ms, s, m, h, d)")
    if not low <= result <= high:
        limit = f"{high / DAY:g} days" if high >= DAY else f"{high:g} s"
        raise invalid(field, value, f"a duration between {low:g} s and {limit}")
    return result


def duration(field: str, value: Duration, low: float = 0, high: float = DECADE) -> duration_pb2.Duration:
    whole, micros = divmod(round(seconds(field, value, low, high) * 1e6), 1_000_000)
    return duration_pb2.Duration(seconds=whole, nanos=micros * 1_000)


def optional_duration(
    field: str, value: Duration | None, low: float = 0, high: float = DECADE
) -> duration_pb2.Duration | None:
    return None if value is None else duration(field, value, low, high)


def to_seconds(value: duration_pb2.Duration) -> float:
    return value.seconds + value.nanos / 1e9


def timestamp(field: str, value: datetime) -> timestamp_pb2.Timestamp:
    if not isinstance(value, datetime) or value.utcoffset() is None:
        raise invalid(field, value, "a datetime with a time zone")
    return timestamp_pb2.Timestamp(seconds=math.floor(value.timestamp()), nanos=value.microsecond * 1_000)


def integer(field: str, value: int, low: int, high: int) -> int:
    if not isinstance(value, int) or isinstance(value, bool) or not low <= value <= high:
        raise invalid(field, value, f"an integer between {low} and {high}")
    return value


def size(field: str, value: int | str, low: int) -> int:
    """Converts a number of bytes, or text such as `"512MiB"` or `"2GB"`."""
    result = value
    if isinstance(value, str) and (match := _SIZE.fullmatch(value)):
        number, prefix, binary = match.groups()
        result = int(float(number) * (1_024 if binary else 1_000) ** " KMGT".index((prefix or " ").upper()))
    if not isinstance(result, int) or result < low:
        raise invalid(field, value, f"a size of at least {low >> 20}MiB, such as '512MiB' or '2GB'")
    return result


def flag(field: str, value: bool) -> bool:
    if not isinstance(value, bool):
        raise invalid(field, value, "True or False")
    return value


def instance(field: str, value: T, expected: type) -> T:
    if not isinstance(value, expected):
        raise invalid(field, value, f"a muster.{expected.__name__}")
    return value


def choice(field: str, value: str, choices: Mapping[str, T]) -> T:
    if not isinstance(value, str) or value not in choices:
        raise invalid(field, value, f"one of {', '.join(choices)}")
    return choices[value]


def name(field: str, value: str) -> str:
    if not isinstance(value, str) or not _NAME.fullmatch(value):
        raise invalid(field, value, "1 to 128 characters from A-Z a-z 0-9 . _ -")
    return value


def text(field: str, value: str, bytes_max: int, bytes_min: int = 0) -> str:
    try:
        if isinstance(value, str) and bytes_min <= len(value.encode()) <= bytes_max:
            return value
    except UnicodeEncodeError:
        pass
    raise invalid(field, value, f"a string of {bytes_min} to {bytes_max} bytes in UTF-8")


def items(field: str, value: Iterable[T], count_max: int) -> list[T]:
    if isinstance(value, str | bytes) or not isinstance(value, Iterable):
        raise invalid(field, value, "a list")
    result = list(value)
    if len(result) > count_max:
        raise InvalidArgument(field, f"expected at most {count_max} items, got {len(result)}")
    return result


def pairs(field: str, value: Mapping[str, str]) -> dict[str, str]:
    if not isinstance(value, Mapping) or len(value) > PAIRS_MAX:
        raise invalid(field, value, f"a mapping with at most {PAIRS_MAX} entries")
    result = {text(field, key, 1_024, 1): text(f"{field}.{key}", item, 1_024) for key, item in value.items()}
    size = sum(len(key.encode()) + len(item.encode()) for key, item in result.items())
    if size > PAIRS_BYTES_MAX:
        raise InvalidArgument(field, f"expected at most {PAIRS_BYTES_MAX} bytes in total, got {size}")
    return result


def identifier(field: str, value: str | uuid.UUID) -> str:
    try:
        return str(uuid.UUID(str(value)))
    except ValueError:
        raise invalid(field, value, "a UUID") from None


def new_id() -> str:
    """Generates a version 7 UUID, which sorts by creation time."""
    now, bits = f"{time.time_ns() // 1_000_000:012x}", os.urandom(10).hex()
    return f"{now[:8]}-{now[8:]}-7{bits[:3]}-{'89ab'[int(bits[3], 16) & 3]}{bits[4:7]}-{bits[7:19]}"


def truncate(value: str, bytes_max: int) -> str:
    """Returns valid UTF-8 text of at most `bytes_max` bytes."""
    return value.encode(errors="backslashreplace")[:bytes_max].decode(errors="ignore")


def truncate_middle(value: str, bytes_max: int) -> str:
    """Like `truncate`, but keeps both ends, because a stack trace has its most useful lines there."""
    data = value.encode(errors="backslashreplace")
    if len(data) <= bytes_max:
        return data.decode()
    keep = (bytes_max - 64) // 2
    marker = f"\n[... {len(data) - 2 * keep} bytes truncated ...]\n"
    return data[:keep].decode(errors="ignore") + marker + data[-keep:].decode(errors="ignore")
