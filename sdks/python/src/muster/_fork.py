"""Keeps other threads out of gRPC while the process forks.

gRPC skips its own fork handlers if any thread is inside the library, and the child can then abort. A fork
therefore holds back new calls, cancels long waits (which are repeated afterwards), and waits for the other calls.
"""

from __future__ import annotations

import os
import threading
from collections.abc import Callable
from typing import Any

_WAIT_SECONDS = 3


class _Gate:
    def __init__(self) -> None:
        self._reset()

    def _reset(self) -> None:
        self._condition = threading.Condition()
        self._forks = 0
        self._active = 0
        self._interruptible: set[Any] = set()

    def __enter__(self) -> None:
        with self._condition:
            while self._forks:
                self._condition.wait()
            self._active += 1

    def __exit__(self, *_: object) -> None:
        with self._condition:
            self._active -= 1
            if self._forks:
                self._condition.notify_all()

    def start(self, begin: Callable[[], Any], interruptible: bool) -> Any:
        """Starts a call that runs in the background, and counts it as active until it has finished."""

        def finished(call: Any) -> None:
            with self._condition:
                self._interruptible.discard(call)
                self.__exit__()

        with self._condition, self:
            call = begin()
            self._active += 1
            if interruptible:
                self._interruptible.add(call)
            call.add_done_callback(finished)
            return call

    def _before_fork(self) -> None:
        with self._condition:
            self._forks += 1
            for call in list(self._interruptible):
                call.cancel()
            self._condition.wait_for(lambda: not self._active, _WAIT_SECONDS)

    def _after_fork(self) -> None:
        with self._condition:
            self._forks -= 1
            self._condition.notify_all()


gate = _Gate()
if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=gate._before_fork, after_in_parent=gate._after_fork, after_in_child=gate._reset)
