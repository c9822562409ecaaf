"""Finds the errors of step functions that the handler has not received."""

from __future__ import annotations

import asyncio
import logging

from ._suspension import current_task


class StepErrors:
    def __init__(self) -> None:
        self._tasks: dict[str, asyncio.Task[object]] = {}

    def add(self, name: str, error: Exception, has_returned: bool) -> None:
        if task := current_task():
            self._tasks[name] = task
        elif has_returned:
            # A thread does not reveal whether it handles the error.
            logging.getLogger("muster").warning(
                "Step %r failed with %s after the handler returned", name, type(error).__name__
            )

    def discard(self, name: str) -> None:
        self._tasks.pop(name, None)

    def raise_unobserved(self) -> None:
        for task in list(self._tasks.values()):
            # asyncio sets this attribute while a task has an exception that was never retrieved.
            if getattr(task, "_log_traceback", False):
                task.result()
