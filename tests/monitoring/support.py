"""The shipped files, HTTP requests, ports and waiting."""

import contextlib
import random
import socket
import time
import urllib.error
import urllib.request
from collections.abc import Callable
from pathlib import Path
from typing import Any

import yaml

SHIPPED = Path(__file__).resolve().parents[2] / "packaging" / "monitoring"
RULES = SHIPPED / "prometheus-rules.yaml"
#: Seconds. Only a failing test waits this long.
TIMEOUT = 60

_OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def manifest(file: str, kind: str) -> Any:
    """Returns the Kubernetes object of this kind in a shipped file."""
    (found,) = (item for item in yaml.safe_load_all((SHIPPED / file).read_text()) if item["kind"] == kind)
    return found


def alert_rules() -> dict[str, Any]:
    return {rule["alert"]: rule for group in yaml.safe_load(RULES.read_text())["groups"] for rule in group["rules"]}


def fetch(url: str, headers: dict[str, str] | None = None, body: bytes | None = None) -> str:
    """Sends a POST request if there is a body, and otherwise a GET request."""
    try:
        with _OPENER.open(urllib.request.Request(url, body, headers or {}), timeout=TIMEOUT) as response:
            return str(response.read().decode())
    except urllib.error.HTTPError as error:
        error.add_note(f"{url}: {error.read().decode()}")
        raise


def responds(url: str) -> bool:
    try:
        fetch(url)
    except OSError:
        return False
    return True


def free_addresses(count: int) -> list[str]:
    """Chooses ports below the ephemeral range, so that no outgoing connection takes one before its server starts."""
    addresses: list[str] = []
    for port in random.sample(range(10_000, 32_000), 1_000):
        with contextlib.suppress(OSError), socket.create_server(("127.0.0.1", port)):
            addresses.append(f"127.0.0.1:{port}")
        if len(addresses) == count:
            break
    return addresses


def eventually(description: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + TIMEOUT
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting until {description}"
        time.sleep(0.2)
