"""A cluster with TLS and keys, as docs/operations/proxies.md sets it up."""

import contextlib
import json
import secrets
import ssl
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from http.client import HTTPSConnection
from pathlib import Path
from typing import Any

from muster_harness import TIMEOUT, Cluster, run_cli

_SETTINGS = '[tls]\n[sqs]\nsecret_file = "sqs-secret"\n[identity]\nrequired = true\ntrusted_proxies = ["127.0.0.1"]'


@dataclass
class Endpoint:
    """An HTTPS port of a node or proxy, with a client's credentials."""

    port: int
    ca: Path
    key: str

    @property
    def url(self) -> str:
        return f"https://127.0.0.1:{self.port}"

    @contextlib.contextmanager
    def send(self, path: str, headers: Mapping[str, str], body: str | None = None) -> Iterator[HTTPSConnection]:
        """Sends a request without waiting for the response, and finally closes the connection."""
        context = ssl.create_default_context(cafile=self.ca)
        with contextlib.closing(HTTPSConnection("127.0.0.1", self.port, timeout=TIMEOUT, context=context)) as client:
            client.request("GET" if body is None else "POST", path, body, headers)
            yield client

    def start_call(
        self, method: str, tenant: str = "default", /, **message: object
    ) -> contextlib.AbstractContextManager[HTTPSConnection]:
        headers = {"authorization": f"Bearer {self.key}", "muster-tenant": tenant}
        return self.send(f"/muster.v1.{method}", headers, json.dumps(message))

    def call(self, method: str, tenant: str = "default", /, **message: object) -> Any:
        with self.start_call(method, tenant, **message) as connection:
            return read_json(connection)


def read_json(connection: HTTPSConnection) -> Any:
    response = connection.getresponse()
    assert response.status == 200, (response.status, response.read())
    return json.load(response)


class Deployment(Cluster):
    def __init__(self, directory: Path, settings: str = "", binary: str | None = None) -> None:
        super().__init__(directory, 3, f"{_SETTINGS}\n{settings}", listeners=("metrics", "sqs"), binary=binary)
        self.ca = directory / "tls" / "ca.pem"
        self.variables["MUSTER_CA"] = str(self.ca)
        (directory / "sqs-secret").touch(0o600)
        (directory / "sqs-secret").write_text(secrets.token_hex(32))
        run_cli(directory, "tls", "init")
        for node in self.ids:
            run_cli(directory, "tls", "issue", node, "--host", "127.0.0.1,jobs.example.com")

    def set_up(self) -> None:
        super().set_up()
        self.create_admin_key()

    @property
    def api(self) -> Endpoint:
        """The node that has been running the longest."""
        return self.endpoint(next(iter(self.nodes)))

    def endpoint(self, node: int) -> Endpoint:
        return Endpoint(self.ports["api"][node], self.ca, self.variables["MUSTER_KEY"])
