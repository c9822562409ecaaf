"""A TCP load balancer that kills the leader at the worst moment for a client."""

import contextlib
import select
import socket
import socketserver
import threading
from typing import Any

from cluster import Cluster


class Balancer(socketserver.ThreadingTCPServer):
    """Forwards connections to the leader, and to a follower after it has killed the leader.

    It kills the leader when the response to send number `fatal_send` arrives, and discards that response. The message
    is then stored, but the client cannot know that and must retry.
    """

    daemon_threads = True

    def __init__(self, cluster: Cluster, fatal_send: int) -> None:
        super().__init__(("127.0.0.1", 0), socketserver.BaseRequestHandler)
        self.endpoint = f"http://127.0.0.1:{self.server_address[1]}"
        self.discarded_response = b""
        self._cluster, self._sends_left = cluster, fatal_send
        self._node = cluster.leader()
        self._lock = threading.Lock()

    def __enter__(self) -> "Balancer":
        threading.Thread(target=self.serve_forever, args=[0.05]).start()
        return self

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()

    def finish_request(self, request: Any, client_address: Any) -> None:
        address = ("127.0.0.1", self._cluster.sqs_ports[self._node])
        with contextlib.suppress(OSError), socket.create_connection(address) as node:
            self._forward(request, node)

    def _forward(self, client: socket.socket, node: socket.socket) -> None:
        for end in (client, node):
            end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        is_fatal = False
        while True:
            source = select.select([client, node], [], [])[0][0]
            if not (data := source.recv(65536)):
                return
            if source is node and is_fatal:
                self._kill_leader()
                self.discarded_response = data
                return
            if source is client and b"AmazonSQS.SendMessage" in data:
                with self._lock:
                    self._sends_left -= 1
                    is_fatal = self._sends_left == 0
            (node if source is client else client).sendall(data)

    def _kill_leader(self) -> None:
        leader = self._cluster.leader()
        self._node = leader % 3 + 1
        self._cluster.kill(leader)
