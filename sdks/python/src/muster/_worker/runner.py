"""Runs the attempts of a handler process.

Sync handlers run in a thread pool, and async handlers run on the event loop of the main thread.
"""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import logging
import math
import queue
import threading
from collections.abc import Callable
from concurrent.futures import Future, InvalidStateError
from typing import TypeAlias

from .._app import App
from .._context import Context, StopReason
from .._execute import aexecute, execute, failure_report, is_completion, success_report
from .._handler import Handler
from .._notes import Notes
from .._outcomes import Stopped, Suspended, is_postponement
from .._proto import workers_pb2 as pb
from .board import BEAT_SECONDS, Board
from .executor import AttemptExecutor
from .system import exit_forked_child

log = logging.getLogger("muster")

# The protocol has no stop reason for a shutdown, so the supervisor uses the unspecified one.
SHUTDOWN = pb.StopAttempt.REASON_UNSPECIFIED
_STOP_REASONS: dict[int, StopReason] = {
    SHUTDOWN: "shutdown",
    pb.StopAttempt.REASON_CANCEL: "cancelled",
    pb.StopAttempt.REASON_LEASE_LOST: "lease_lost",
}

#: A job to run: its handler, its context and its number on the board.
Work: TypeAlias = tuple[Handler, Context, int]


class _Withdrawn(Stopped):
    """The supervisor took the job back while this process was blocked."""


class Outbox:
    """Collects reports and notes, and sends as many per message as have accumulated."""

    is_shared = True
    linger_max = math.inf

    def __init__(self, board: Board, send: Callable[[pb.WorkerFrame], None]) -> None:
        self._board = board
        self._send = send
        # Reentrant, because a finalizer that logs can run while the lock is held.
        self._lock = threading.RLock()
        self._send_lock = threading.RLock()
        self._wakeups: queue.SimpleQueue[bool] = queue.SimpleQueue()
        self._awake = False
        self._reports: list[pb.AttemptReport] = []
        self._notes: dict[int, Notes] = {}
        self._changed: dict[int, tuple[str, Notes]] = {}
        self.running: dict[int, Context] = {}
        threading.Thread(target=self._run, name="muster-outbox", daemon=True).start()

    @property
    def has_free_slot(self) -> bool:
        return self._board.has_free_slot

    @property
    def is_draining(self) -> bool:
        return self._board.is_draining

    def record(self, context: Context, change: Callable[[Notes], None], flush: bool = False) -> None:
        fence = context.fence
        with self._lock:
            if fence not in self.running:
                return
            notes = self._notes.get(fence) or self._notes.setdefault(fence, Notes())
            change(notes)
            self._changed[fence] = (context.id, notes)
            self._wake()
        if flush:
            self._flush()

    def report(self, report: pb.AttemptReport) -> None:
        with self._lock:
            del self.running[report.fence]
            self._notes.pop(report.fence, None)
            self._reports.append(report)
            self._wake()

    def close(self) -> None:
        self._wakeups.put(False)

    def _wake(self) -> None:
        if not self._awake:
            self._awake = True
            self._wakeups.put(True)

    def _run(self) -> None:
        while self._wakeups.get():
            self._flush()

    def _flush(self) -> None:
        with self._send_lock:
            with self._lock:
                self._awake = False
                reports, self._reports = self._reports, []
                changed, self._changed = self._changed, {}
                notes = [notes.take(job_id, fence) for fence, (job_id, notes) in changed.items()]
            if reports or notes:
                self._send(pb.WorkerFrame(reports=reports, notes=notes))


class Runner:
    def __init__(self, app: App, board: Board, send: Callable[[pb.WorkerFrame], None]) -> None:
        self._app = app
        self._board = board
        self._received = 0
        self.outbox = Outbox(board, send)
        self._closed: Future[None] = Future()
        self._queue: queue.SimpleQueue[Work | None] = queue.SimpleQueue()
        self._threads = 0
        self._blocking: set[int] = set()
        self._tasks: dict[int, asyncio.Task[None]] = {}
        self._started: set[int] = set()
        self._executor = AttemptExecutor(self._started)
        #: Set in a child that a handler has forked. Such a child exits when it leaves the handler.
        self.is_forked = False

    def run(self, on_ready: Callable[[], None]) -> None:
        serving = self._start_serving(on_ready)
        asyncio.set_event_loop(self._loop)
        with contextlib.closing(self._loop):
            self._run_loop()
            self._loop.create_task(self._clean_up()).add_done_callback(self._stop_loop)
            self._run_loop()
        serving.result()

    def _start_serving(self, on_ready: Callable[[], None]) -> asyncio.Task[None]:
        self._loop = asyncio.new_event_loop()
        self._loop.set_default_executor(self._executor)
        serving = self._loop.create_task(self._serve(on_ready))
        serving.add_done_callback(self._stop_loop)
        return serving

    def _run_loop(self) -> None:
        """Runs the event loop until `_stop_loop`.

        asyncio leaves the loop when any task raises `SystemExit` or `KeyboardInterrupt`, and `asyncio.run` would then
        cancel every job. Resuming the loop delivers the exception only to the handler that awaits the task.
        """
        self._is_looping = True
        while self._is_looping:
            try:
                self._loop.run_forever()
            except (SystemExit, KeyboardInterrupt) as error:
                if self.is_forked:
                    exit_forked_child(error)
                log.warning("A task or callback raised %s; the event loop continues", type(error).__name__)

    def _stop_loop(self, _: object = None) -> None:
        self._is_looping = False
        self._loop.stop()

    async def _clean_up(self) -> None:
        tasks = asyncio.all_tasks() - {asyncio.current_task()}
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
        await self._loop.shutdown_asyncgens()
        await self._loop.shutdown_default_executor()

    async def _serve(self, on_ready: Callable[[], None]) -> None:
        """Opens the application's resources, and runs the jobs that `dispatch` receives until `close`."""
        try:
            async with contextlib.AsyncExitStack() as stack:
                for resource in self._app._resources:
                    await resource._open(stack)
                self._beat()
                on_ready()
                await asyncio.wrap_future(self._closed)
        finally:
            self.outbox.close()
            for _ in range(self._threads):
                self._queue.put(None)

    def _beat(self) -> None:
        self._board.beat()
        self._loop.call_later(BEAT_SECONDS, self._beat)

    def close(self) -> None:
        with contextlib.suppress(InvalidStateError):
            self._closed.set_result(None)

    def dispatch(self, frame: pb.NodeFrame) -> None:
        blocking: list[Work] = []
        coroutines: list[Work] = []
        for job in frame.jobs:
            self._received += 1
            handler = self._app._find_handler(job.kind, job.schema_version)
            context = self.outbox.running[job.fence] = Context(job, self._app._connection, self.outbox)
            if handler is None:
                error = LookupError(f"the application no longer has a handler for {job.kind!r}")
                self.outbox.report(self._failure(context, error))
            else:
                (coroutines if handler.is_async else blocking).append((handler, context, self._received))
        self._submit(blocking, coroutines)
        for stop in frame.stops:
            if stopped := self.outbox.running.get(stop.fence):
                if stop.fence in self._started and not stopped._is_grouped:
                    # The handler receives `CancelledError`, so its next step must not raise the cancellation again.
                    stopped._steps.latch.observe()
                stopped._stop(_STOP_REASONS[stop.reason])
                self._loop.call_soon_threadsafe(self._cancel_task, stop.fence)

    def _submit(self, blocking: list[Work], coroutines: list[Work]) -> None:
        for work in blocking:
            self._blocking.add(work[1].fence)
            self._queue.put(work)
        if coroutines:
            self._loop.call_soon_threadsafe(self._start_tasks, coroutines)
        while self._threads < len(self._blocking):
            self._threads += 1
            threading.Thread(target=self._work, name=f"muster-handler-{self._threads}", daemon=True).start()

    def _claim(self, context: Context, number: int) -> None:
        """Raises `Stopped` if the attempt was stopped or withdrawn before it could start."""
        if not self._board.claim(number):
            raise _Withdrawn
        context.raise_if_stopped()

    def _work(self) -> None:
        while work := self._queue.get():
            # A fresh set of context variables keeps one job's values from leaking into the next.
            contextvars.Context().run(self._run_blocking, *work)

    def _run_blocking(self, handler: Handler, context: Context, number: int) -> None:
        try:
            try:
                self._claim(context, number)
                result = execute(self._app, handler, context)
            finally:
                self._blocking.discard(context.fence)
            report = success_report(handler, context, result)
        except BaseException as error:
            report = self._failure(context, error)
        if self.is_forked:
            exit_forked_child(None)
        self.outbox.report(report)

    def _start_tasks(self, coroutines: list[Work]) -> None:
        for work in coroutines:
            self._tasks[work[1].fence] = self._loop.create_task(self._run_async(*work))

    def _cancel_task(self, fence: int) -> None:
        # A task that is cancelled before its first step never runs, and would never report.
        if fence in self._started:
            self._tasks[fence].cancel()

    async def _run_async(self, handler: Handler, context: Context, number: int) -> None:
        self._started.add(context.fence)
        try:
            self._claim(context, number)
            report = success_report(handler, context, await aexecute(self._app, handler, context))
        except BaseException as error:
            report = self._failure(context, error)
        finally:
            self._started.discard(context.fence)
            del self._tasks[context.fence]
        if self.is_forked:
            exit_forked_child(None)
        if context.fence not in self._executor.lent:
            self.outbox.report(report)
        elif context.stop_reason == "lease_lost" or (context.stop_reason and not is_completion(report)):
            # Cancelling a task does not stop its threads, so the handler counts as running until they have finished.
            self._executor.release(context.fence, lambda: self.outbox.report(report))
        else:
            self._executor.release(context.fence)
            self.outbox.report(report)

    def _failure(self, context: Context, error: BaseException) -> pb.AttemptReport:
        if self.is_forked:
            exit_forked_child(error)
        if isinstance(error, _Withdrawn):
            return pb.AttemptReport(job_id=context.id, fence=context.fence, preempted={})
        if not context.stop_reason and not isinstance(error, Suspended) and not is_postponement(error):
            attempt = f"attempt {context.attempt} of {context.max_attempts}"
            # Logging raises an exception if a handler has closed standard error.
            with contextlib.suppress(Exception):
                log.warning("Job %s (%s) failed on %s", context.id, context.kind, attempt, exc_info=error)
        try:
            return failure_report(context, error)
        except Exception as problem:
            # For example, a subclass of Snooze whose constructor did not set the delay.
            return failure_report(context, problem)
