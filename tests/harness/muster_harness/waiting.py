"""Waits for conditions, so that no test depends on the speed of the machine."""

import time
from collections.abc import Callable
from typing import TypeVar

T = TypeVar("T")

#: Seconds. Only a failing test waits this long.
TIMEOUT = 90


def eventually(
    condition: Callable[[], T | None],
    description: str = "the condition is true",
    *,
    timeout: float = TIMEOUT,
    interval: float | None = None,
    ignore: tuple[type[Exception], ...] = (),
) -> T:
    """Returns the first true value of `condition`. The exceptions in `ignore` count as false.

    Without a fixed `interval`, the polls become less frequent, so that a long wait uses little CPU time.
    """
    start, last_error = time.monotonic(), None
    while True:
        try:
            if value := condition():
                return value
        except ignore as error:
            last_error = error
        if (elapsed := time.monotonic() - start) > timeout:
            raise AssertionError(f"timed out after {timeout} s waiting until {description}") from last_error
        time.sleep(interval or min(0.02 + elapsed / 10, 0.25))
