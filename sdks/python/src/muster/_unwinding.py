"""Ends the tasks of an async handler after its run has been suspended or continued."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from ._outcomes import Suspended
from ._tasks import awaited_future

# How long an async handler has to exit after `Suspended` was raised in one of its other tasks or threads.
_UNWIND_SECONDS = 5


@dataclass
class SuspensionFilter:
    """Keeps asyncio from logging an error for each suspended task that the handler did not get to await."""

    previous: Callable[[asyncio.AbstractEventLoop, dict[str, Any]], object] | None

    @classmethod
    def install(cls, loop: asyncio.AbstractEventLoop) -> None:
        if not isinstance(handler := loop.get_exception_handler(), cls):
            loop.set_exception_handler(cls(handler))

    def __call__(self, loop: asyncio.AbstractEventLoop, problem: dict[str, Any]) -> None:
        if isinstance(problem.get("exception"), Suspended):
            return
        if self.previous:
            self.previous(loop, problem)
        else:
            loop.default_exception_handler(problem)


class Unwinding:
    """Only the handler's event loop calls these methods."""

    def __init__(self) -> None:
        self._busy: dict[asyncio.Task[Any], object] = {}
        self._timer: asyncio.TimerHandle | None = None
        self._has_exited = False

    def note_busy(self, tasks: list[asyncio.Task[Any]]) -> None:
        self._busy = {task: awaited_future(task) for task in tasks}

    def cancel_busy(self, handler: asyncio.Task[Any] | None) -> None:
        """Cancels the joined tasks, which releases their permits. The handler is spared if it has been woken."""
        busy, self._busy = self._busy, {}
        for task, future in busy.items():
            if task is not handler or (not self._has_exited and awaited_future(task) is future):
                task.cancel()

    def limit(self, handler: asyncio.Task[Any]) -> None:
        """A handler that awaits a queue or event of its suspended task never receives `Suspended`, so cancel it."""
        if not self._timer and not self._has_exited:
            self._timer = handler.get_loop().call_later(_UNWIND_SECONDS, handler.cancel)

    def close(self, handler: asyncio.Task[Any] | None) -> None:
        self._has_exited = True
        if self._timer:
            self._timer.cancel()
        self.cancel_busy(handler)
