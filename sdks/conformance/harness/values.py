"""Generates JSON values that languages tend to treat differently."""

import json
import math
import random
import struct
from typing import Any

_INTEGERS = [
    sign * (boundary + offset)
    for boundary in (0, 2**31, 10**15, 2**53, 2**63, 2**64, 10**21)
    for offset in (-1, 0, 1)
    for sign in (1, -1)
]
_FLOATS = [0.0, -0.0, 1.0, 0.1, 0.1 + 0.2, 1e-7, 1e16, 1e21, 1e308, 5e-324, 2.0**53, 2.0**60, -(2.0**64)]
_TEXTS = [
    *("", "\0", "\x7f", "\r\n\t", "\u2028", "\ufeff", "\uffff", "é", "e\u0301", "日本語", "😀", "\U0010ffff"),
    *('"', "\\", '\\"', "\\u0041", "null", "NaN", "-0", "1e5", ": 12345678901234567890,", "2030-01-02T03:04:05Z"),
]
_KEYS = ["__proto__", "constructor", "prototype", "toJSON", "then", "length", "__class__", "self", "1", "01", "a.b"]


def _nested(depth: int) -> Any:
    value: Any = 2**63 + 1
    for level in range(depth):
        value = [value] if level % 2 else {"inner": value}
    return value


#: Every run sends these values, whatever its seed.
EDGE_CASES: list[Any] = [
    *(None, False, 0, -0.0, "", [], {}, 2**64 - 1, _INTEGERS, _FLOATS, _TEXTS, _nested(100), _nested(200)),
    *("\ud800", {"\udc00": None}, {"__proto__": {"admin": True}}, {"__proto__": 2**63 + 1}),
    {key: key for key in _KEYS + _TEXTS},
]


def _text(rng: random.Random) -> str:
    # About one character in 50 is a surrogate, so that most values can be sent by every client.
    low, high = rng.choices([(0, 0x7F), (0x80, 0xD7FF), (0xE000, 0x10FFFF), (0xD800, 0xDFFF)], [20, 10, 10, 1])[0]
    text = "".join(rng.choice([rng.choice(_TEXTS), chr(rng.randint(low, high))]) for _ in range(rng.randrange(5)))
    # JSON joins adjacent surrogates that form a pair.
    return str(json.loads(json.dumps(text)))


def _float(rng: random.Random) -> float:
    number: float = struct.unpack("d", rng.randbytes(8))[0]
    return number if math.isfinite(number) else 0.5


def generate(rng: random.Random, depth: int = 3) -> Any:
    """Returns a value with at most `depth` levels of lists and objects."""
    if depth > 0 and rng.random() < 0.7:
        items = [generate(rng, depth - 1) for _ in range(rng.randrange(5))]
        return rng.choice([items, {rng.choice([rng.choice(_KEYS), _text(rng)]): item for item in items}])
    integer = rng.choice([1, -1]) * rng.getrandbits(rng.randint(1, 100))
    numbers = [rng.choice(_INTEGERS), integer, rng.choice(_FLOATS), _float(rng), rng.random() * integer]
    return rng.choice([rng.choice([None, True, False]), _text(rng), _text(rng), *numbers])
