"""The HTTP endpoint for liveness and readiness probes."""

from __future__ import annotations

import contextlib
import socket
import socketserver
import threading
from collections.abc import Callable, Iterator, Mapping
from http.server import BaseHTTPRequestHandler
from typing import Any

from .. import _values as check
from .._errors import WorkerError

_CONNECTIONS_MAX = 64


def parse_address(field: str, value: str) -> tuple[str, int]:
    host, separator, port = check.text(field, value, 300).rpartition(":")
    if not separator or not (port.isascii() and port.isdigit() and 0 < int(port) < 65_536):
        raise check.invalid(field, value, "HOST:PORT with a port between 1 and 65535, such as 0.0.0.0:8080")
    return host.strip("[]"), int(port)


class _Server(socketserver.ThreadingTCPServer):
    allow_reuse_address = daemon_threads = True

    def __init__(self, address: tuple[str, int], checks: Mapping[str, Callable[[], str | None]]) -> None:
        self.address_family = socket.AF_INET6 if ":" in address[0] else socket.AF_INET
        self.checks = checks
        self._capacity = threading.Semaphore(_CONNECTIONS_MAX)
        super().__init__(address, _Handler)

    def verify_request(self, request: Any, client_address: Any) -> bool:
        return self._capacity.acquire(blocking=False)

    def finish_request(self, request: Any, client_address: Any) -> None:
        try:
            with contextlib.suppress(OSError):  # The prober has closed the connection.
                super().finish_request(request, client_address)
        finally:
            self._capacity.release()


class _Handler(BaseHTTPRequestHandler):
    server: _Server
    timeout = 5

    def do_GET(self) -> None:
        find_problem = self.server.checks.get(self.path.partition("?")[0])
        if find_problem is None:
            status, text = 404, f"the paths are {' and '.join(self.server.checks)}"
        else:
            problem = find_problem()
            status, text = (503, problem) if problem else (200, "ok")
        body = f"{text}\n".encode()
        self.send_response(status)
        self.send_header("Content-Type", "text/plain; charset=utf-8")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, format: str, *args: Any) -> None:
        """Does nothing, because probes would fill the log."""


@contextlib.contextmanager
def serve_health(address: tuple[str, int], checks: Mapping[str, Callable[[], str | None]]) -> Iterator[None]:
    """Serves a path per check. A check returns the reason why it fails, or `None`."""
    try:
        server = _Server(address, checks)
    except OSError as error:
        raise WorkerError(f"health_address: cannot listen on {address[0]}:{address[1]}: {error}") from None
    with server:
        threading.Thread(target=server.serve_forever, name="muster-health", daemon=True).start()
        try:
            yield
        finally:
            server.shutdown()
