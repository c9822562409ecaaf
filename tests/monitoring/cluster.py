"""Three real nodes and their workers."""

import json
import re
import time
from contextlib import ExitStack
from pathlib import Path

import muster_harness
from muster_harness import Process, environment, eventually

#: The tenant of all jobs and workers. It is not `default`, so that tests notice a request that selects no tenant.
TENANT = "shop"


class Cluster(muster_harness.Cluster):
    """Three server processes that require API keys."""

    def __init__(self, directory: Path) -> None:
        super().__init__(directory, 3, "[identity]\nrequired = true")
        self._processes = ExitStack()

    def __exit__(self, *_: object) -> None:
        self._processes.close()
        super().__exit__()

    def set_up(self) -> None:
        self._start_servers()
        self.cli("tenant", "create", TENANT)
        self.variables["MUSTER_TENANT"] = TENANT

    def enqueue(self, queue: str, kind: str, count: int) -> None:
        response = self.call("JobService/EnqueueMany", jobs=[{"queue": queue, "kind": kind}] * count)
        assert all("job" in result for result in response["results"]), response

    def start_worker(self, kind: str, slots: int, *command: str) -> Process:
        """Starts a worker that runs `command` for each job."""
        return self._spawn("worker", "run", kind, "--concurrency", str(slots), "--", *command)

    def _start_servers(self) -> None:
        self.start(*self.ids)
        self.create_admin_key()

    def _spawn(self, *arguments: str) -> Process:
        log = self.directory / f"{arguments[0]}-{time.monotonic_ns()}.log"
        variables = environment(XDG_CONFIG_HOME=str(self.directory), TMPDIR=str(self.directory), **self.variables)
        return self._processes.enter_context(Process([self.binary, *arguments], log, cwd=self.directory, env=variables))


class ClusterWithClock(Cluster):
    """Runs `muster test-server` instead. The URL `control` controls its clock."""

    def _start_servers(self) -> None:
        process = self._spawn("test-server")
        server = json.loads(eventually(lambda: re.search(r"^{.*}\n", process.log(), re.MULTILINE))[0])
        self.ports["api"] = {node: int(url.rpartition(":")[2]) for node, url in enumerate(server["addresses"], 1)}
        self.address = self.variables["MUSTER_ADDRESS"] = ",".join(server["addresses"])
        self.control: str = server["control"]
