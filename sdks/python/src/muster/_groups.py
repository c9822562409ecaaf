"""Handlers that process several jobs in one call.

Each job remains a separate attempt. Its task waits here until a group has formed and the handler has set its outcome.
"""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import threading
from collections.abc import Callable
from concurrent.futures import Future, InvalidStateError
from types import TracebackType
from typing import Any, Generic

from . import _values as check
from ._context import Context
from ._errors import MusterError
from ._handler import check_handler, is_async
from ._options import R
from ._outcomes import NoOutcome
from ._values import Duration


class GroupedJob(Generic[R]):
    """One job in the list that a group handler receives. Any thread can set its outcome."""

    def __init__(self, context: Context, arguments: dict[str, Any]) -> None:
        #: The context of this job's attempt. Each job can be cancelled or time out independently.
        self.context = context
        context._is_grouped = True
        #: The arguments that the job was enqueued with, converted to their annotated types.
        self.arguments = arguments
        self._outcome: Future[tuple[Any, BaseException | None, TracebackType | None]] = Future()

    def succeed(self, result: R | None = None) -> None:
        """Reports this job's success immediately."""
        self._finish(result, None)

    def fail(self, error: BaseException) -> None:
        """Ends this job's attempt immediately, as if its handler had raised `error`."""
        if not isinstance(error, BaseException):
            raise check.invalid("error", error, "an exception")
        self._finish(None, error)

    def _finish(self, result: object, error: BaseException | None) -> None:
        try:
            self._outcome.set_result((result, error, error.__traceback__ if error else None))
        except InvalidStateError:
            raise MusterError(f"job {self.context.id} already has an outcome") from None


class _Group:
    timer: asyncio.TimerHandle

    def __init__(self, function: Callable[..., Any]) -> None:
        self._function = function
        self._task: asyncio.Task[None] | None = None
        self.jobs: list[GroupedJob[Any]] = []
        self.started = False

    def start(self) -> None:
        self.started = True
        # The call belongs to no single job, so it must not inherit the context variables of one.
        if is_async(self._function):
            self._task = contextvars.Context().run(asyncio.create_task, self._run_async())
            # A task that is cancelled before its first step never runs.
            self._task.add_done_callback(lambda _: self._fail_remaining(asyncio.CancelledError()))
        else:
            threading.Thread(target=contextvars.Context().run, args=(self._run,), daemon=True).start()

    def _run(self) -> None:
        try:
            self._function(list(self.jobs))
        except BaseException as error:
            self._fail_remaining(error)
        self._fail_remaining(None)

    async def _run_async(self) -> None:
        try:
            await self._function(list(self.jobs))
        except BaseException as error:
            self._fail_remaining(error)
        self._fail_remaining(None)

    def _fail_remaining(self, error: BaseException | None) -> None:
        for job in self.jobs:
            if not job._outcome.done():
                with contextlib.suppress(MusterError):
                    job.fail(error or NoOutcome("the group handler returned without calling succeed or fail"))

    def cancel_if_stopped(self) -> None:
        """Cancels an async handler when none of its jobs needs it any longer."""
        if self._task and all(job.context._stop_reason or job._outcome.done() for job in self.jobs):
            for job in self.jobs:
                job.context._steps.latch.observe()
            self._task.cancel()


class GroupHandler:
    """Collects the jobs of one kind into groups, separately for each event loop and tenant."""

    def __init__(self, function: Callable[..., Any], size: int, wait: Duration) -> None:
        self._function = check_handler(function)
        self._size = check.integer("size", size, 1, 10_000)
        self._wait = check.seconds("wait", wait, 0, 3_600)
        self._forming: dict[tuple[object, str], _Group] = {}

    async def run(self, context: Context, arguments: dict[str, Any]) -> Any:
        """Returns the job's result, or raises its error."""
        job: GroupedJob[Any] = GroupedJob(context, arguments)
        key = (asyncio.get_running_loop(), context.tenant)
        group = self._join(key, job)
        outcome, stop_reason = asyncio.wrap_future(job._outcome), None
        while not outcome.done():
            try:
                await asyncio.wait([outcome])
            except asyncio.CancelledError:
                if not group.started:
                    group.jobs.remove(job)
                    if not group.jobs:
                        self._forming.pop(key).timer.cancel()
                    raise
                # Without a new stop reason, the event loop itself is closing.
                if context._stop_reason == stop_reason:
                    raise
                # The attempt lasts as long as the handler works on it, so that its retry cannot run at the same time.
                stop_reason = context._stop_reason
                group.cancel_if_stopped()
        result, error, trace = outcome.result()
        if error:
            raise error.with_traceback(trace)
        return result

    def _join(self, key: tuple[object, str], job: GroupedJob[Any]) -> _Group:
        group = self._forming.get(key)
        if group is None:
            group = self._forming[key] = _Group(self._function)
            wait = self._wait if job.context._sink.is_shared else 0
            group.timer = asyncio.get_running_loop().call_later(wait, self._start, key)
        group.jobs.append(job)
        if len(group.jobs) == self._size:
            self._start(key)
        return group

    def _start(self, key: tuple[object, str]) -> None:
        group = self._forming.pop(key)
        group.timer.cancel()
        group.start()
