"""One stream to one node, from the hello to its end."""

from __future__ import annotations

import math
import queue
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any, Protocol

import grpc

from .. import _status
from .._connection import Connection
from .._nodes import Channel, Node
from .._ops import run
from .._proto import workers_pb2 as pb
from .._status import Failure
from .._values import to_seconds
from .processes import Post
from .states import SessionState

# Proxies close streams that stay idle.
_HEARTBEAT_SECONDS_MAX = 12
_SURVEY_SECONDS_MAX = 1


class Owner(Protocol):
    """Receives the events of a session on the main loop."""

    @property
    def on_rejected(self) -> Callable[[Exception], None]: ...
    def on_open_failed(self, session: Session, failure: Failure) -> None: ...
    def on_welcome(self, session: Session) -> None: ...
    def on_frame(self, session: Session, frame: pb.NodeFrame) -> None: ...
    def on_end(self, session: Session, failure: Failure | None) -> None: ...


class Session:
    """After the welcome, its threads only post events and set `alive_at`. The rest belongs to the main loop."""

    # Selected while the session is opening.
    node: Node
    _channel: Channel

    def __init__(self, connection: Connection, post: Post, owner: Owner, open_timeout: float) -> None:
        self._connection = connection
        self._owner = owner
        self._post = post
        self._open_timeout = open_timeout
        self._requests: queue.SimpleQueue[pb.WorkRequest | None] = queue.SimpleQueue()
        self._closed = threading.Event()
        self._stream: Any = None
        # Infinite while a survey is in flight.
        self._surveyed_at = 0.0
        self.state: SessionState = "opening"
        self.welcome = pb.WorkerWelcome()
        self.ttl = 0.0
        #: Reports for the first frame. They are never resent, because the next hello omits their leases.
        self.handed_back: list[pb.AttemptReport] = []
        #: The time from which the TTL counts: the last sign of life, unless `start_grace` has moved it.
        self.alive_at = self.sent_at = time.monotonic()
        #: Whether the previous frame has left. Reports that finish in the meantime share the next frame.
        self.writable = True
        #: Credits that the node has received and not used.
        self.credits = 0
        #: The fences of the abandoned attempts that the node has received.
        self.abandoned: list[int] = []
        self.quiet = False

    @property
    def deadline(self) -> float:
        """The time from which the cluster may reassign the session's jobs."""
        return math.inf if self.state == "opening" else self.alive_at + self.ttl

    @property
    def retire_at(self) -> float:
        """The time at which a silent session is replaced, because a dead host does not reset the connection."""
        return self.alive_at + self.ttl / 2 if self.state == "active" and self.is_resumable else math.inf

    @property
    def is_resumable(self) -> bool:
        return bool(self.welcome.resume_token)

    @property
    def heartbeat_at(self) -> float:
        # The protocol requires a frame every third of the TTL. A quarter leaves a margin for scheduling delays.
        return self.sent_at + min(self.ttl / 4, _HEARTBEAT_SECONDS_MAX)

    @property
    def survey_at(self) -> float:
        if not self.is_resumable or self.state not in ("retiring", "disconnected"):
            return math.inf
        return max(self.alive_at, self._surveyed_at) + min(self.ttl / 6, _SURVEY_SECONDS_MAX)

    def start_grace(self, grace: float) -> None:
        """Moves the deadline to the end of the grace, if that is earlier."""
        self.alive_at = min(self.alive_at, time.monotonic() + grace - self.ttl)

    def survey(self) -> None:
        """Extends the deadline if the cluster has no leader, because it then neither resumes nor revokes leases."""
        self._surveyed_at = math.inf
        threading.Thread(target=self._survey, daemon=True).start()

    def _survey(self) -> None:
        asked_at = time.monotonic()
        try:
            if run(self._connection.nodes.is_leaderless(min(self.ttl / 6, _SURVEY_SECONDS_MAX))):
                self.alive_at = max(self.alive_at, asked_at)
        finally:
            self._post(setattr, self, "_surveyed_at", asked_at)

    def open(self, hello: pb.WorkerHello) -> None:
        threading.Thread(target=self._run, args=(hello,), daemon=True).start()

    def _run(self, hello: pb.WorkerHello) -> None:
        try:
            failure = self._connect(hello)
            if failure:
                return self._post(self._owner.on_open_failed, self, failure)
            threading.Thread(target=self._poll, daemon=True).start()
        except Exception as error:
            return self._post(self._owner.on_rejected, error)
        self._post(self._owner.on_welcome, self)
        self._read()

    def _connect(self, hello: pb.WorkerHello) -> Failure | None:
        nodes, resumes = self._connection.nodes, hello.HasField("resume")
        timeout = min(self._connection.config.timeout, self._open_timeout)
        connected = run(nodes.connect(time.monotonic() + timeout, backs_off=not resumes))
        if isinstance(connected, Failure):
            return connected
        self.node, self._channel = connected
        failure = self._greet(hello)
        if failure:
            nodes.failed(self.node, failure, failure.retry_after or 0)
            if resumes:
                self.release_channel()
        else:
            nodes.succeeded(self.node)
        return failure

    def _greet(self, hello: pb.WorkerHello) -> Failure | None:
        """Sends the hello and blocks until the welcome arrives."""
        config = self._connection.config
        method = self._channel.method(pb.WorkRequest, pb.WorkResponse)
        self._stream = method(self._outgoing(hello), metadata=config.metadata())
        if self._closed.is_set():
            self._stream.cancel()
        timer = threading.Timer(min(config.attempt_timeout, self._open_timeout), self._stream.cancel)
        timer.daemon = True
        timer.start()
        try:
            response = next(self._stream, None)
        except grpc.RpcError as error:
            if error.code() is grpc.StatusCode.CANCELLED:
                return _status.silent(self.node.address)
            return _status.of_rpc(error, self.node.address)
        finally:
            timer.cancel()
        if response is None or not response.HasField("welcome"):
            return _status.unreachable(f"the first frame from {self.node.address} is not a welcome")
        self.welcome = response.welcome
        self.ttl = to_seconds(response.welcome.session_ttl) or to_seconds(hello.session_ttl)
        self.alive_at = time.monotonic()
        return None

    def send(self, frame: pb.WorkerFrame) -> None:
        self.writable = False
        self.sent_at = time.monotonic()
        self.credits += frame.credits
        self.quiet = frame.quiet
        self._requests.put(pb.WorkRequest(work=frame))
        if frame.bye:
            self._requests.put(None)

    def release_channel(self) -> None:
        """Makes the next session use a new connection, which a load balancer may route to another node."""
        self.node.channel = None

    def close(self) -> None:
        self._closed.set()
        self._requests.put(None)
        if self._stream is not None:
            self._stream.cancel()

    def _outgoing(self, hello: pb.WorkerHello) -> Iterator[pb.WorkRequest]:
        yield pb.WorkRequest(hello=hello)
        while (request := self._requests.get()) is not None:
            yield request
            self._post(setattr, self, "writable", True)

    def _read(self) -> None:
        failure = None
        try:
            for response in self._stream:
                self.alive_at = time.monotonic()
                self._post(self._owner.on_frame, self, response.work)
        except grpc.RpcError as error:
            failure = _status.of_rpc(error, self.node.address)
        self._post(self._owner.on_end, self, failure)

    def _poll(self) -> None:
        """Requests the status of a silent node, because a connection can appear healthy when it is not."""
        nodes, interval, asked_at = self._connection.nodes, self.ttl / 3, 0.0
        while not self._closed.wait(max(self.alive_at, asked_at) + interval - time.monotonic()):
            if self.state == "closing":
                return
            if time.monotonic() < self.alive_at + interval:
                continue
            asked_at = time.monotonic()
            status = run(nodes.status(self.node, self._channel, 2 * interval))
            # Behind a proxy, any node may respond. The node of a resumable session sends frames while it is alive.
            if self.is_resumable and (isinstance(status, Failure) or status.leader_id):
                continue
            # A node that withholds its status from this caller is still alive.
            if isinstance(status, Failure) and not (status.from_cluster and status.code == "PERMISSION_DENIED"):
                continue
            has_leader = not isinstance(status, Failure) and status.leader_id
            # A cluster without a leader revokes no leases, but this node may just be cut off from the leader.
            is_alive = has_leader or not run(nodes.has_leader_elsewhere(self.node, min(1, interval / 2)))
            if is_alive and not self._closed.is_set():
                self.alive_at = max(self.alive_at, asked_at)
