"""The public interface of the worker."""

from __future__ import annotations

import contextlib
import os
import queue
import signal
import socket
import threading
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from .. import _values as check
from .._app import App
from .._errors import WorkerError
from .._labels import worker_labels
from .._nodes import MESSAGE_BYTES_MAX
from .._proto import workers_pb2 as pb
from .._values import DAY, Duration
from .health import parse_address, serve_health
from .loader import configure_logging, load_app
from .processes import Limits
from .reload import is_reloaded, run_with_reload
from .streams import ignore_closed_output
from .supervisor import Plan, Supervisor
from .system import exit_on_sigterm_as_init, stop_signals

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
        reconnect_grace: Duration = 5,
        exit_when_drained: bool = False,
        capture_logs: bool = True,
        log_level: str = "info",
        stop_grace: Duration = 10,
        max_jobs_per_process: int | None = None,
        max_memory_per_process: int | str | None = None,
        health_address: str | None = None,
        reload: bool = False,
    ) -> None:
        default_name = check.truncate(f"{socket.gethostname()}:{os.getpid()}", 128)
        hello = pb.WorkerHello(
            name=default_name if name is None else check.text("name", name, 128),
            tenants=_patterns("tenants", tenants),
            queues=_patterns("queues", queues),
            labels=worker_labels(labels or {}, build),
            session_ttl=check.duration("session_ttl", session_ttl, 1, 600),
            reconnect_grace=check.duration("reconnect_grace", reconnect_grace, 0, 600),
            slots=check.integer("concurrency", concurrency, 1, 10_000),
            message_bytes_max=MESSAGE_BYTES_MAX,
            confirms_starts=True,
            reports_signals=True,
        )
        self._plan = Plan(
            target=check.text("target", target, 1_024, 1),
            hello=hello,
            prefetch=check.integer("prefetch", prefetch, 0, 10_000 - concurrency),
            processes=check.integer("processes", processes, 1, min(concurrency, 1_024)),
            limits=_limits(max_jobs_per_process, max_memory_per_process),
            stop_grace=check.seconds("stop_grace", stop_grace, 0, 31 * DAY),
            drain=check.seconds("drain", drain, 0, 31 * DAY),
            exit_when_drained=exit_when_drained,
            log_level=check.choice("log_level", log_level, {level: level for level in LOG_LEVELS}),
            capture_logs=capture_logs,
        )
        self._health_address = None if health_address is None else parse_address("health_address", health_address)
        self._reload = check.flag("reload", reload)
        self._events: queue.SimpleQueue[tuple[Any, ...]] = queue.SimpleQueue()

    def run(self) -> None:
        """Runs jobs until `stop` is called or, on the main thread, until SIGTERM, SIGINT or SIGHUP.

        Reconnects indefinitely. Raises `NotDone` if the cluster rejects the worker, and `WorkerError` if the
        application cannot be loaded.
        """
        ignore_closed_output()
        if self._reload and not is_reloaded():
            with self._stopping_on_signals():
                return run_with_reload(self._events)
        exit_on_sigterm_as_init()
        app = load_app(self._plan.target)
        if not app._handlers:
            raise WorkerError(f"{self._plan.target} has no handlers; import the modules that define its jobs")
        configure_logging(self._plan.log_level)
        # Invalid settings must fail here, not in a background thread.
        _ = app._connection.nodes
        with self._stopping_on_signals(), contextlib.ExitStack() as stack:
            supervisor = Supervisor(app, self._plan_for(app), self._events)
            if self._health_address:
                checks = {"/live": supervisor.why_not_live, "/ready": supervisor.why_not_ready}
                stack.enter_context(serve_health(self._health_address, checks))
            supervisor.run()

    @contextlib.contextmanager
    def _stopping_on_signals(self) -> Iterator[None]:
        received: set[int] = set()

        def on_signal(number: int, _: object) -> None:
            # A closing terminal or a service manager can send SIGHUP with another signal. That must not skip the drain.
            if not received or (number != signal.SIGHUP and received != {signal.SIGHUP}):
                self.stop()
            received.add(number)

        numbers = stop_signals() if threading.current_thread() is threading.main_thread() else []
        previous = {number: signal.signal(number, on_signal) for number in numbers}
        try:
            yield
        finally:
            self._events = queue.SimpleQueue()
            for number, action in previous.items():
                signal.signal(number, action)

    def _plan_for(self, app: App) -> Plan:
        self._plan.hello.ClearField("kinds")
        for kind in app._handlers:
            low, high = app._versions(kind)
            self._plan.hello.kinds.add(kind=kind, min_version=low, max_version=high)
        return self._plan

    def stop(self) -> None:
        """Starts a graceful shutdown, from any thread. A second call hands back running jobs immediately."""
        self._events.put(())


def _limits(jobs: int | None, memory: int | str | None) -> Limits:
    return Limits(
        jobs=None if jobs is None else check.integer("max_jobs_per_process", jobs, 1, 2**32 - 1),
        memory=None if memory is None else check.size("max_memory_per_process", memory, 1 << 20),
    )


def _patterns(field: str, values: Sequence[str]) -> list[str]:
    patterns = check.items(field, values, 1_000)
    for pattern in patterns:
        if pattern != "*":
            check.name(field, pattern.removesuffix("*") if isinstance(pattern, str) else pattern)
    return patterns
