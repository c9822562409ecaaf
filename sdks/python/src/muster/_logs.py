"""Copies records of the `logging` module into the log of the job that emitted them."""

from __future__ import annotations

import contextlib
import logging
import threading
from collections.abc import Iterator

from ._branches import CURRENT
from ._context import Context


class LogCapture(logging.Handler):
    """The handler that a worker adds to the root logger."""

    def __init__(self, only: Context | None = None) -> None:
        super().__init__()
        self._only = only
        self.setFormatter(logging.Formatter("%(levelname)s %(name)s: %(message)s"))

    def emit(self, record: logging.LogRecord) -> None:
        context = CURRENT.get()
        if context is not None and self._only in (None, context):
            try:
                context.log(self.format(record))
            except Exception:
                self.handleError(record)


def _captures(logger: logging.Logger) -> list[LogCapture]:
    """Returns the capturing handlers that this logger's records reach."""
    while logger.propagate and logger.parent:
        logger = logger.parent
    return [handler for handler in logger.handlers if isinstance(handler, LogCapture)]


def _is_debugged(logger: logging.Logger, level: int) -> bool:
    context = CURRENT.get()
    if context is None or not context.debug:
        return False
    return level >= logging.DEBUG and level > logger.manager.disable and not logger.disabled and bool(_captures(logger))


class _DebugLevel:
    """Enables debug records for jobs in debug mode only.

    `logging` has no level per thread or task. Lowering a logger's level would make all other jobs create debug
    records, and would send them to the application's handlers. This class wraps two methods of `logging.Logger`
    instead, and only while a job in debug mode is running.
    """

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._attempts = 0
        self._patches = contextlib.ExitStack()

    def __enter__(self) -> None:
        with self._lock:
            self._attempts += 1
            if self._attempts == 1:
                self._patches.enter_context(_patch_loggers())

    def __exit__(self, *_: object) -> None:
        with self._lock:
            self._attempts -= 1
            if self._attempts == 0:
                self._patches.close()


@contextlib.contextmanager
def _patch_loggers() -> Iterator[None]:
    original_is_enabled, original_handle = logging.Logger.isEnabledFor, logging.Logger.handle

    def is_enabled(self: logging.Logger, level: int) -> bool:
        return original_is_enabled(self, level) or _is_debugged(self, level)

    def handle(self: logging.Logger, record: logging.LogRecord) -> None:
        if original_is_enabled(self, record.levelno) or not _is_debugged(self, record.levelno):
            original_handle(self, record)
        elif filtered := self.filter(record):
            # Since Python 3.12, a filter can return a replacement for the record.
            for capture in _captures(self):
                capture.handle(filtered if isinstance(filtered, logging.LogRecord) else record)

    logging.Logger.isEnabledFor, logging.Logger.handle = is_enabled, handle  # type: ignore[method-assign]
    try:
        yield
    finally:
        logging.Logger.isEnabledFor, logging.Logger.handle = original_is_enabled, original_handle  # type: ignore[method-assign]


#: A context manager that covers an attempt in debug mode.
DEBUG_LEVEL = _DebugLevel()
