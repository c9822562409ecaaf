"""Detects concurrent tasks or threads that receive the same signal name.

Receives are numbered in call order, which can differ between runs, so such branches could swap their signals.
"""

from __future__ import annotations

import asyncio
import contextvars
import sys
import threading
import traceback
import weakref
from collections.abc import Collection
from types import FrameType
from typing import Any

from ._outcomes import StepNotKept
from ._suspension import current_task

#: The token of the latest receive of each signal name in this branch, or in its ancestors before they started it.
_TOKENS: contextvars.ContextVar[dict[str, object]] = contextvars.ContextVar("muster_receives")


class Receiver:
    """The branch that is calling `receive` or `listen`."""

    def __init__(self, handler: asyncio.Task[Any] | None) -> None:
        self._token = object()
        self._task = task = current_task()
        self._thread = threading.get_ident()
        self._siblings: weakref.WeakSet[Any] = weakref.WeakSet()
        self._branch: object = task or _thread_entry_frame()
        if task and task is not handler:
            tasks = asyncio.all_tasks()
            self._branch = _wait_for_caller(task, tasks)
            self._siblings.update(tasks - {handler})

    def follow(self, previous: Receiver | None, name: str) -> None:
        """Raises `StepNotKept` unless this receive comes after the previous one in every run of the handler."""
        tokens = _TOKENS.get({})
        is_ordered = previous and (previous._branch is self._branch or tokens.get(name) is previous._token)
        if previous and not is_ordered and (previous._is_running() or self._branch in previous._siblings):
            raise StepNotKept(
                f"the signal {name!r} is received by two tasks or threads, which could swap their signals on a replay; "
                "receive it in only one of them, and use job.gather([job.listen(name), job.listen(name)]) to wait "
                "for several signals"
            )
        _TOKENS.set({**tokens, name: self._token})

    def _is_running(self) -> bool:
        if self._task:
            return not self._task.done()
        top = sys._current_frames().get(self._thread)
        return top is not None and any(frame is self._branch for frame, _ in traceback.walk_stack(top))


def _thread_entry_frame() -> FrameType:
    """Returns the frame of the thread pool's current call, or else the thread's outermost frame."""
    frame = sys._getframe()
    while frame.f_back and frame.f_globals.get("__name__") != "concurrent.futures.thread":
        frame = frame.f_back
    return frame


def _wait_for_caller(task: asyncio.Task[Any], tasks: Collection[asyncio.Task[Any]]) -> asyncio.Task[Any]:
    """Returns the task that awaits `task` through `asyncio.wait_for`, or else `task` itself.

    Before Python 3.12, `wait_for` runs its argument in a new task, although the two tasks are not concurrent.
    """
    for other in tasks if sys.version_info < (3, 12) else ():
        coroutine: Any = other.get_coro()
        while frame := getattr(coroutine, "cr_frame", None):
            if frame.f_code is asyncio.wait_for.__code__ and frame.f_locals.get("fut") is task:
                return _wait_for_caller(other, tasks)
            coroutine = coroutine.cr_await
    return task
