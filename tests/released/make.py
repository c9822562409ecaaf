#!/usr/bin/env python3
"""Generates the data of a release, for the tests that later releases open it completely.

  PYTHONPATH=tests/harness tests/released/make.py MUSTER tests/released/0.2.tar.gz

MUSTER is the binary of the release. Three nodes on 127.0.0.1 run a varied workload, shut down cleanly, run more
jobs and are killed. The archive contains their data directories at both points (`stopped`, `killed`), two backups
with the archived log, and the output of the commands that read the data (`*.json`).
"""

import contextlib
import functools
import http.server
import json
import os
import shutil
import subprocess
import sys
import tarfile
import tempfile
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import muster_harness
from muster_harness import free_port, run_cli

NODES = (1, 2, 3)
# Tests must get the same result on any date, so nothing in the data becomes due before this time.
FAR_FUTURE = "2099-01-01T00:00:00Z"
NOT_DATA = shutil.ignore_patterns("LOG", "LOG.old.*", "*.sock", "ballast")
WORKFLOW = """
name = "import"
job.fetch = { kind = "ok", payload = { rows = 17 } }
job.alarm = { kind = "ok", after = ["fetch:failed"] }
job.load = { kind = "nobody", after = ["fetch"] }
job.report = { kind = "report", after = ["load"] }
"""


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


def config(work: Path, app_port: int) -> str:
    return f"""
[store]
flush_interval = "5m"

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
def running_cluster(muster: str, tables: str = "") -> Iterator[Cluster]:
    """Starts a cluster and its application in a temporary directory. `tables` is appended to the configuration."""
    app = http.server.ThreadingHTTPServer(("127.0.0.1", free_port()), App)
    threading.Thread(target=app.serve_forever, daemon=True).start()
    with tempfile.TemporaryDirectory() as name:
        work = Path(name)
        tables = config(work, app.server_port) + tables
        cluster = Cluster(work, len(NODES), tables, name="released", listeners=(), binary=muster)
        cluster.variables["MUSTER_TENANT"] = "shop"
        cluster.run("backup keygen backup.key")
        with cluster:
            yield cluster


def settings(cluster: Cluster) -> None:
    cluster.run(
        "tenant create shop --weight 300 --guaranteed-slots 8 --payload-max 2MiB "
        "--jobs-max 5000 --enqueue-rate 2000/s --enqueue-burst 3000"
    )
    cluster.run("tenant create docs --priority-order strict --bytes-max 1GiB")
    cluster.run("queue weight mail 300")
    cluster.run("queue pause frozen --note", "waits for the audit")
    cluster.run("kind pause stopped --note", "provider is down")
    cluster.run("limit set queue mail --rate 400/s --burst 5 --concurrency 20 --note", "what the provider allows")
    cluster.run("limit set key stripe:* --tenants * --concurrency 3")
    cluster.run("limit set kind many --tenants docs --rate 300/s --burst 3")


def jobs(cluster: Cluster) -> None:
    one = cluster.run
    binary = cluster.directory / "picture.png"
    binary.write_bytes(bytes(range(256)))
    one("job enqueue ok --payload", '{"b": 12, "a": [true, null]}')
    one("job enqueue ok --queue mail --key order-17 --priority critical --payload", '{"to":"Jürgen"}')
    one(f"job enqueue ok --payload @{binary}")
    one("job enqueue ok --limit-key stripe:acct_7 --cost 2 --slots 2 --payload", "[1,2,3]")
    one(f"job enqueue later --run-at {FAR_FUTURE} --max-attempts 3 --key later-1")
    one("job enqueue nobody --require gpu=a100 --prefer zone=eu-1 --slots 4 --priority bulk")
    one("job enqueue ok --queue frozen --payload", '"waits"')
    one("job enqueue stopped --payload", '"waits"')
    one("job enqueue flaky --payload", '"is retried"')
    for number in range(3):
        one("job enqueue gone --queue strict --ordering-key account:17 --ordering strict --payload", str(number))
    dead = one("job enqueue gone --payload", '"dies twice"')
    one(f"job cancel {one('job enqueue nobody')}")
    cluster.wait_until(cluster.settled, "the jobs have finished")
    one(f"job redrive {dead}")


def busy(cluster: Cluster) -> None:
    """Runs many jobs under limits, ordering and shares. A replay must grant the same leases at the same positions."""
    threads = []
    for tenant in ("shop", "docs"):
        for part in range(4):

            def enqueue(tenant: str = tenant, part: int = part) -> None:
                for number in range(40):
                    more = (
                        ["--ordering-key", f"k{number % 5}"] if part == 1 else ["--limit-key", f"stripe:{number % 3}"]
                    )
                    queue = "mail" if part % 2 else "default"
                    cluster.run(f"job enqueue many --tenant {tenant} --queue {queue} --payload {number}", *more)

            threads.append(threading.Thread(target=enqueue))
            threads[-1].start()
    for thread in threads:
        thread.join()


def fetch(cluster: Cluster, kind: str, options: str = "") -> str:
    """Leases a job, and returns the start of the command that reports its outcome."""
    job = cluster.read(f"worker fetch {kind} {options}")[0]
    return f"worker report {job['id']} --fence {job['fence']}"


def automation(cluster: Cluster, name: str) -> list[str]:
    """Stores the defaults, schedules, events, workflows and batches of 0.2. Returns the commands that read them."""
    run = cluster.run
    run(f"kind set {name}.letter --max-attempts 5 --backoff 30s --attempt-timeout 2m")
    run(f"queue set {name}.letters --priority bulk")
    run(f"job enqueue {name}.letter --queue {name}.letters --tag vip --correlation-id order-17")

    run(f"schedule calendar set {name} 2099-01-01 2099-12-25")
    run(f"schedule create {name} ok --zone Europe/Berlin --except {name} --start {FAR_FUTURE} --cron", "30 2 * * *")
    run(f"schedule trigger {name}")

    run(f"event rule set {name} ok --on {name}.paid --filter region=eu-*")
    run(f"job enqueue ok --wait-for {name}.paid:order-7")
    run(f"event publish {name}.paid --key order-7 --metadata region=eu-1 --payload 7")

    (cluster.directory / "workflow.toml").write_text(WORKFLOW)
    workflow = run("workflow run workflow.toml").split()[0]

    # The batch stays open, because finished batches expire regardless of the retention rules.
    batch = run(f"batch open {name} --on-success ok --on-failure ok --payload 1")
    run(f"job enqueue ok --batch {batch}")
    run(f"job enqueue gone --batch {batch}")
    return [f"schedule get {name}", f"workflow get {workflow}", f"batch get {batch}"]


def attempts(cluster: Cluster, name: str) -> None:
    """Stores unique keys, child jobs, and attempts that fail, time out and crash."""
    run = cluster.run
    timeout = run(f"job enqueue {name}.slow --attempt-timeout 1s --max-attempts 1")
    fetch(cluster, f"{name}.slow")
    crash = run(f"job enqueue {name}.crash --max-crashes 1")
    fetch(cluster, f"{name}.crash", "--lease-for 1s")

    for revision in (1, 2):
        run(f"job enqueue index --unique {name} --on-conflict replace --payload {revision}")

    run(f"job enqueue {name}.split --backoff 100ms")
    run(f"{fetch(cluster, f'{name}.split')} --error", "row 17 is malformed")
    run(f"{fetch(cluster, f'{name}.split')} --result 2 --child ok=1 --child nobody=2")

    for job in (timeout, crash):
        cluster.wait_until(functools.partial(has_state, cluster, job, "dead"), f"job {job} is dead")
    run(f"dead redrive --group {cluster.read(f'job get {crash}')['group']}")


def has_state(cluster: Cluster, job: str, state: str) -> bool:
    return bool(cluster.read(f"job get {job}")["state"] == state)


def busy_batches(cluster: Cluster) -> None:
    """Runs the workload of `busy` in open batches."""
    (cluster.directory / "payloads").write_text("".join(f"{number}\n" for number in range(50)))
    for tenant in ("shop", "docs"):
        batch = cluster.run(f"batch open --tenant {tenant}")
        for options in ("--queue mail", "--ordering-key k1", "--limit-key stripe:1"):
            cluster.run(f"batch add {batch} many --tenant {tenant} --payloads payloads {options}")


def main() -> None:
    muster, out = os.path.abspath(sys.argv[1]), Path(sys.argv[2]).absolute()
    # Releases 0.1 and 0.2 report the same version, but only 0.2 has workflows.
    is_0_2 = subprocess.run([muster, "workflow", "--help"], capture_output=True, check=False).returncode == 0
    with running_cluster(muster) as cluster:
        work = cluster.directory
        commands = []
        if is_0_2:
            cluster.run("history set --keep any=forever")
            commands += ["schedule calendar list", "event rule list", "dead groups"]
        settings(cluster)
        for form in ("stopped", "killed"):
            if form == "killed":
                cluster.set_up()
                cluster.run("backup create")
            jobs(cluster)
            if is_0_2:
                commands += automation(cluster, form)
                attempts(cluster, form)
            if form == "stopped":
                cluster.run("backup create")
            (busy_batches if is_0_2 else busy)(cluster)
            cluster.wait_until(cluster.settled, "the jobs have finished")
            cluster.record(form, commands)
            # Let the log archive, which is written every second, catch up.
            time.sleep(3)
            cluster.stop(*NODES, kill=form == "killed")
            for node in NODES:
                shutil.copytree(work / f"node-{node}", work / form / f"node-{node}", ignore=NOT_DATA)
        with tarfile.open(out, "w:gz") as archive:
            for part in (
                "stopped",
                "killed",
                "backup",
                "stopped.json",
                "killed.json",
                "cluster.toml",
                "backup.key",
                "backup.key.pub",
            ):
                archive.add(work / part, part)
    print(f"{out}: {out.stat().st_size // 1024} KiB")


if __name__ == "__main__":
    main()
