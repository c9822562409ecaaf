"""Decides when an attempt suspends.

A handler can have several branches, which are tasks or threads. The attempt suspends when at least one branch is
waiting, no step is in flight, and the other branches have stopped making step calls.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future, InvalidStateError, wait
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, NoReturn, TypeAlias

from ._ops import Branch, Op
from ._outcomes import StepNotKept, Stopped, Suspended
from ._proto import workers_pb2 as pb

if TYPE_CHECKING:
    from ._context import Context

#: The name of a step, and its signal number or 0.
StepKey: TypeAlias = tuple[str, int]

# How long other branches have to make their next step call. A nested `asyncio.gather` needs about two iterations.
_SETTLE_ITERATIONS = 16
_SETTLE_THREAD_SECONDS = 0.05
# How long a step's failure has to reach the handler, for example through a `finally` block, while other branches wait.
_FAILURE_SECONDS = 2
# How long an async handler has to exit after `Suspended` was raised in one of its other tasks or threads.
_UNWIND_SECONDS = 5
# How long before its timeout an attempt stops waiting for steps, so that the handler's own outcome is reported.
_REPORT_SECONDS = 1

_BLOCKS_LOOP = (
    "a blocking wait cannot run on the event loop while another step is in flight; "
    "use the async variant, such as `await job.areceive(...)`"
)


@dataclass(eq=False)
class _Waiter:
    #: Returns the steps that are still pending.
    pending: Callable[[], list[StepKey]]
    #: The number of steps that may remain pending when the branch continues.
    optional: int
    #: Set if the branch waits because the cluster cannot open its step yet.
    snoozed: pb.Snoozed | None
    is_task: bool
    wakeup: Future[None] = field(default_factory=Future)

    @property
    def needed(self) -> int:
        return len(self.pending()) - self.optional

    def block(self) -> None:
        if self.is_task:
            raise StepNotKept(_BLOCKS_LOOP)
        self.wakeup.result()

    async def ablock(self) -> None:
        await asyncio.wrap_future(self.wakeup)


@dataclass
class _SuspensionFilter:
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


class Suspension:
    def __init__(self, context: Context) -> None:
        self._context = context
        # Reentrant, because the garbage collector can close an abandoned operation while the lock is held.
        self.lock = threading.RLock()
        # The thread of each step function or call that is in flight.
        self._in_flight: list[int] = []
        # The thread of each call that is storing the outcome of a function.
        self._storing: list[int] = []
        self._activity = 0
        self._waiters: list[_Waiter] = []
        self._has_threads = False
        # The branches in which a step has failed and that have not waited since, with the end of their time for that.
        self._failures: dict[object, float] = {}
        # The handler's task or thread, once the handler has raised an exception.
        self._failed_branch: object = None
        # The same, once the handler has returned.
        self._returned_branch: object = None
        self._drain_wakeup: Future[None] = Future()
        self._unwind_timer: asyncio.TimerHandle | None = None
        #: The attempt's report, once it has been decided. Nothing that the handler does can change it.
        self.report: pb.AttemptReport | None = None
        #: Set with `report` if the job must not suspend. It is raised once `Suspended` has ended the handler.
        self.error: StepNotKept | None = None

    def raise_if_decided(self) -> None:
        if self.report is not None:
            if task := current_task():
                _SuspensionFilter.install(task.get_loop())
            if (handler := self._context._task) and handler is not task:
                handler.get_loop().call_soon_threadsafe(self._start_unwind_timer)
            raise Suspended(f"job {self._context.id} continues later")
        if self._failed_branch not in (None, current_branch()) and not self._context._steps.enclosing_steps():
            _end_branch("the handler has failed")

    @property
    def has_returned(self) -> bool:
        return self._returned_branch is not None

    def drain(self) -> Op[None]:
        """After the handler has failed, lets the steps in flight finish, and ends other branches at their next call.

        After a stop, it waits only for the results that are being stored.
        """
        with self.lock:
            self._failed_branch = current_branch()
            self.wake()
        yield from self._wait_for(lambda: self._storing if self._context._stop_reason else self._in_flight)

    def finish(self) -> Op[None]:
        """After the handler has returned, lets other branches run their step functions, and ends waiting branches."""
        with self.lock:
            self._returned_branch = current_branch()
            self.wake()
        activity = None
        while activity != self._activity:
            if not (yield from self._wait_for(lambda: self._in_flight)):
                self._context.raise_if_stopped()
                message = "Job %s abandons an unawaited step, because the attempt is about to time out"
                return logging.getLogger("muster").warning(message, self._context.id)
            activity = self._activity
            yield Branch(lambda: None, self._let_tasks_start)

    async def _let_tasks_start(self) -> None:
        try:
            await asyncio.sleep(0)
        except asyncio.CancelledError:
            # A stop that reaches no step must not discard the handler's result.
            if not self._context._stop_reason:
                raise

    def _wait_for(self, calls: Callable[[], list[int]]) -> Op[bool]:
        """Returns whether these calls have finished before the lease was lost or the attempt was about to time out."""
        # A sync handler's own event loop is no longer running, so the steps on that loop cannot finish.
        context, ignored_thread = self._context, None if current_task() else threading.get_ident()
        while True:
            with self.lock:
                if all(thread == ignored_thread for thread in calls()):
                    return True
                self._drain_wakeup = Future()
                timeout = None if (left := context.time_left) is None else left - _REPORT_SECONDS
                if context._stop_reason == "lease_lost" or (timeout is not None and timeout <= 0):
                    return False
            yield _wait_until_done(self._drain_wakeup, timeout)

    def _start_unwind_timer(self) -> None:
        """A handler that awaits a queue or event of its suspended task never receives `Suspended`, so cancel it."""
        if (handler := self._context._task) and not self._unwind_timer:
            self._unwind_timer = handler.get_loop().call_later(_UNWIND_SECONDS, handler.cancel)

    def stop_unwind_timer(self) -> None:
        if self._unwind_timer:
            self._unwind_timer.cancel()

    def note_call(self) -> None:
        """Records that a branch is making progress, or raises `Suspended` if it is too late for that."""
        with self.lock:
            self.raise_if_decided()
            self._activity += 1
            self._has_threads |= threading.get_ident() != self._context._thread

    def note_failure(self) -> None:
        """Postpones the suspension, which would discard the exception that the calling branch is about to receive."""
        left = self._context.time_left
        with self.lock:
            seconds = _FAILURE_SECONDS if left is None else min(_FAILURE_SECONDS, left / 2)
            self._failures[current_branch()] = time.monotonic() + seconds

    @contextlib.contextmanager
    def in_flight(self) -> Iterator[None]:
        """Postpones the suspension while a step's function or a call runs."""
        thread = threading.get_ident()
        with self.lock:
            self.raise_if_decided()
            self._in_flight.append(thread)
        try:
            yield
        finally:
            with self.lock:
                self._in_flight.remove(thread)
                self._activity += 1
                if not self._in_flight or self._failed_branch or self.has_returned:
                    self.wake()

    @contextlib.contextmanager
    def storing(self) -> Iterator[None]:
        """Covers the last part of `in_flight`, for which even a stopped attempt waits."""
        with self.lock:
            self._storing.append(thread := threading.get_ident())
        try:
            yield
        finally:
            with self.lock:
                self._storing.remove(thread)

    def wake(self) -> None:
        """Makes each waiting branch check its steps again."""
        with self.lock:
            for wakeup in (self._drain_wakeup, *(waiter.wakeup for waiter in self._waiters)):
                if not wakeup.done():
                    with contextlib.suppress(InvalidStateError):
                        wakeup.set_result(None)

    def wait(self, pending: Callable[[], list[StepKey]], optional: int, snoozed: pb.Snoozed | None = None) -> Op[None]:
        """Returns if a call of another branch reveals that enough steps have completed, and else raises `Suspended`."""
        waiter, settled_at = _Waiter(pending, optional, snoozed, current_task() is not None), None
        with self.lock:
            self._waiters.append(waiter)
            self._failures.pop(current_branch(), None)
        try:
            while True:
                with self.lock:
                    self.raise_if_decided()
                    if self._returned_branch not in (None, current_branch()):
                        _end_branch("the handler has returned")
                    delay = max(self._failures.values(), default=0) - time.monotonic()
                    if settled_at == self._activity and not self._in_flight and delay <= 0:
                        self._suspend_if_all_wait()
                    self.raise_if_decided()
                    if waiter.needed <= 0:
                        self._activity += 1
                        return
                    settled_at, waiter.wakeup = None if self._in_flight else self._activity, Future()
                self._context.raise_if_stopped()
                if settled_at is None:
                    yield Branch(waiter.block, waiter.ablock)
                elif delay > 0:
                    until_done = _wait_until_done(waiter.wakeup, delay)
                    # A blocking wait on the event loop would hold up the failure and every other job.
                    yield Branch(self._failures.clear, until_done.asynchronous) if waiter.is_task else until_done
                else:
                    yield Branch(self._check_no_task_is_blocked, self._let_tasks_run)
                    if self._has_threads and self.report is None:
                        yield _SETTLE_THREAD_SECONDS
        finally:
            with self.lock:
                self._waiters.remove(waiter)

    def give_way(self) -> Op[None]:
        """Lets the other tasks receive their outcomes before the caller continues."""
        with self.in_flight():
            yield Branch(lambda: None, self._let_tasks_run)

    def _check_no_task_is_blocked(self) -> None:
        """A task that can continue postpones the suspension, but cannot run while this wait blocks its event loop."""
        with self.lock:
            if current_task() and any(waiter.is_task and waiter.needed <= 0 for waiter in self._waiters):
                raise StepNotKept(_BLOCKS_LOOP)

    async def _let_tasks_run(self) -> None:
        for _ in range(_SETTLE_ITERATIONS):
            if self.report is None:
                await asyncio.sleep(0)

    def _suspend_if_all_wait(self) -> None:
        if self.report is not None or (count := min(waiter.needed for waiter in self._waiters)) <= 0:
            return
        report = pb.AttemptReport(job_id=self._context.id, fence=self._context.fence)
        if snoozed := next((waiter.snoozed for waiter in self._waiters if waiter.snoozed), None):
            report.snoozed.CopyFrom(snoozed)
        else:
            report.suspended.count = count
            for name, number in dict.fromkeys(key for waiter in self._waiters for key in waiter.pending()):
                report.suspended.steps.add(name=name, signal_number=number)
        self.error = self._context._steps.lost_follow_up_error()
        self.report = report
        self.wake()


def _end_branch(reason: str) -> NoReturn:
    # asyncio logs every other exception of a task that is no longer awaited.
    raise asyncio.CancelledError if current_task() else Stopped(reason)


def _wait_until_done(future: Future[None], timeout: float | None) -> Branch:
    return Branch(lambda: wait([future], timeout), lambda: asyncio.wait([asyncio.wrap_future(future)], timeout=timeout))


def current_branch() -> object:
    """Returns the calling task, or the calling thread outside a task."""
    return current_task() or threading.current_thread()


def current_task() -> asyncio.Task[object] | None:
    try:
        return asyncio.current_task()
    except RuntimeError:
        return None
