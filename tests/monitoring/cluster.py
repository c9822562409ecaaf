"""Three real nodes and their workers."""

import json
import os
import subprocess
from pathlib import Path
from typing import Any

from support import TIMEOUT, eventually, fetch, free_addresses, responds

#: The tenant of all jobs and workers. It is not `default`, so that tests notice a request that selects no tenant.
TENANT = "shop"


class Cluster:
    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._processes: list[subprocess.Popen[bytes]] = []
        self._environment = {"PATH": os.environ["PATH"], "XDG_CONFIG_HOME": str(directory), "TMPDIR": str(directory)}
        self.apis: list[str] = []
        self.metrics: list[str] = []

    def start(self) -> None:
        """Starts three server processes that require API keys."""
        free = free_addresses(9)
        self.apis, peers, self.metrics = free[:3], free[3:6], free[6:]
        config = 'cluster = "monitoring"\n[identity]\nrequired = true\n'
        for node, (api, peer, metrics) in enumerate(zip(self.apis, peers, self.metrics, strict=True), 1):
            config += f'[[node]]\nid = {node}\ndata = "node-{node}"\n'
            config += f'api = "{api}"\npeer = "{peer}"\nmetrics = "{metrics}"\n'
        (self._directory / "cluster.toml").write_text(config)
        for node in (1, 2, 3):
            self._spawn("server", "--node", str(node))
        eventually("all nodes are ready", lambda: all(responds(f"http://{at}/ready") for at in self.metrics))
        self._environment["MUSTER_KEY"] = self.cli("admin", "init")
        self._create_tenant()

    def start_test_server(self) -> str:
        """Starts `muster test-server` instead, and returns the URL that controls its clock."""
        output = self._directory / "test-server.json"
        with output.open("wb") as file:
            command = [os.environ["MUSTER_BIN"], "test-server"]
            self._processes.append(subprocess.Popen(command, env=self._environment, stdout=file))
        eventually("the test server is ready", lambda: output.read_text().endswith("\n"))
        server = json.loads(output.read_text())
        self.apis = [address.removeprefix("http://") for address in server["addresses"]]
        self._create_tenant()
        return str(server["control"])

    def _create_tenant(self) -> None:
        self._environment["MUSTER_ADDRESS"] = ",".join(self.apis)
        self.cli("tenant", "create", TENANT)
        self._environment["MUSTER_TENANT"] = TENANT

    def close(self) -> None:
        for process in self._processes:
            process.kill()
            process.wait()

    def cli(self, *arguments: str) -> str:
        command = [os.environ["MUSTER_BIN"], *arguments]
        result = subprocess.run(
            command, cwd=self._directory, env=self._environment, capture_output=True, text=True, timeout=TIMEOUT
        )
        assert result.returncode == 0, result.stderr
        return result.stdout.strip()

    def call(self, method: str, request: dict[str, Any]) -> Any:
        """Calls a method such as `JobService/Enqueue` as an administrator."""
        headers = {"content-type": "application/json", "muster-tenant": TENANT}
        if key := self._environment.get("MUSTER_KEY"):
            headers["authorization"] = f"Bearer {key}"
        return json.loads(fetch(f"http://{self.apis[0]}/muster.v1.{method}", headers, json.dumps(request).encode()))

    def enqueue(self, queue: str, kind: str, count: int) -> None:
        response = self.call("JobService/EnqueueMany", {"jobs": [{"queue": queue, "kind": kind}] * count})
        assert all("job" in result for result in response["results"]), response

    def start_worker(self, kind: str, slots: int, *command: str) -> subprocess.Popen[bytes]:
        """Starts a worker that runs `command` for each job."""
        return self._spawn("worker", "run", kind, "--concurrency", str(slots), "--", *command)

    def _spawn(self, *arguments: str) -> subprocess.Popen[bytes]:
        command = [os.environ["MUSTER_BIN"], *arguments]
        with (self._directory / f"{arguments[0]}-{len(self._processes) + 1}.log").open("wb") as log:
            process = subprocess.Popen(command, cwd=self._directory, env=self._environment, stdout=log, stderr=log)
        self._processes.append(process)
        return process
