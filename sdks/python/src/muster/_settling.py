"""Detects when the tasks of a run have done everything that they can do without I/O or a timer."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import threading
import time
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from ._branches import CURRENT

if TYPE_CHECKING:
    from ._context import Context

# A task that never stops yielding must not block the run.
_ITERATIONS_MAX = 1_000


class _CallSoon:
    """Replaces a loop's `call_soon` while it has settlers, and notes which run schedules each callback."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._attributes = vars(loop)
        self._replaced = self._attributes.get("call_soon")
        self._call_soon = loop.call_soon
        self.settlers: dict[Context | None, Settler] = {}
        self._attributes["call_soon"] = self

    def __call__(self, callback: Any, *args: Any, context: contextvars.Context | None = None) -> asyncio.Handle:
        if settler := self.settlers.get(CURRENT.get() if context is None else context.get(CURRENT)):
            settler.has_scheduled = True
        return self._call_soon(callback, *args, context=context)

    def remove(self, job: Context) -> None:
        del self.settlers[job]
        if not self.settlers and self._attributes.get("call_soon") is self:
            del self._attributes["call_soon"]
            if self._replaced:
                self._attributes["call_soon"] = self._replaced


class Settler:
    """Calls `on_settled` on the handler's event loop, which returns the time after which to call it again, if any."""

    def __init__(self, job: Context, loop: asyncio.AbstractEventLoop, on_settled: Callable[[], float | None]) -> None:
        self._job = job
        self._loop = loop
        self._on_settled = on_settled
        # The settler's own callbacks belong to no run.
        self._variables = contextvars.Context()
        self._hook: _CallSoon | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._is_requested = False
        # The time of the earliest request from another thread that the event loop has not received.
        self._posted_at: float | None = None
        self._is_closed = False
        self.has_scheduled = False

    def request(self) -> None:
        """Any thread may call this."""
        if threading.get_ident() != self._job._thread:
            self._posted_at = self._posted_at or time.monotonic()
            with contextlib.suppress(RuntimeError):  # The event loop is already closed.
                self._loop.call_soon_threadsafe(self._receive_request, context=contextvars.Context())
        elif not self._is_requested and not self._is_closed:
            if self._hook is None:
                current = self._loop.call_soon
                self._hook = current if isinstance(current, _CallSoon) else _CallSoon(self._loop)
                self._hook.settlers[self._job] = self
            self._is_requested = True
            self._check_later(1)

    def is_blocked_for(self, seconds: float) -> bool:
        posted_at = self._posted_at
        return posted_at is not None and time.monotonic() - posted_at >= seconds

    def _receive_request(self) -> None:
        self._posted_at = None
        self.request()

    def close(self) -> None:
        self._is_closed = True
        if self._timer:
            self._timer.cancel()
        if self._hook:
            self._hook.remove(self._job)

    def _check_later(self, iteration: int) -> None:
        self.has_scheduled = False
        self._loop.call_soon(self._check, iteration, context=self._variables)

    def _check(self, iteration: int) -> None:
        """Callbacks run in order, so the run has none left unless it scheduled one after this check."""
        if self._is_closed:
            return
        if self.has_scheduled and iteration < _ITERATIONS_MAX:
            return self._check_later(iteration + 1)
        self._is_requested = False
        if self._timer:
            self._timer.cancel()
        delay = self._on_settled()
        self._timer = None if delay is None else self._loop.call_later(delay, self.request)
