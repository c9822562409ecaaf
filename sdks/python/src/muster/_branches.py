"""Identifies the job, the branch and the step functions that the calling code belongs to."""

from __future__ import annotations

import asyncio
import contextvars
import threading
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from ._context import Context

CURRENT: contextvars.ContextVar[Context | None] = contextvars.ContextVar("muster_job", default=None)

#: The attempt and name of each step whose function is running in this thread or task, outermost first.
FUNCTIONS: contextvars.ContextVar[tuple[tuple[Context, str], ...]] = contextvars.ContextVar("muster_steps", default=())


def enclosing_steps(context: Context) -> list[str]:
    """Returns the names of this attempt's steps whose functions the caller is in."""
    return [name for owner, name in FUNCTIONS.get() if owner is context]


def current_branch() -> object:
    """Returns the calling task, or the calling thread outside a task."""
    return current_task() or threading.current_thread()


def current_task() -> asyncio.Task[Any] | None:
    try:
        return asyncio.current_task()
    except RuntimeError:
        return None
