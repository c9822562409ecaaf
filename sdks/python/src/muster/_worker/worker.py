"""The public interface of the worker."""

from __future__ import annotations

import os
import queue
import signal
import socket
import threading
from collections.abc import Mapping, Sequence
from typing import Any

from .. import _values as check
from .._app import App
from .._errors import WorkerError
from .._labels import worker_labels
from .._nodes import MESSAGE_BYTES_MAX
from .._proto import workers_pb2 as pb
from .._values import DAY, Duration
from .loader import configure_logging, load_app
from .supervisor import Plan, Supervisor

LOG_LEVELS = ("debug", "info", "warning", "error")


class Worker:
    """Runs the handlers of an application.

    `target` is `module:attribute`, because each handler process imports the application itself. A script that
    starts a worker must therefore guard the call with `if __name__ == "__main__":`.
    """

    def __init__(
        self,
        target: str,
        *,
        concurrency: int = 16,
        processes: int = 1,
        prefetch: int = 0,
        queues: Sequence[str] = (),
        tenants: Sequence[str] = (),
        labels: Mapping[str, str] | None = None,
        build: str | None = None,
        name: str | None = None,
        drain: Duration = 25,
        session_ttl: Duration = 10,
        exit_when_drained: bool = False,
        capture_logs: bool = True,
        log_level: str = "info",
    ) -> None:
        default_name = check.truncate(f"{socket.gethostname()}:{os.getpid()}", 128)
        hello = pb.WorkerHello(
            name=default_name if name is None else check.text("name", name, 128),
            tenants=_patterns("tenants", tenants),
            queues=_patterns("queues", queues),
            labels=worker_labels(labels or {}, build),
            session_ttl=check.duration("session_ttl", session_ttl, 1, 600),
            slots=check.integer("concurrency", concurrency, 1, 10_000),
            message_bytes_max=MESSAGE_BYTES_MAX,
        )
        self._plan = Plan(
            target=check.text("target", target, 1_024, 1),
            hello=hello,
            prefetch=check.integer("prefetch", prefetch, 0, 10_000 - concurrency),
            processes=check.integer("processes", processes, 1, min(concurrency, 1_024)),
            drain=check.seconds("drain", drain, 0, 31 * DAY),
            exit_when_drained=exit_when_drained,
            log_level=check.choice("log_level", log_level, {level: level for level in LOG_LEVELS}),
            capture_logs=capture_logs,
        )
        self._events: queue.SimpleQueue[tuple[Any, ...]] = queue.SimpleQueue()

    def run(self) -> None:
        """Runs jobs until `stop` is called or, on the main thread, until SIGTERM or SIGINT.

        Reconnects indefinitely. Raises `NotDone` if the cluster rejects the worker, and `WorkerError` if the
        application cannot be loaded.
        """
        numbers = (signal.SIGTERM, signal.SIGINT) if threading.current_thread() is threading.main_thread() else ()
        app = load_app(self._plan.target)
        if not app._handlers:
            raise WorkerError(f"{self._plan.target} has no handlers; import the modules that define its jobs")
        configure_logging(self._plan.log_level)
        # Invalid settings must fail here, not in a background thread.
        _ = app._connection.nodes
        previous = {number: signal.signal(number, lambda *_: self.stop()) for number in numbers}
        try:
            Supervisor(app, self._plan_for(app), self._events).run()
        finally:
            self._events = queue.SimpleQueue()
            for number, action in previous.items():
                signal.signal(number, action)

    def _plan_for(self, app: App) -> Plan:
        self._plan.hello.ClearField("kinds")
        for handler in app._handlers.values():
            low, high = handler.versions
            self._plan.hello.kinds.add(kind=handler.kind, min_version=low, max_version=high)
        return self._plan

    def stop(self) -> None:
        """Starts a graceful shutdown, from any thread. A second call hands back running jobs immediately."""
        self._events.put(())


def _patterns(field: str, values: Sequence[str]) -> list[str]:
    patterns = check.items(field, values, 1_000)
    for pattern in patterns:
        if pattern != "*":
            check.name(field, pattern.removesuffix("*") if isinstance(pattern, str) else pattern)
    return patterns
