"""A handler process that runs one attempt at a time."""

from __future__ import annotations

import contextvars
import signal
import threading
from collections.abc import Callable

from .._context import Context
from .._handler import Handler
from .runner import Runner, Work


class IsolatedRunner(Runner):
    """Runs every handler on the main thread, because only that thread can call `signal.signal`.

    While the main thread runs sync handlers, another thread runs the event loop. An alarm is cancelled when its
    attempt ends, because it would interrupt the next job.
    """

    # Whether the main thread takes its work from the queue. Only the thread that dispatches uses this.
    _synchronous = False

    def run(self, on_ready: Callable[[], None]) -> None:
        self.outbox.is_shared = False
        serving = self._start_serving(on_ready)
        self._run_loop()
        while not serving.done():
            helper = threading.Thread(target=self._run_loop, name="muster-loop", daemon=True)
            helper.start()
            while (work := self._queue.get()) and not work[0].is_async:
                contextvars.Context().run(self._run_blocking, *work)
            self._loop.call_soon_threadsafe(self._stop_loop)
            helper.join()
            if work:
                self._start_tasks([work])
            else:
                super().close()
            self._run_loop()
        serving.result()

    def close(self) -> None:
        if self._synchronous:
            self._queue.put(None)
        else:
            super().close()

    def _run_blocking(self, handler: Handler, context: Context, number: int) -> None:
        super()._run_blocking(handler, context, number)
        signal.alarm(0)

    async def _run_async(self, handler: Handler, context: Context, number: int) -> None:
        await super()._run_async(handler, context, number)
        signal.alarm(0)

    def _submit(self, blocking: list[Work], coroutines: list[Work]) -> None:
        for work in blocking:
            if not self._synchronous:
                self._synchronous = True
                self._loop.call_soon_threadsafe(self._stop_loop)
            self._queue.put(work)
        for work in coroutines:
            if self._synchronous:
                self._synchronous = False
                self._queue.put(work)
            else:
                self._loop.call_soon_threadsafe(self._start_tasks, [work])
