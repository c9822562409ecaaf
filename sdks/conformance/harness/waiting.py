"""Waits for conditions, so that no test depends on the speed of the machine."""

import time
from collections.abc import Callable
from typing import TypeVar

T = TypeVar("T")

#: Seconds. Only a failing test waits this long.
TIMEOUT = 90


def eventually(description: str, condition: Callable[[], T | None]) -> T:
    """Returns the first value of `condition` that is neither `None` nor `False`."""
    deadline = time.monotonic() + TIMEOUT
    while (value := condition()) is None or value is False:
        assert time.monotonic() < deadline, f"timed out waiting until {description}"
        time.sleep(0.02)
    return value
