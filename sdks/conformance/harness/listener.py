"""Serves gRPC and HTTP/1.1 on one port, as a real node does, and can cut its connections."""

import contextlib
import json
import socket
import socketserver
import threading
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler
from typing import TypeAlias

#: Takes the path and body of a POST request. Returns the status and JSON body of the response.
JsonHandler: TypeAlias = Callable[[str, bytes], tuple[int, object]]

_HTTP2_PREFACE = b"PRI"


def _cut(connection: socket.socket) -> None:
    with contextlib.suppress(OSError):
        connection.shutdown(socket.SHUT_RDWR)


def _forward(source: socket.socket, target: socket.socket) -> None:
    with contextlib.suppress(OSError):
        target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while data := source.recv(1 << 20):
            target.sendall(data)
    _cut(target)


class Listener(socketserver.ThreadingTCPServer):
    """Forwards HTTP/2 connections to a gRPC server on another port, and handles HTTP/1.1 itself."""

    daemon_threads = True

    def __init__(self, grpc_port: int, handle_json: JsonHandler) -> None:
        super().__init__(("127.0.0.1", 0), _Connection)
        self.grpc_port = grpc_port
        self.handle_json = handle_json
        self.connections: list[socket.socket] = []
        self.address = f"127.0.0.1:{self.server_address[1]}"
        threading.Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()

    def disconnect(self) -> None:
        for connection in list(self.connections):
            _cut(connection)

    def close(self) -> None:
        self.shutdown()
        self.server_close()
        self.disconnect()


class _Connection(BaseHTTPRequestHandler):
    server: Listener
    protocol_version = "HTTP/1.1"

    def handle(self) -> None:
        self.server.connections.append(self.connection)
        with contextlib.suppress(OSError):
            if self.connection.recv(len(_HTTP2_PREFACE), socket.MSG_PEEK | socket.MSG_WAITALL) != _HTTP2_PREFACE:
                super().handle()
                return
            with socket.create_connection(("127.0.0.1", self.server.grpc_port)) as upstream:
                threading.Thread(target=_forward, args=(upstream, self.connection), daemon=True).start()
                _forward(self.connection, upstream)

    def do_POST(self) -> None:
        status, message = self.server.handle_json(self.path, self.rfile.read(int(self.headers["content-length"])))
        body = json.dumps(message).encode()
        self.send_response(status)
        self.send_header("content-type", "application/json")
        self.send_header("content-length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, format: str, *args: object) -> None:
        """Discards the access log."""
