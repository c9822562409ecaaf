"""Integration tests against a temporary cluster whose clock and faults the test controls."""

from __future__ import annotations

import contextlib
import copy
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime, timezone
from typing import Any, Literal, TypeVar

from google.protobuf.timestamp_pb2 import Timestamp
from typing_extensions import Self

from .. import _values as check
from .._app import App, Job
from .._client import Client
from .._errors import InvalidArgument, NotDone
from .._ops import run
from .._proto import admin_pb2
from .._values import Duration
from .._worker.worker import Worker
from ._process import START_SECONDS, ServerError, ServerProcess
from ._worker import LocalWorker

C = TypeVar("C", bound=Client)

# How much longer than the server's own limit the client waits for a response.
_RESPONSE_SECONDS = 10


@dataclass(frozen=True)
class Fault:
    """A fault that a test injected. `jobs` has the id of each job that it affected."""

    type: str
    kind: str | None
    step: str | None
    remaining: int
    jobs: list[str]


@dataclass(frozen=True)
class ServerStatus:
    now: datetime
    next_timer: datetime | None
    leader: int
    workers: int
    running: int
    available: int
    faults: list[Fault]


class Server:
    """Runs `muster test-server` within a `with` block. Its clock stands still except in `advance`.

    `seed` determines the backoff jitter. `timeout` limits each control call, in real time.
    """

    def __init__(self, *, start_time: datetime | None = None, seed: int = 0, timeout: Duration = 60) -> None:
        self._arguments = ["--seed", str(check.integer("seed", seed, 0, 2**64 - 1))]
        if start_time is not None:
            self._arguments += ["--start-time", _format_time("start_time", start_time)]
        self._timeout = check.seconds("timeout", timeout, 0.001, 3_600)
        self._stack = contextlib.ExitStack()
        self._running: ServerProcess | None = None
        self._workers: list[LocalWorker] = []

    def __enter__(self) -> Self:
        if self._running:
            raise ServerError("the test server is already running")
        self._running = ServerProcess(self._arguments)
        self._stack.callback(self._running.stop)
        return self

    def __exit__(self, *_: object) -> None:
        try:
            self._stack.close()
        finally:
            self._running, self._workers = None, []

    @property
    def _process(self) -> ServerProcess:
        if not self._running:
            raise ServerError("the test server is not running; use it in a `with` block")
        return self._running

    @property
    def address(self) -> str:
        """The value of `MUSTER_ADDRESS` for other processes."""
        return self._process.address

    @property
    def now(self) -> datetime:
        """The time on the cluster's clock."""
        return self.status().now

    def connect(self, client: C) -> C:
        """Points a client or application at this server until the server stops, and creates its tenant.

        The client keeps its keyring and hooks. Its API key and certificates are not used.
        """
        connection = check.instance("client", client, Client)._connection
        self._stack.callback(connection.redirect, connection.redirected_to)
        connection.redirect(self.address)
        if connection.config.tenant != "default":
            request = admin_pb2.CreateTenantRequest(tenant={"name": connection.config.tenant})
            try:
                run(connection.call(request, admin_pb2.CreateTenantResponse))
            except NotDone as error:
                if error.code != "ALREADY_EXISTS":
                    raise
        return client

    def work(
        self,
        app: App,
        *,
        concurrency: int = 16,
        queues: Sequence[str] = (),
        tenants: Sequence[str] = (),
        labels: Mapping[str, str] | None = None,
        build: str | None = None,
    ) -> None:
        """Connects an application, applies its schedules, and runs its handlers until the server stops.

        The handlers run on background threads of this process, even those with `isolate=True`.
        """
        if not check.instance("app", app, App)._handlers:
            raise InvalidArgument("app", "has no handlers; import the modules that define its jobs")
        # The long session survives a breakpoint in a handler.
        options = Worker(
            "the application",
            concurrency=concurrency,
            queues=queues,
            tenants=tenants,
            labels=labels,
            build=build,
            session_ttl="10m",
            drain=0,
        )
        self.connect(app).apply_schedules()
        # With its own connection, a handler that outlives the test cannot report to the application's real cluster.
        pinned = copy.copy(app)
        pinned._connection = copy.copy(app._connection)
        worker = LocalWorker(pinned, options._plan_for(app))
        self._stack.callback(worker.stop)
        worker.start(START_SECONDS)
        self._workers.append(worker)

    def status(self) -> ServerStatus:
        return self._call("GET", "/status")

    def log(self) -> str:
        """Returns the server's warnings and errors."""
        return self._process.log()

    def drain(self, *, workers: int | None = None) -> ServerStatus:
        """Waits until no job is running or can start, without moving the clock.

        `workers` is the number of workers to wait for. The default is the number that `work` started.
        """
        return self._call("POST", "/drain", self._waiting(workers))

    def advance(
        self,
        by: Duration | None = None,
        *,
        to: datetime | None = None,
        patience: Duration | None = None,
        workers: int | None = None,
    ) -> ServerStatus:
        """Moves the clock from timer to timer, and drains at each one.

        If an attempt is still running after `patience` (default: 5 s of real time), the clock moves on.
        """
        if (by is None) == (to is None):
            raise InvalidArgument("by", "exactly one of by and to is required")
        body = {
            "by": None if by is None else _format_duration("by", by),
            "to": None if to is None else _format_time("to", to),
            "patience": None if patience is None else _format_duration("patience", patience),
        }
        return self._call("POST", "/advance", body | self._waiting(workers))

    def inject(
        self,
        fault: Literal["duplicate_delivery", "lost_completion", "worker_crash"],
        job: Job[..., Any] | str | None = None,
        *,
        times: int = 1,
        step: str | None = None,
        stored: bool | None = None,
    ) -> None:
        """Applies a fault to the next `times` jobs of a kind, or of any kind. Call it before enqueueing.

        `worker_crash` happens after `step`. With `stored=False`, that step's result is lost, so it runs again.
        """
        kind = job.kind if isinstance(job, Job) else job if job is None else check.name("job", job)
        self._call("POST", "/faults", {"type": fault, "kind": kind, "times": times, "step": step, "stored": stored})

    def clear_faults(self) -> None:
        self._call("DELETE", "/faults")

    def change_leader(self, *, graceful: bool = False) -> ServerStatus:
        """Makes another node the leader. Unless `graceful`, running attempts count as crashed and run again."""
        return self._call("POST", "/leader-change", {"graceful": check.flag("graceful", graceful)})

    def _waiting(self, workers: int | None) -> dict[str, Any]:
        count = len(self._workers) if workers is None else workers
        return {"workers": count, "timeout": _format_duration("timeout", self._timeout)}

    def _call(self, method: str, path: str, body: Mapping[str, object] | None = None) -> ServerStatus:
        for worker in self._workers:
            worker.raise_failure()
        status = self._process.call(method, path, body, self._timeout + _RESPONSE_SECONDS)
        return ServerStatus(
            now=_parse_time(status["now"]),
            next_timer=_parse_time(status["next_timer"]) if status["next_timer"] else None,
            leader=status["leader"],
            workers=status["workers"],
            running=status["running"],
            available=status["available"],
            faults=[Fault(*(fault[name] for name in Fault.__annotations__)) for fault in status["faults"]],
        )


def _format_duration(field: str, value: Duration) -> str:
    return f"{round(check.seconds(field, value) * 1_000)}ms"


def _format_time(field: str, value: datetime) -> str:
    time = check.timestamp(field, value)
    time.nanos -= time.nanos % 1_000_000
    return time.ToJsonString()


def _parse_time(text: str) -> datetime:
    time = Timestamp()
    time.FromJsonString(text)
    return time.ToDatetime(timezone.utc)
