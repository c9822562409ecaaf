"""Runs the nodes of a deployment, and talks to them as a user would."""

import http.client
import json
import signal
import ssl
import tomllib
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from muster_harness import Process, eventually
from processes import Argument, run
from sandbox import Container, Host, Sandbox


@dataclass(frozen=True)
class Node:
    """A container with the name that the platform gives it in DNS."""

    name: str
    container: Container
    config: Path
    ready_port: int = 7201
    ready_path: str = "/ready"


class Cluster:
    def __init__(self, sandbox: Sandbox, nodes: dict[int, Node], ca: Path) -> None:
        self.sandbox = sandbox
        self.nodes = nodes
        self.ca = ca
        self.running: dict[int, tuple[Host, Process]] = {}

    def start(self, number: int) -> Process:
        """Starts a node at a new IP address."""
        node, host = self.nodes[number], self.sandbox.add_host()
        process = self.sandbox.start(f"node-{number}", *self.sandbox.command(node.container, host))
        self.sandbox.set_name(node.name, host.address)
        self.running[number] = host, process
        return process

    def stop(self, number: int, how: signal.Signals) -> None:
        """Stops a node and removes its address. With SIGKILL, its connections go silent, as after a power failure."""
        host, process = self.running.pop(number)
        if how != signal.SIGKILL:
            assert process.stop(how) == 0
        self.sandbox.unplug(host)
        process.stop(signal.SIGKILL)
        self.sandbox.set_name(self.nodes[number].name, None)

    def address(self, number: int) -> str:
        return self.running[number][0].address

    def url(self, number: int) -> str:
        """The address that the node advertises."""
        entries = tomllib.loads(self.nodes[number].config.read_text())["node"]
        return next(f"https://{entry['api']}" for entry in entries if entry["id"] == number)

    def probe(self, number: int, port: int, path: str) -> int | None:
        self.running[number][1].assert_running()
        connection = http.client.HTTPConnection(self.address(number), port, timeout=5)
        try:
            connection.request("GET", path)
            return connection.getresponse().status
        except OSError:
            return None
        finally:
            connection.close()

    def wait_until_ready(self) -> None:
        def is_ready(number: int) -> bool:
            return self.probe(number, self.nodes[number].ready_port, self.nodes[number].ready_path) == 200

        eventually(lambda: all(list(map(is_ready, self.running))), "all nodes are ready")

    def execute(self, number: int, *command: str) -> list[Argument]:
        """The equivalent of `kubectl exec` and `docker compose exec`."""
        host = self.running[number][0] if number in self.running else None
        return self.sandbox.command(replace(self.nodes[number].container, command=command), host)

    def boot(self, muster: Path) -> "Client":
        """Starts all nodes and creates the first admin key."""
        for number in self.nodes:
            self.start(number)
        self.wait_until_ready()
        key = run(*self.execute(min(self.nodes), "muster", "admin", "init"))
        return Client(muster, list(map(self.url, self.nodes)), self.ca, self.sandbox.file("admin.key", key, 0o600))


@dataclass(frozen=True)
class Client:
    muster: Path
    urls: list[str]
    ca: Path
    key: Path

    def command(self, *arguments: str) -> list[Argument]:
        options: list[Argument] = ["--address", ",".join(self.urls), "--ca", self.ca, "--key-file", self.key]
        return [self.muster, *arguments, *options, "--timeout", "100s"]

    def query(self, *arguments: str) -> Any:
        return json.loads(run(*self.command(*arguments, "--output", "json")))

    def leader(self) -> int:
        return int(eventually(lambda: self.call_any("ClusterService/GetStatus").get("leaderId"), "a leader is known"))

    def call(self, url: str, method: str, request: dict[str, Any], authenticated: bool = True) -> tuple[int, Any]:
        """Makes one call to the HTTP API, and returns the status and the response."""
        context = ssl.create_default_context(cafile=self.ca)
        connection = http.client.HTTPSConnection(url.removeprefix("https://"), timeout=10, context=context)
        headers = {"content-type": "application/json"}
        if authenticated:
            headers["authorization"] = f"Bearer {self.key.read_text().strip()}"
        try:
            connection.request("POST", f"/muster.v1.{method}", json.dumps(request), headers)
            response = connection.getresponse()
            return response.status, json.load(response)
        finally:
            connection.close()

    def call_any(self, method: str, **request: Any) -> Any:
        """Tries each node in turn. Returns an empty response if none succeeds."""
        for url in self.urls:
            try:
                status, response = self.call(url, method, request)
            except (OSError, http.client.HTTPException):
                continue
            if status == 200:
                return response
        return {}

    def work(self, kind: str) -> int:
        """Fetches jobs once, completes each with its payload as the result, and returns their number."""
        request = {"kinds": [{"kind": kind}], "slots": 20, "wait": "1s", "leaseFor": "10s"}
        jobs = self.call_any("WorkerService/FetchJobs", **request).get("jobs", [])
        for job in jobs:
            report = {"jobId": job["id"], "fence": job["fence"], "succeeded": {"resultJson": job["payload"]["json"]}}
            self.call_any("WorkerService/ReportAttempt", report=report)
        return len(jobs)

    def result(self, job: str) -> Any:
        """The result of a job, or None if it has not succeeded."""
        return self.call_any("JobService/GetJob", id=job).get("job", {}).get("resultJson")

    def complete(self, kind: str, job: str) -> Any:
        """Works until the job has succeeded, and returns its result."""
        return eventually(lambda: (self.work(kind), self.result(job))[1], f"job {job} has succeeded")
