"""Keeps other threads out of gRPC while the process forks.

gRPC skips its own fork handlers if any thread is inside the library, and the child can then abort. A fork
therefore holds back new calls, cancels long waits (which are repeated afterwards), and waits for the other calls.
"""

from __future__ import annotations

import asyncio
import os
import threading
import time
from collections.abc import Callable
from typing import Any, ParamSpec, TypeVar

P = ParamSpec("P")
T = TypeVar("T")

_WAIT_SECONDS = 3
_POLL_SECONDS = 0.001
# Forks that follow each other this closely are a series. Celery collects garbage between its forks.
_SERIES_GAP_SECONDS = 0.4


class _Gate:
    """Uses atomic set operations instead of a lock, which an exception from a signal handler could leave held.

    A call registers itself and then checks for forks, and a fork does the reverse, so at least one sees the other.
    """

    def __init__(self) -> None:
        self._reset()

    def _reset(self) -> None:
        self._forking_threads: set[int] = set()
        self._active: set[object] = set()
        self._interruptible: set[Any] = set()
        self._forked_at = float("-inf")

    def run(self, function: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> T:
        """Calls a function that uses gRPC, at a time when no thread is forking."""
        token, active = object(), self._active
        try:
            active.add(token)
            while self._forking_threads and threading.get_ident() not in self._forking_threads:
                active.discard(token)
                time.sleep(_POLL_SECONDS)
                active.add(token)
            return function(*args, **kwargs)
        finally:
            active.discard(token)

    def is_forking(self) -> bool:
        """Whether a fork or a series of forks is in progress."""
        return bool(self._forking_threads) or time.monotonic() < self._forked_at + _SERIES_GAP_SECONDS

    async def let_forks_pass(self, timeout: float) -> None:
        """Delays a slow call that cannot be cancelled, for which each fork of a series would otherwise wait in turn."""
        deadline = time.monotonic() + timeout
        while time.monotonic() < deadline and self.is_forking():
            await asyncio.sleep(_SERIES_GAP_SECONDS / 10)

    def start(self, begin: Callable[[], Any], interruptible: bool) -> Any:
        """Starts a call that runs in the background, and counts it as active until it has finished."""
        return self.run(self._track, begin, self._interruptible if interruptible else self._active)

    @staticmethod
    def _track(begin: Callable[[], Any], calls: set[Any]) -> Any:
        call = begin()
        try:
            calls.add(call)
        finally:
            call.add_done_callback(calls.discard)
        return call

    def _before_fork(self) -> None:
        self._forking_threads.add(threading.get_ident())
        deadline = time.monotonic() + _WAIT_SECONDS
        while (self._active or self._interruptible) and time.monotonic() < deadline:
            for call in self._interruptible.copy():
                call.cancel()
            time.sleep(_POLL_SECONDS)

    def _after_fork(self) -> None:
        self._forked_at = time.monotonic()
        self._forking_threads.discard(threading.get_ident())


gate = _Gate()
if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=gate._before_fork, after_in_parent=gate._after_fork, after_in_child=gate._reset)
