"""The default executor of the handlers' event loop, which runs `asyncio.to_thread` and `getaddrinfo`."""

from __future__ import annotations

import threading
from collections.abc import Callable, Container
from concurrent.futures import Future, ThreadPoolExecutor
from typing import ParamSpec, TypeVar

from .._branches import CURRENT

P = ParamSpec("P")
T = TypeVar("T")


class _TrackedPool(ThreadPoolExecutor):
    """A thread pool that knows when all of its calls have finished."""

    def __init__(self) -> None:
        super().__init__(thread_name_prefix="asyncio")
        self._calls_lock = threading.Lock()
        self._calls = 0
        self._on_idle: Callable[[], None] | None = None

    def submit(self, function: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> Future[T]:
        future = super().submit(function, *args, **kwargs)
        with self._calls_lock:
            self._calls += 1
        future.add_done_callback(self._on_call_done)
        return future

    def when_idle(self, callback: Callable[[], None]) -> None:
        with self._calls_lock:
            if self._calls:
                self._on_idle = callback
                return
        callback()

    def _on_call_done(self, _: object) -> None:
        with self._calls_lock:
            self._calls -= 1
            if self._calls:
                return
            callback, self._on_idle = self._on_idle, None
        if callback:
            callback()


class AttemptExecutor(ThreadPoolExecutor):
    """Lends a thread pool to each attempt that submits a call, so that calls that hang cannot delay other jobs.

    Calls that belong to no running attempt share the threads of the base class.
    """

    def __init__(self, running: Container[int]) -> None:
        super().__init__(thread_name_prefix="asyncio")
        self._running = running
        self._pools: list[_TrackedPool] = []
        self._idle: list[_TrackedPool] = []
        #: The pools that running attempts use, by fence.
        self.lent: dict[int, _TrackedPool] = {}

    def submit(self, function: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> Future[T]:
        context = CURRENT.get()
        if context is None or context.fence not in self._running:
            return super().submit(function, *args, **kwargs)
        if context.fence not in self.lent:
            if not self._idle:
                self._pools.append(_TrackedPool())
                self._idle.append(self._pools[-1])
            self.lent[context.fence] = self._idle.pop()
        return self.lent[context.fence].submit(function, *args, **kwargs)

    def release(self, fence: int, on_idle: Callable[[], None] | None = None) -> None:
        """Takes back an attempt's pool. When its calls have finished, it is reused and any thread calls `on_idle`."""
        pool = self.lent.pop(fence)

        def reuse() -> None:
            self._idle.append(pool)
            if on_idle:
                on_idle()

        pool.when_idle(reuse)

    def shutdown(self, wait: bool = True, *, cancel_futures: bool = False) -> None:
        for pool in self._pools:
            pool.shutdown(wait, cancel_futures=cancel_futures)
        super().shutdown(wait, cancel_futures=cancel_futures)
