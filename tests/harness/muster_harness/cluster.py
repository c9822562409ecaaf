"""Real nodes on loopback ports."""

import json
import os
import signal
import subprocess
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, TypeVar

from .network import fetch, free_port, is_listening, request
from .processes import CommandError, environment, run_cli
from .waiting import TIMEOUT, eventually

C = TypeVar("C", bound="Cluster")


class Cluster:
    """Writes `cluster.toml` to a directory. As a context manager, it starts the nodes and finally kills them.

    `settings` are further tables of the configuration, and `listeners` are each node's ports besides `api` and `peer`.
    A node's command consists of `wrapper`, `binary` (by default MUSTER_BIN) and `arguments`.
    """

    def __init__(
        self,
        directory: Path,
        size: int = 3,
        settings: str = "",
        *,
        name: str = "test",
        listeners: Sequence[str] = ("metrics",),
        wrapper: Sequence[str] = (),
        binary: str | None = None,
        arguments: Sequence[str] = (),
        timeout: float = TIMEOUT,
    ) -> None:
        self.directory, self.arguments, self._wrapper, self._timeout = directory, arguments, wrapper, timeout
        self.binary = binary or os.environ["MUSTER_BIN"]
        self._has_tls = "[tls]" in settings
        self.ids = range(1, size + 1)
        self.ports = {key: {node: free_port() for node in self.ids} for key in ("api", "peer", *listeners)}
        self.address = ",".join(map(self.url, self.ids))
        #: The client settings of `cli` and `call`.
        self.variables = {"MUSTER_ADDRESS": self.address}
        #: The nodes that have been started and not stopped.
        self.nodes: dict[int, subprocess.Popen[bytes]] = {}
        config = f'cluster = "{name}"\n{settings}\n'
        for node in self.ids:
            config += f'[[node]]\nid = {node}\ndata = "node-{node}"\n'
            config += "".join(f'{key} = "127.0.0.1:{ports[node]}"\n' for key, ports in self.ports.items())
        (directory / "cluster.toml").write_text(config)

    def __enter__(self: C) -> C:
        try:
            self.set_up()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        for node, process in self.nodes.items():
            if process.poll() is not None:
                print(f"node {node} exited unexpectedly with {process.returncode}; see {self.log_file(node)}")
        self.kill(*self.nodes)

    def set_up(self) -> None:
        self.start(*self.ids)

    def url(self, node: int, listener: str = "api") -> str:
        scheme = "https" if self._has_tls and listener != "metrics" else "http"
        return f"{scheme}://127.0.0.1:{self.ports[listener][node]}"

    def command(self, node: int, binary: str | None = None, config: str = "cluster.toml") -> list[str]:
        server = [binary or self.binary, "server", "--config", config, "--node", str(node)]
        return [*self._wrapper, *server, *self.arguments]

    def log_file(self, node: int) -> Path:
        return self.directory / f"node-{node}.log"

    def start(self, *nodes: int, binary: str | None = None, config: str = "cluster.toml") -> None:
        """Starts nodes, and waits until they accept connections."""
        for node in nodes:
            with self.log_file(node).open("ab") as log:
                self.nodes[node] = subprocess.Popen(
                    self.command(node, binary, config), cwd=self.directory, env=environment(), stdout=log, stderr=log
                )
        self.wait_until(lambda: all(is_listening(self.ports["api"][node]) for node in nodes), "the nodes listen")

    def stop(self, *nodes: int, kill: bool = False) -> None:
        for node in nodes:
            self.nodes[node].send_signal(signal.SIGKILL if kill else signal.SIGTERM)
        for node in nodes:
            self.nodes[node].wait(self._timeout)
            del self.nodes[node]

    def kill(self, *nodes: int) -> None:
        self.stop(*nodes, kill=True)

    def wait_until(self, condition: Callable[[], object], description: str) -> None:
        """Like `eventually`, but ignores failed commands and requests, and fails as soon as a node exits."""

        def check() -> object:
            for node, process in self.nodes.items():
                assert process.poll() is None, f"node {node} exited:\n{self.log_file(node).read_text()[-4000:]}"
            return condition()

        eventually(check, description, timeout=self._timeout, ignore=(CommandError, OSError))

    def wait_until_ready(self) -> None:
        urls = [f"{self.url(node, 'metrics')}/ready" for node in self.nodes]
        self.wait_until(lambda: all(request(url)[0] == 200 for url in urls), "the nodes are ready")

    def create_admin_key(self) -> None:
        """Creates the first key of a cluster that requires keys. Later commands and calls use it."""
        self.wait_until_ready()
        self.variables["MUSTER_KEY"] = run_cli(self.directory, "admin", "init", binary=self.binary).strip()

    def cli(self, *arguments: object, **variables: str) -> str:
        variables = self.variables | variables
        return run_cli(self.directory, *arguments, "--timeout", f"{TIMEOUT}s", binary=self.binary, **variables)

    def json(self, *arguments: object, **variables: str) -> Any:
        return json.loads(self.cli(*arguments, "--output", "json", **variables) or "null")

    def call(self, method: str, node: int = 1, /, **message: object) -> Any:
        """Calls a method of the JSON API, such as `JobService/Enqueue`."""
        headers = {"content-type": "application/json"}
        if tenant := self.variables.get("MUSTER_TENANT"):
            headers["muster-tenant"] = tenant
        if key := self.variables.get("MUSTER_KEY"):
            headers["authorization"] = f"Bearer {key}"
        return json.loads(fetch(f"{self.url(node)}/muster.v1.{method}", headers, json.dumps(message).encode()))

    def leader(self) -> int:
        return int(eventually(lambda: self.json("cluster", "status")["leader_id"], "there is a leader"))
