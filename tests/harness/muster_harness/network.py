"""Loopback ports and HTTP requests."""

import atexit
import contextlib
import http.client
import random
import resource
import socket
from collections.abc import Mapping, Sequence
from urllib.parse import urlsplit

from .waiting import TIMEOUT

#: Below the ephemeral range, so that no outgoing connection takes a port while its server is down.
_PORTS = range(10_100, 32_000)  # Browsers and Node.js block port 10080.
_OPEN_FILES = 1024


def free_port(offsets: Sequence[int] = (0,)) -> int:
    """Returns a TCP port, and reserves the ports at these offsets from it until this process exits.

    The reservation is the bound UDP port of the same number. The Rust and TypeScript tests use the same protocol.
    """
    # Each reservation is an open file, and macOS permits only 256 by default.
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if 0 < soft < _OPEN_FILES:
        with contextlib.suppress(ValueError):
            resource.setrlimit(resource.RLIMIT_NOFILE, (_OPEN_FILES, hard))
    last_error = None
    for _ in range(1_000):
        # Tests may have seeded the global generator.
        port = random.SystemRandom().randrange(_PORTS.start, _PORTS.stop - max(offsets))
        try:
            with contextlib.ExitStack() as reservations:
                for offset in offsets:
                    address = ("127.0.0.1", port + offset)
                    reservations.enter_context(socket.socket(type=socket.SOCK_DGRAM)).bind(address)
                    socket.create_server(address).close()
                atexit.register(reservations.pop_all().close)
            return port
        except OSError as error:
            last_error = error
    raise OSError(f"cannot reserve a port between {_PORTS.start} and {_PORTS.stop}") from last_error


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        probe.settimeout(TIMEOUT)
        return probe.connect_ex(("127.0.0.1", port)) == 0


class HttpError(OSError):
    """A response whose status is not 200."""


def request(url: str, headers: Mapping[str, str] | None = None, body: bytes | None = None) -> tuple[int, bytes]:
    """Sends a POST request if there is a body, and otherwise a GET request. Returns the response's status and body."""
    host = urlsplit(url).netloc
    with contextlib.closing(http.client.HTTPConnection(host, timeout=TIMEOUT)) as connection:
        connection.request("GET" if body is None else "POST", url.partition(host)[2], body, headers or {})
        response = connection.getresponse()
        return response.status, response.read()


def fetch(url: str, headers: Mapping[str, str] | None = None, body: bytes | None = None) -> str:
    """Returns the response to a `request` that must succeed."""
    status, response = request(url, headers, body)
    if status != 200:
        raise HttpError(f"{url} responded with status {status}: {response.decode()}")
    return response.decode()
