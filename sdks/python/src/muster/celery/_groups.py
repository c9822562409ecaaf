"""Reads the results of a group concurrently, ahead of Celery's loops over its members.

Celery's native join would change the behaviour: it ignores the failures of a member's parents and `ignore_result`.
"""

from __future__ import annotations

import contextlib
import itertools
import math
import time
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from celery.exceptions import BackendError
from celery.result import AsyncResult, ResultSet

from .._errors import MusterError
from . import _internals

_THREADS = 8
_BATCH_MAX = 256
_WAIT_SECONDS_MIN = 0.001


def install(app: Any) -> None:
    """Extends the result classes that Celery creates for each application, unless the application overrides them."""
    for cls in (app.ResultSet, app.GroupResult):
        if cls.join is ResultSet.join and cls.ready is ResultSet.ready:
            cls.join, cls.ready = _join, _ready


def _ready(self: Any) -> bool:
    return all(member.ready() for member in _read_ahead(self.results))


def _join(
    self: Any,
    timeout: float | None = None,
    propagate: bool = True,
    interval: float = 0.5,
    callback: Callable[[str, Any], None] | None = None,
    *arguments: Any,
    **options: Any,
) -> list[Any]:
    if on_message := options.pop("on_message", None):
        # Celery's own join rejects this option, and afterwards finds every result in its cache.
        until = time.monotonic() + _internals.wait_limit(timeout)
        for member in self.results:
            left = None if math.isinf(until) else max(until - time.monotonic(), _WAIT_SECONDS_MIN)
            member.get(timeout=left, propagate=propagate, interval=interval, on_message=on_message, **options)
    if not all(hasattr(member, "id") for member in self.results):
        # A callback receives each member's id, which a nested `ResultSet` lacks.
        return list(ResultSet.join(self, timeout, propagate, interval, callback, *arguments, **options))
    values: list[Any] = []
    members = _read_ahead(self.results)

    def collect(task_id: str, value: Any) -> None:
        if callback:
            callback(task_id, value)
        else:
            values.append(value)
        next(members, None)

    next(members, None)
    ResultSet.join(self, timeout, propagate, interval, collect, *arguments, **options)
    return values


def _read_ahead(members: Iterable[Any]) -> Iterator[Any]:
    """Yields the members. The batches grow, because the caller may stop at the first member that is not ready."""
    remaining, size = iter(members), 1
    while batch := list(itertools.islice(remaining, size)):
        _read_together([member for member in batch if _is_unread(member)])
        yield from batch
        size = min(4 * size, _BATCH_MAX)


def _is_unread(member: Any) -> bool:
    if not isinstance(member, AsyncResult) or _internals.is_cached(member) or member.ignored:
        return False
    # A task can have its own backend, which may not be thread-safe.
    return hasattr(member.backend, "task_states")


def _read_together(members: list[Any]) -> None:
    """Caches the final states. After an error, the caller's own read raises it or waits for the cluster."""
    if len(members) < 2:
        return
    threads = ThreadPoolExecutor(_THREADS, "muster-results")
    try:
        # No thread can start while the interpreter exits, which raises `RuntimeError`.
        with contextlib.suppress(MusterError, BackendError, RuntimeError):
            metas = threads.map(lambda member: member.backend.get_task_meta(member.id), members)
            for member, meta in zip(members, metas, strict=True):
                _internals.cache_if_ready(member, meta)
    finally:
        threads.shutdown(wait=False, cancel_futures=True)
