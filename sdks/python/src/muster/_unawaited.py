"""Finds the errors of step functions that the handler has not received."""

from __future__ import annotations

import asyncio

from ._suspension import current_task


class StepErrors:
    def __init__(self) -> None:
        self._errors: dict[str, tuple[asyncio.Task[object] | None, Exception]] = {}

    def add(self, name: str, error: Exception, has_returned: bool) -> None:
        # The future of a thread does not reveal whether it was read, so only an error after the return counts.
        if (task := current_task()) or has_returned:
            self._errors[name] = (task, error)

    def discard(self, name: str) -> None:
        self._errors.pop(name, None)

    def raise_unobserved(self) -> None:
        for task, error in list(self._errors.values()):
            if task is None:
                raise error
            # asyncio sets this attribute while a task has an exception that was never retrieved.
            if getattr(task, "_log_traceback", False):
                task.result()
