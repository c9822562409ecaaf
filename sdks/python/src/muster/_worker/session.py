"""One stream to one node, from the hello to its end."""

from __future__ import annotations

import logging
import queue
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any

import grpc

from .. import _status
from .._connection import Connection
from .._nodes import Channel, Node
from .._ops import run
from .._proto import workers_pb2 as pb
from .._status import Failure, Verdict
from .._values import to_seconds
from .processes import Post

log = logging.getLogger("muster")

_OUTAGE_LOG_SECONDS = 60


class Session:
    """Its threads only post events. Apart from `alive_at`, its state belongs to the supervisor's main loop."""

    def __init__(self, connection: Connection, node: Node, channel: Channel, post: Post) -> None:
        self._connection = connection
        self._channel = channel
        self._post = post
        self._requests: queue.SimpleQueue[pb.WorkRequest | None] = queue.SimpleQueue()
        self._closed = threading.Event()
        self._stream: Any = None
        self.node = node
        self.ttl = 0.0
        #: The last time at which the node was certainly in contact with the cluster.
        self.alive_at = self.sent_at = time.monotonic()
        #: Whether the previous frame has left. Reports that finish in the meantime share the next frame.
        self.writable = True
        #: Credits that the node has received and not used.
        self.credits = 0
        #: The fences of the abandoned attempts that the node has received.
        self.abandoned: list[int] = []
        self.quiet = False
        self.said_bye = False

    @property
    def leases_until(self) -> float:
        return self.alive_at + self.ttl

    def open(self, hello: pb.WorkerHello) -> Failure | None:
        """Sends the hello and blocks until the welcome arrives."""
        config = self._connection.config
        method = self._channel.method(pb.WorkRequest, pb.WorkResponse)
        self._stream = method(self._outgoing(hello), metadata=config.metadata())
        timer = threading.Timer(config.attempt_timeout, self._stream.cancel)
        timer.daemon = True
        timer.start()
        try:
            response = next(self._stream, None)
        except grpc.RpcError as error:
            self.close()
            if error.code() is grpc.StatusCode.CANCELLED:
                return _status.silent(self.node.address)
            return _status.of_rpc(error, self.node.address)
        finally:
            timer.cancel()
        if response is None or not response.HasField("welcome"):
            self.close()
            return _status.unreachable(f"the first frame from {self.node.address} is not a welcome")
        self.ttl = to_seconds(response.welcome.session_ttl) or to_seconds(hello.session_ttl)
        self.alive_at = time.monotonic()
        return None

    def start(
        self, on_frame: Callable[[Session, pb.NodeFrame], None], on_end: Callable[[Session, Failure | None], None]
    ) -> None:
        threading.Thread(target=self._read, args=(on_frame, on_end), daemon=True).start()
        threading.Thread(target=self._poll, daemon=True).start()

    def send(self, frame: pb.WorkerFrame) -> None:
        self.writable = False
        self.sent_at = time.monotonic()
        self.credits += frame.credits
        self.quiet, self.said_bye = frame.quiet, frame.bye
        self._requests.put(pb.WorkRequest(work=frame))
        if frame.bye:
            self._requests.put(None)

    def close(self) -> None:
        self._closed.set()
        self._requests.put(None)
        self._stream.cancel()

    def _outgoing(self, hello: pb.WorkerHello) -> Iterator[pb.WorkRequest]:
        yield pb.WorkRequest(hello=hello)
        while (request := self._requests.get()) is not None:
            yield request
            self._post(setattr, self, "writable", True)

    def _read(self, on_frame: Callable[..., None], on_end: Callable[..., None]) -> None:
        failure = None
        try:
            for response in self._stream:
                self.alive_at = time.monotonic()
                self._post(on_frame, self, response.work)
        except grpc.RpcError as error:
            failure = _status.of_rpc(error, self.node.address)
        self._post(on_end, self, failure)

    def _poll(self) -> None:
        """Requests the status of a silent node, because a connection can appear healthy when it is not."""
        nodes, interval, asked_at = self._connection.nodes, self.ttl / 3, 0.0
        while not self._closed.wait(max(self.alive_at, asked_at) + interval - time.monotonic()):
            if self.said_bye:
                return
            if time.monotonic() < self.alive_at + interval:
                continue
            asked_at = time.monotonic()
            status = run(nodes.status(self.node, self._channel, 2 * interval))
            # A node that withholds its status from this caller is still alive.
            if isinstance(status, Failure) and not (status.from_cluster and status.code == "PERMISSION_DENIED"):
                continue
            has_leader = not isinstance(status, Failure) and status.leader_id
            # A cluster without a leader revokes no leases, but this node may just be cut off from the leader.
            if has_leader or not run(nodes.has_leader_elsewhere(self.node, min(1, interval / 2))):
                self.alive_at = max(self.alive_at, asked_at)


def open_session(connection: Connection, hello: pb.WorkerHello, post: Post, stop: threading.Event) -> Session | None:
    """Tries all nodes until one accepts the worker or `stop` is set. Raises `NotDone` if the cluster rejects it."""
    nodes = connection.nodes
    # An election is shorter than this, and is not worth a warning.
    log_at = time.monotonic() + 2
    while not stop.is_set():
        connected = run(nodes.connect(time.monotonic() + connection.config.timeout))
        if isinstance(connected, Failure):
            failure = connected
        else:
            session = Session(connection, *connected, post)
            rejection = session.open(hello)
            if rejection is None:
                nodes.succeeded(session.node)
                return session
            failure = rejection
            # A session that took long to open can expire first. That is not a rejection of the worker.
            if failure.verdict is Verdict.REJECTED and failure.reason != "SESSION_CLOSED":
                raise failure.error(False)
            nodes.failed(session.node, failure, failure.retry_after or 0)
        if time.monotonic() >= log_at:
            log_at = time.monotonic() + _OUTAGE_LOG_SECONDS
            log.warning("Cannot open a session; retrying: %s", failure.message)
    return None
