"""The nodes that a client knows, their channels, and the choice of the next one to try."""

from __future__ import annotations

import contextlib
import random
import threading
import time
from dataclasses import dataclass
from typing import Any

import grpc
from google.protobuf.message import Message

from . import _status
from ._errors import InvalidArgument
from ._fork import gate
from ._ops import Call, Op
from ._proto import admin_pb2
from ._settings import Config, is_exposed, parse_address
from ._status import Failure

MESSAGE_BYTES_MAX = 64 << 20
_NODES_MAX = 64
_REFRESH_SECONDS = 15
# A leader that the client could not reach is bypassed for this long, as long as another node responds.
_BYPASS_SECONDS = 300
_CHANNEL_OPTIONS = (
    ("grpc.max_receive_message_length", MESSAGE_BYTES_MAX),
    ("grpc.enable_http_proxy", 0),
    # A new channel must not inherit the reconnection backoff of a discarded one.
    ("grpc.use_local_subchannel_pool", 1),
)


def backoff(failures: int, first: float, cap: float) -> float:
    return min(first * (1 << min(failures, 10)), cap) * random.uniform(0.75, 1.25)


def _route(request: type[Message]) -> tuple[str, str]:
    """Returns the path and the streaming mode of the method that takes this request."""
    for service in request.DESCRIPTOR.file.services_by_name.values():
        for method in service.methods:
            if method.input_type is request.DESCRIPTOR:
                sides = ("stream" if side else "unary" for side in (method.client_streaming, method.server_streaming))
                return f"/{service.full_name}/{method.name}", "_".join(sides)
    raise InvalidArgument("request", f"no method takes a {request.__name__}")


class Channel:
    """A connection to one node. gRPC closes it when its last user drops it."""

    def __init__(self, address: str, config: Config) -> None:
        scheme, target = address.split("://")
        if scheme == "https":
            self._channel = gate.run(grpc.secure_channel, f"dns:///{target}", config.credentials(), _CHANNEL_OPTIONS)
        else:
            self._channel = gate.run(grpc.insecure_channel, f"dns:///{target}", _CHANNEL_OPTIONS)
        self._methods: dict[type[Message], Any] = {}

    def method(self, request: type[Message], response: type[Message]) -> Any:
        if request not in self._methods:
            path, mode = _route(request)
            self._methods[request] = getattr(self._channel, mode)(path, request.SerializeToString, response.FromString)
        return self._methods[request]


@dataclass(eq=False)
class Node:
    address: str
    given: bool
    node_id: int = 0
    channel: Channel | None = None
    failures: int = 0
    avoid_until: float = 0
    bypass_until: float = 0

    @property
    def is_unreachable_hint(self) -> bool:
        return not self.given and self.bypass_until > time.monotonic()


class Nodes:
    """Addresses learned from the cluster are hints: the given addresses are never dropped, and are tried first."""

    def __init__(self, config: Config) -> None:
        self._config = config
        self._lock = threading.Lock()
        self._nodes = [Node(address, given=True) for address in config.addresses]
        self._current: Node | None = None
        self._cluster_id = ""
        self._leader_id = 0
        self._membership = 0
        self._skipped_hint = False
        self._refresh_at = 0.0

    def pick(self) -> tuple[Node, float]:
        """Returns the next node to try, and how long to wait first."""
        now = time.monotonic()
        free = [node for node in self._nodes if node.avoid_until <= now]
        if not free:
            node = min(self._nodes, key=lambda node: node.avoid_until)
            return node, max(0, min(node.avoid_until - now, 0.5))
        for node in free:
            if self._leader_id and node.node_id == self._leader_id and node.bypass_until <= now:
                return node, 0
        return self._current if self._current in free else min(free, key=lambda node: node.failures), 0

    def connect(self, deadline: float, backs_off: bool = True) -> Op[tuple[Node, Channel] | Failure]:
        """Selects a node and verifies a new connection with `GetStatus`. On failure, nothing else was sent."""
        node, wait = self.pick()
        # An avoided address may be a proxy, and the only way to the other nodes. It gets every second attempt.
        self._skipped_hint = not backs_off and node.is_unreachable_hint and not self._skipped_hint
        if self._skipped_hint:
            node = min(self._nodes, key=lambda node: (node.is_unreachable_hint, node.avoid_until))
        if wait and backs_off:
            yield max(0, min(wait, deadline - time.monotonic()))
        channel = node.channel
        if channel and time.monotonic() < self._refresh_at:
            return node, channel
        result = yield from self._verify(node, deadline)
        if isinstance(result, Failure):
            return result
        leader, wait = self.pick()
        if leader is not node and not wait:
            # The leader saves a hop, but an unreachable hint must not use up the caller's time.
            now = time.monotonic()
            direct = leader.channel or (yield from self._verify(leader, now + min(1, (deadline - now) / 4)))
            if isinstance(direct, Channel):
                return leader, direct
        return node, result

    def _verify(self, node: Node, deadline: float) -> Op[Channel | Failure]:
        channel = node.channel or Channel(node.address, self._config)
        result = yield from self.status(node, channel, min(self._config.attempt_timeout, deadline - time.monotonic()))
        # A node that rejects the caller is still a node. The call itself then reports the rejection.
        if isinstance(result, Failure) and not result.from_cluster:
            node.bypass_until = time.monotonic() + _BYPASS_SECONDS
            self.failed(node, result)
            return _status.unreachable(result.message)
        node.channel = channel
        self._current = node
        return channel

    def status(self, node: Node, channel: Channel, timeout: float) -> Op[admin_pb2.GetStatusResponse | Failure]:
        method = channel.method(admin_pb2.GetStatusRequest, admin_pb2.GetStatusResponse)
        try:
            status: admin_pb2.GetStatusResponse = yield Call(
                method, admin_pb2.GetStatusRequest(), timeout, self._config.metadata()
            )
        except grpc.RpcError as error:
            return _status.of_rpc(error, node.address)
        if not node.given and status.cluster_id != self._cluster_id:
            return _status.unreachable(f"{node.address} belongs to another cluster")
        self._learn(node, status)
        return status

    def has_leader_elsewhere(self, excluded: Node, timeout: float) -> Op[bool]:
        """Returns whether another node knows a leader, which means that `excluded` is cut off from the cluster."""
        for node in self._nodes:
            if node is not excluded and (not node.node_id or node.node_id != excluded.node_id):
                status = yield from self.status(node, node.channel or Channel(node.address, self._config), timeout)
                if not isinstance(status, Failure) and status.leader_id not in (0, excluded.node_id):
                    return True
        return False

    def is_leaderless(self, timeout: float) -> Op[bool]:
        """Returns whether a node responds and no node knows a leader."""
        responded = False
        for node in self._nodes:
            status = yield from self.status(node, Channel(node.address, self._config), timeout)
            if not isinstance(status, Failure):
                if status.leader_id:
                    return False
                responded = True
        return responded

    def _learn(self, source: Node, status: admin_pb2.GetStatusResponse) -> None:
        with self._lock:
            if status.cluster_id != self._cluster_id:
                self._cluster_id, self._membership = status.cluster_id, 0
            source.node_id, self._leader_id = status.node_id, status.leader_id
            self._refresh_at = time.monotonic() + _REFRESH_SECONDS
            if not self._config.discover or not status.members or status.membership_index < self._membership:
                return
            self._membership = status.membership_index
            known = {node.address: node for node in self._nodes}
            nodes = {node.address: node for node in self._nodes if node.given}
            scheme = source.address.split("://")[0]
            for member in status.members[:_NODES_MAX]:
                with contextlib.suppress(InvalidArgument):
                    address = parse_address(f"{scheme}://{member.api_address.split('://')[-1]}")
                    # A hint must not make the client send its key over the network unencrypted.
                    if not self._config.has_key or not is_exposed(address) or is_exposed(source.address):
                        node = nodes.setdefault(address, known.get(address) or Node(address, given=False))
                        node.node_id = node.node_id or member.node_id
            self._nodes = list(nodes.values())

    def succeeded(self, node: Node) -> None:
        node.failures = 0
        self._current = node

    def failed(self, node: Node, failure: Failure | None = None, avoid_for: float = 0) -> None:
        """Avoids the node for a while. A broken connection is discarded, so that its name is resolved again."""
        if failure and not failure.from_cluster:
            node.channel = None
        if failure and failure.code == "DEADLINE_EXCEEDED":
            # A silent node may be a leader that has lost its quorum.
            avoid_for = self._config.attempt_timeout
        node.avoid_until = time.monotonic() + max(avoid_for, backoff(node.failures, 0.05, 5))
        node.failures += 1
        self._refresh_at = 0
