"""A worker whose handlers run in the test's process, so that they see its mocks and variables."""

from __future__ import annotations

import logging
import queue
import threading
from typing import Any

from .._app import App
from .._branches import CURRENT
from .._errors import WorkerError
from .._logs import LogCapture
from .._proto import workers_pb2 as pb
from .._worker.processes import Post, Process, Processes
from .._worker.runner import Runner
from .._worker.supervisor import Plan, Supervisor

_STOP_SECONDS = 10
# A run lingers in real time, and must finish before `Server.advance` moves the clock past its timeout.
_LINGER_SECONDS_MAX = 2


class _Threads(Process):
    """Takes the place of a handler process."""

    def __init__(self, app: App, post: Post, owner: Processes) -> None:
        super().__init__(isolated=False)
        self._post = post
        self._owner = owner
        self._runner = Runner(app, self.board, lambda frame: post(self._on_frame, frame))
        self._runner.outbox.linger_max = _LINGER_SECONDS_MAX
        self.error: BaseException | None = None
        self._thread = threading.Thread(target=self._run, name="muster-handlers", daemon=True)
        self._thread.start()

    def _run(self) -> None:
        capture = LogCapture()
        capture.addFilter(lambda _: (context := CURRENT.get()) is not None and context._sink is self._runner.outbox)
        logging.getLogger().addHandler(capture)
        try:
            self._runner.run(lambda: self._post(setattr, self, "ready", True))
        except BaseException as error:
            self.error = error
        finally:
            logging.getLogger().removeHandler(capture)
            self._post(self._owner.exited, self)

    def _on_frame(self, frame: pb.WorkerFrame) -> None:
        # A thread cannot be killed, so a handler can still report after the exit.
        if self in self._owner.all:
            self._owner.on_frame(self, frame)

    def _send(self, frame: pb.NodeFrame) -> None:
        if not self.killed:
            self._runner.dispatch(frame)

    def status(self) -> int:
        return 1 if self.error else 0

    def request_exit(self) -> None:
        self._runner.close()

    def _kill(self) -> None:
        self._runner.close()

    def join(self, timeout: float) -> None:
        self._thread.join(max(0, timeout))


class _SingleProcess(Processes):
    """Runs isolated handlers like all others."""

    def start(self, isolated: bool) -> Process | None:
        return self.all[0] if self.all else super().start(False)

    def select(self, isolated: bool) -> Process | None:
        return self.start(False)


class LocalWorker(Supervisor):
    """The supervisor of a real worker, on a background thread."""

    def __init__(self, app: App, plan: Plan) -> None:
        events: queue.SimpleQueue[tuple[Any, ...]] = queue.SimpleQueue()
        super().__init__(app, plan, events)
        self._handlers: _Threads | None = None
        self._failure: BaseException | None = None
        self._settled = threading.Event()
        self._thread = threading.Thread(target=self._supervise, name="muster-worker", daemon=True)

    def start(self, timeout: float) -> None:
        """Returns when the worker is connected. Raises the error of a resource or of the cluster."""
        self._thread.start()
        if not self._settled.wait(timeout):
            raise WorkerError(f"the worker did not open its resources and connect within {timeout:g} s")
        self.raise_failure()

    def stop(self) -> None:
        """Signals running handlers, and closes the application's resources."""
        self._events.put(())
        self._thread.join(_STOP_SECONDS)
        self.raise_failure()

    def raise_failure(self) -> None:
        failure, self._failure = self._failure, None
        if failure:
            raise failure

    def _supervise(self) -> None:
        try:
            self.run()
        except BaseException as error:
            self._failure = error
        # The exception of a resource is more useful than the supervisor's report of it.
        self._failure = (self._handlers and self._handlers.error) or self._failure
        self._settled.set()

    def _create_processes(self) -> Processes:
        def create(isolated: bool, owner: Processes) -> Process:
            self._handlers = _Threads(self._app, self._post, owner)
            return self._handlers

        callbacks = (self._on_process_frame, self._on_process_exit, self._on_start_error)
        return _SingleProcess(create, *callbacks, self._plan.limits)

    def _on_session_open(self) -> None:
        self._settled.set()

    def _check_processes(self, now: float) -> None:
        """Does nothing, because threads cannot be replaced, and a debugger or the simulated clock would mislead it."""

    def _apply_schedules(self) -> None:
        """Does nothing, because `Server.work` applies them before the test can move the clock."""
