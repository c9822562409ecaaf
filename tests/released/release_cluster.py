"""A cluster of an earlier release, and the application that runs its jobs."""

import contextlib
import http.server
import json
import tempfile
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import muster_harness
from muster_harness import Process, environment, free_port, run_cli

NODES = (1, 2, 3)


class App(http.server.BaseHTTPRequestHandler):
    """The application behind the HTTP workers. The kind of a job determines its outcome."""

    protocol_version = "HTTP/1.1"

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers.get("content-length", 0)))
        kind = self.headers["muster-kind"]
        status, answer = {
            "ok": (200, b'{"got":%d}' % len(body)),
            "many": (200, b""),
            "gone": (410, b"no such order"),
            "flaky": (503, b"come back later"),
        }[kind]
        self.send_response(status)
        self.send_header("content-length", str(len(answer)))
        self.end_headers()
        self.wfile.write(answer)

    def log_message(self, *_: Any) -> None:
        """Suppresses the request log."""


def config(work: Path, app_port: int, evicts: bool) -> str:
    return f"""
[store]
flush_interval = "5m"
{'resident = "0B"' if evicts else ""}

[[server.http_worker]]
name = "app"
kinds = ["ok", "many", "gone", "flaky"]
url = "http://127.0.0.1:{app_port}/"
secret = "released data"
allow_private = true

[backup]
url = "file://{work}/backup"
sign_key = "backup.key"
interval = "0s"
archive_interval = "1s"
"""


class Cluster(muster_harness.Cluster):
    """Three nodes of a release, and that release's command-line client."""

    def run(self, line: str, *more: str) -> str:
        return run_cli(self.directory, *line.split(), *more, binary=self.binary, **self.variables).strip()

    def read(self, line: str) -> Any:
        return json.loads(self.run(f"{line} -o json"))

    def set_up(self) -> None:
        super().set_up()
        self.wait_until(lambda: self.run("tenant list"), "the cluster responds")

    @contextlib.contextmanager
    def worker(self, kind: str, build: str) -> Iterator[None]:
        """Runs a worker that completes every job of the kind."""
        command = [self.binary, "worker", "run", kind, "--build", build, "--", "true"]
        variables = environment(XDG_CONFIG_HOME=str(self.directory), **self.variables)
        with Process(command, self.directory / f"worker-{build}.log", env=variables) as process:
            yield
            process.stop()

    def jobs(self, tenant: str) -> list[dict[str, Any]]:
        listed: list[dict[str, Any]] = json.loads(self.run(f"job list --tenant {tenant} --limit 100000 -o json"))
        return listed

    def settled(self) -> bool:
        listed = [job for tenant in ("shop", "docs") for job in self.jobs(tenant) if job["queue"] != "frozen"]
        states = {job["state"] for job in listed if job["kind"] in ("ok", "many", "gone")}
        return states <= {"succeeded", "dead", "cancelled", "expired", "blocked"}

    def record(self, form: str, commands: list[str]) -> None:
        """Saves the release's view of its data, including the output of `commands`."""
        # Jobs that are being retried change by themselves. For the kind `many`, the list is sufficient.
        listed = [job for tenant in ("shop", "docs") for job in self.jobs(tenant) if job["kind"] != "flaky"]
        whole = [
            self.run(f"job get --tenant {job['tenant']} {job['id']} -o json") for job in listed if job["kind"] != "many"
        ]
        found: dict[str, Any] = {"listed": listed, "whole": [json.loads(job) for job in whole]}
        for name, line in {
            "tenants": "tenant list",
            "queues": "queue list",
            "kinds": "kind list",
            "limits": "limit list --all-tenants",
            "held": "queue held strict",
        }.items():
            found[name] = json.loads(self.run(f"{line} -o json"))
        found["commands"] = {f"{line} --tenant shop -o json": self.read(line) for line in commands}
        (self.directory / f"{form}.json").write_text(json.dumps(found, sort_keys=True))


@contextlib.contextmanager
def running_cluster(muster: str, tables: str = "", *, evicts: bool = False) -> Iterator[Cluster]:
    """Starts a cluster and its application in a temporary directory. `tables` is appended to the configuration.

    With `evicts`, the nodes move every job that they can to disk, which requires release 0.4.
    """
    app = http.server.ThreadingHTTPServer(("127.0.0.1", free_port()), App)
    threading.Thread(target=app.serve_forever, daemon=True).start()
    with tempfile.TemporaryDirectory() as name:
        work = Path(name)
        tables = config(work, app.server_port, evicts) + tables
        cluster = Cluster(work, len(NODES), tables, name="released", listeners=(), binary=muster)
        cluster.variables["MUSTER_TENANT"] = "shop"
        cluster.run("backup keygen backup.key")
        with cluster:
            yield cluster
