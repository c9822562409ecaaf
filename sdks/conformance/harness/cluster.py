"""Real nodes on loopback ports."""

import atexit
import contextlib
import http.client
import json
import os
import random
import socket
import subprocess
from base64 import b64decode
from pathlib import Path
from typing import Any

from .program import environment
from .waiting import TIMEOUT, eventually


def free_ports(count: int) -> list[int]:
    """Chooses ports below the ephemeral range, so that no outgoing connection takes one while its node is down.

    The UDP port of the same number stays bound as a lock, so that no other test process chooses the port meanwhile.
    """
    ports: list[int] = []
    for port in random.sample(range(10_000, 32_000), 1_000):
        lock = socket.socket(type=socket.SOCK_DGRAM)
        atexit.register(lock.close)
        with contextlib.suppress(OSError):
            lock.bind(("127.0.0.1", port))
            socket.create_server(("127.0.0.1", port)).close()
            ports.append(port)
        if len(ports) == count:
            break
    return ports


def result_of(job: dict[str, Any]) -> Any:
    """Returns the result of a job from the JSON API, which sends it either inline or in base64."""
    return job["resultJson"] if "resultJson" in job else json.loads(b64decode(job.get("result", "")) or "null")


class Cluster:
    def __init__(self, directory: Path, size: int = 3) -> None:
        self._directory = directory
        self._processes: dict[int, subprocess.Popen[bytes]] = {}
        self.addresses: dict[int, str] = {}
        free = (f"127.0.0.1:{port}" for port in free_ports(3 * size))
        config = 'cluster = "conformance"\n'
        for node in range(1, size + 1):
            self.addresses[node] = next(free)
            config += f'[[node]]\nid = {node}\ndata = "node-{node}"\napi = "{self.addresses[node]}"\n'
            config += f'peer = "{next(free)}"\nmetrics = "{next(free)}"\n'
        (directory / "cluster.toml").write_text(config)
        for node in self.addresses:
            self.start(node)

    def start(self, node: int) -> None:
        command = [os.environ["MUSTER_BIN"], "server", "--node", str(node)]
        with (self._directory / f"node-{node}.log").open("ab") as log:
            self._processes[node] = subprocess.Popen(
                command, cwd=self._directory, env=environment({}), stdout=log, stderr=log
            )

    def kill(self, node: int) -> None:
        self._processes[node].kill()
        self._processes[node].wait()

    def close(self) -> None:
        for node in self._processes:
            self.kill(node)

    def finished(self, job_id: str) -> dict[str, Any]:
        """Waits until a job has finished, and returns it as the JSON API does. No client library reads it."""

        def poll() -> dict[str, Any] | None:
            with contextlib.closing(http.client.HTTPConnection(self.addresses[1], timeout=TIMEOUT)) as connection:
                connection.request("POST", "/muster.v1.JobService/GetJob", json.dumps({"id": job_id}))
                response = connection.getresponse()
                body = json.load(response)
            assert response.status in (200, 503), f"job {job_id}: {body}"
            return body["job"] if response.status == 200 and "endedAt" in body["job"] else None

        return eventually(f"job {job_id} has finished", poll)

    def cli(self, *arguments: str) -> Any:
        """Runs a command of the `muster` binary, and returns its JSON output."""
        variables = {"MUSTER_ADDRESS": ",".join(self.addresses.values()), "XDG_CONFIG_HOME": str(self._directory)}
        command = [os.environ["MUSTER_BIN"], *arguments, "--timeout", f"{TIMEOUT}s", "--output", "json"]
        result = subprocess.run(command, env=environment(variables), capture_output=True, timeout=2 * TIMEOUT)
        assert result.returncode == 0, result.stderr
        return json.loads(result.stdout)
