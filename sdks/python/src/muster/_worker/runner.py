"""A handler process. It receives `NodeFrame`s from the supervisor and responds with `WorkerFrame`s.

Sync handlers run in a thread pool, and async handlers run on the event loop of the main thread.
"""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import ctypes
import faulthandler
import logging
import os
import queue
import signal
import sys
import threading
import traceback
from collections.abc import Callable
from concurrent.futures import Future, InvalidStateError
from multiprocessing.connection import Connection
from typing import NoReturn

from .. import _tracing
from .._app import App
from .._context import Context, StopReason
from .._execute import aexecute, execute, failure_report, success_report
from .._handler import Handler
from .._logs import LogCapture
from .._notes import Notes
from .._outcomes import Snooze, Throttled
from .._proto import workers_pb2 as pb
from .loader import configure_logging, load_app

log = logging.getLogger("muster")

# The protocol has no stop reason for a shutdown, so the supervisor uses the unspecified one.
SHUTDOWN = pb.StopAttempt.REASON_UNSPECIFIED
_STOP_REASONS: dict[int, StopReason] = {
    SHUTDOWN: "shutdown",
    pb.StopAttempt.REASON_CANCEL: "cancelled",
    pb.StopAttempt.REASON_LEASE_LOST: "lease_lost",
}
_PR_SET_PDEATHSIG = 1


def main(pipe: Connection, target: str, log_level: str, capture_logs: bool) -> NoReturn:
    # The supervisor decides when to stop. A process group keeps Ctrl-C away and lets it kill subprocesses too.
    os.setpgid(0, 0)
    os.set_inheritable(pipe.fileno(), False)
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: None)
    os.register_at_fork(after_in_child=lambda: signal.signal(signal.SIGTERM, signal.SIG_DFL))
    if sys.platform == "linux":
        # Exits with the supervisor even if a handler holds the GIL.
        ctypes.CDLL(None).prctl(_PR_SET_PDEATHSIG, signal.SIGKILL)
    faulthandler.enable()
    status = 0
    try:
        app = load_app(target)
        configure_logging(log_level)
        if capture_logs:
            logging.getLogger().addHandler(LogCapture())
        _serve(app, pipe)
    except BaseException:
        traceback.print_exc()
        status = 1
    logging.shutdown()
    for stream in (sys.stdout, sys.stderr):
        with contextlib.suppress(OSError, ValueError):
            stream.flush()
    # Last, because an unreachable collector can block this until the supervisor kills the process.
    with contextlib.suppress(Exception):
        _tracing.flush()
    os._exit(status)


def _serve(app: App, pipe: Connection) -> None:
    def send(frame: pb.WorkerFrame) -> None:
        with contextlib.suppress(OSError):  # The reader notices that the supervisor is gone.
            pipe.send_bytes(frame.SerializeToString())

    def receive() -> None:
        try:
            # An empty message requests an orderly exit.
            while data := pipe.recv_bytes():
                runner.dispatch(pb.NodeFrame.FromString(data))
        except (EOFError, OSError):
            os.killpg(0, signal.SIGKILL)
        except BaseException:
            traceback.print_exc()
            os._exit(1)
        runner.close()

    def on_ready() -> None:
        # The first message tells the supervisor that this process is ready.
        pipe.send_bytes(b"")
        threading.Thread(target=receive, name="muster-inbox", daemon=True).start()

    runner = Runner(app, send)
    asyncio.run(runner.serve(on_ready))


class Outbox:
    """Collects reports and notes, and sends as many per message as have accumulated."""

    def __init__(self, send: Callable[[pb.WorkerFrame], None]) -> None:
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
    def __init__(self, app: App, send: Callable[[pb.WorkerFrame], None]) -> None:
        self._app = app
        self.outbox = Outbox(send)
        self._closed: Future[None] = Future()
        self._queue: queue.SimpleQueue[tuple[Handler, Context] | None] = queue.SimpleQueue()
        self._threads = 0
        self._blocking: set[int] = set()
        self._tasks: dict[int, asyncio.Task[None]] = {}
        self._started: set[int] = set()

    async def serve(self, on_ready: Callable[[], None]) -> None:
        """Opens the application's resources, and runs the jobs that `dispatch` receives until `close`."""
        self._loop = asyncio.get_running_loop()
        try:
            async with contextlib.AsyncExitStack() as stack:
                for resource in self._app._resources:
                    await resource._open(stack)
                on_ready()
                await asyncio.wrap_future(self._closed)
        finally:
            self.outbox.close()
            for _ in range(self._threads):
                self._queue.put(None)

    def close(self) -> None:
        with contextlib.suppress(InvalidStateError):
            self._closed.set_result(None)

    def dispatch(self, frame: pb.NodeFrame) -> None:
        coroutines = []
        for job in frame.jobs:
            handler = self._app._find_handler(job.kind, job.schema_version)
            context = self.outbox.running[job.fence] = Context(job, self._app._connection, self.outbox)
            if handler is None:
                self._fail(context, LookupError(f"the application no longer has a handler for {job.kind!r}"))
            elif handler.is_async:
                coroutines.append((handler, context))
            else:
                self._blocking.add(job.fence)
                self._queue.put((handler, context))
        if coroutines:
            self._loop.call_soon_threadsafe(self._start_tasks, coroutines)
        while self._threads < len(self._blocking):
            self._threads += 1
            threading.Thread(target=self._work, name=f"muster-handler-{self._threads}", daemon=True).start()
        for stop in frame.stops:
            if stopped := self.outbox.running.get(stop.fence):
                stopped._stop(_STOP_REASONS[stop.reason])
                self._loop.call_soon_threadsafe(self._cancel_task, stop.fence)

    def _work(self) -> None:
        while attempt := self._queue.get():
            # A fresh set of context variables keeps one job's values from leaking into the next.
            contextvars.Context().run(self._run_blocking, *attempt)

    def _run_blocking(self, handler: Handler, context: Context) -> None:
        try:
            try:
                context.raise_if_stopped()
                result = execute(self._app, handler, context)
            finally:
                self._blocking.discard(context.fence)
            self.outbox.report(success_report(handler, context, result))
        except BaseException as error:
            self._fail(context, error)

    def _start_tasks(self, attempts: list[tuple[Handler, Context]]) -> None:
        for handler, context in attempts:
            self._tasks[context.fence] = self._loop.create_task(self._run_async(handler, context))

    def _cancel_task(self, fence: int) -> None:
        # A task that is cancelled before its first step never runs, and would never report.
        if fence in self._started:
            self._tasks[fence].cancel()

    async def _run_async(self, handler: Handler, context: Context) -> None:
        self._started.add(context.fence)
        try:
            context.raise_if_stopped()
            self.outbox.report(success_report(handler, context, await aexecute(self._app, handler, context)))
        except BaseException as error:
            self._fail(context, error)
        finally:
            self._started.discard(context.fence)
            del self._tasks[context.fence]

    def _fail(self, context: Context, error: BaseException) -> None:
        if not context.stop_reason and not isinstance(error, Snooze | Throttled):
            attempt = f"attempt {context.attempt} of {context.max_attempts}"
            log.warning("Job %s (%s) failed on %s", context.id, context.kind, attempt, exc_info=error)
        try:
            report = failure_report(context, error)
        except Exception as problem:
            # For example, a subclass of Snooze whose constructor did not set the delay.
            report = failure_report(context, problem)
        self.outbox.report(report)
