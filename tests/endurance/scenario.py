"""Runs a shop on three nodes through an upgrade, a bad deployment, killed processes and a restore."""

import argparse
import contextlib
import os
import random
import shutil
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

import psycopg

import resources
from audit import Interruption, Ledger
from fleet import WORKERS, Fleet, Release
from harness.deployment import Deployment
from harness.proxy import HAProxy, Proxy
from muster_harness import eventually, run_cli, running_postgres

TENANTS = [f"customer-{number}" for number in range(200)]
CUSTOMERS = ("--tenants", "customer-*")
CONCURRENT_CHARGES = 3
MEMORY_LIMIT_MIB = 420
FAULT_INTERVAL_SECONDS = 20
#: Caches, write buffers and the retained log are still filling in a shorter run.
LEVEL_OFF_MINUTES = 45
SETTINGS = """
[raft]
memory_limit = "{memory}MiB"
log_keep_bytes = "16MiB"

[backup]
url = "{directory}/backups"
sign_key = "backup.key"
interval = "5m"
keep = 2
keep_for = "10m"
"""


class Scenario:
    """Each phase takes a share of the duration, or longer if its steps need it."""

    def __init__(
        self, cluster: Deployment, fleet: Fleet, old: Release, new: Release, seconds: float, seed: str
    ) -> None:
        self.cluster, self.fleet, self.new, self.seconds = cluster, fleet, new, seconds
        self.release = old
        self.rng = random.Random(seed)
        self.samples: list[resources.Usage] = []
        self.limited_since = 0.0

    def run(self, share: float, *faults: Callable[[], None]) -> resources.Usage:
        """Lets the shop run, with a random fault after each interval. Returns the peak use of resources."""
        first, end = len(self.samples), time.monotonic() + share * self.seconds
        while True:
            time.sleep(max(0, min(FAULT_INTERVAL_SECONDS, end - time.monotonic())))
            self.fleet.assert_running()
            self.cluster.wait_until_ready()
            self.samples.append(resources.sample(self.cluster))
            if time.monotonic() >= end:
                return resources.peak(self.samples[first:])
            if faults:
                self.rng.choice(faults)()

    def kill_worker(self) -> None:
        name = self.rng.choice(WORKERS)
        log(f"killing {name}")
        self.fleet.kill(name)
        self.fleet.start(name, self.release)

    def kill_node(self) -> None:
        node = self.rng.choice([self.cluster.leader(), *self.cluster.ids])
        log(f"killing node {node}")
        self.cluster.kill(node)
        time.sleep(self.rng.uniform(0, 10))
        self.cluster.start(node)

    def deploy(self, *names: str, build: str = "good") -> None:
        for name in names:
            self.fleet.stop(name)
            self.fleet.start(name, self.release, build)

    def upgrade(self) -> None:
        self.cluster.binary = self.new.binary
        for node in self.cluster.ids:
            log(f"upgrading node {node}")
            start = time.time()
            self.cluster.stop(node)
            self.cluster.start(node)
            # With release 0.4, stopping a node restarts the jobs of its workers, whose handlers continue briefly.
            self.fleet.interruptions.append(Interruption(start, time.time() + 1))
            self.run(0.01)
        self.cluster.cli("cluster", "upgrade")
        self.cluster.cli("limit", "set", "key", "payments", "--concurrency", CONCURRENT_CHARGES, "--shared", *CUSTOMERS)
        self.limited_since = time.time()
        self.run(0.02)
        log("upgrading the workers")
        self.release = self.new
        self.deploy(*WORKERS)

    def recover_from_bad_build(self) -> None:
        def dead_groups() -> list[dict[str, str]]:
            return list(self.cluster.json("dead", "groups", *CUSTOMERS))

        log("deploying a bad build")
        self.deploy("orders-a", "orders-b", build="bad")
        eventually(dead_groups, "orders are dead")
        self.run(0.03)
        (group,) = dead_groups()
        self.cluster.cli("kind", "pause", "order.fulfil", *CUSTOMERS)
        self.deploy("orders-a", "orders-b")
        log(self.cluster.cli("dead", "redrive", "--group", group["group"], "--rate", "200/s", *CUSTOMERS).strip())
        self.cluster.cli("kind", "resume", "order.fulfil", *CUSTOMERS)

    def lose_and_restore_cluster(self, database: str) -> None:
        """Kills all nodes while the workers drain a backlog, and restores the cluster from its backups."""
        consumers = [name for name in WORKERS if name != "relay"]
        for name in consumers:
            self.fleet.stop(name)
        time.sleep(FAULT_INTERVAL_SECONDS)
        self.fleet.stop("customers")
        with psycopg.connect(database, autocommit=True) as connection:
            eventually(lambda: not connection.execute("SELECT FROM muster_outbox").rowcount, "the outbox is empty")
        self.fleet.stop("relay")
        # A restore does not return the jobs that the archive lacks.
        applied = max(
            int(self.cluster.endpoint(node).call("ClusterService/GetStatus")["appliedIndex"])
            for node in self.cluster.ids
        )
        leader = self.cluster.endpoint(self.cluster.leader())
        eventually(
            lambda: int(leader.call("BackupService/GetBackupStatus")["archive"]["archivedIndex"]) >= applied,
            "all accepted jobs are archived",
        )
        waiting = len(self.ledger().missing())
        for name in consumers:
            self.fleet.start(name, self.release)
        eventually(lambda: len(self.ledger().missing()) < waiting * 0.8, "the workers drain the backlog")
        log("losing all nodes")
        start = time.time()
        self.cluster.kill(*self.cluster.ids)
        for name in consumers:
            self.fleet.kill(name)
        self.fleet.interruptions.append(Interruption(start, time.time()))
        assert self.ledger().missing(), "no work was left to restore"
        for node in self.cluster.ids:
            shutil.rmtree(self.cluster.directory / f"node-{node}")
        run_cli(self.cluster.directory, "backup", "restore", "--all-nodes", binary=self.new.binary)
        self.cluster.start(*self.cluster.ids)
        self.cluster.wait_until_ready()
        for name in WORKERS:
            self.fleet.start(name, self.release)

    def ledger(self) -> Ledger:
        return Ledger.read(self.fleet.ledger)

    def live_jobs(self) -> int:
        backlog = self.cluster.api.call("ClusterService/GetStatus")["backlog"]
        return int(backlog.get("residentJobs", 0)) + int(backlog.get("coldJobs", 0))

    def check_ledger(self) -> str:
        # The violations below explain a timeout.
        with contextlib.suppress(AssertionError):
            eventually(lambda: not (self.ledger().missing() or self.live_jobs()), interval=1)
        ledger = self.ledger()
        violations = ledger.violations(self.fleet.interruptions)
        assert not violations, f"{len(violations)} violations:\n" + "\n".join(violations[:50])
        assert self.live_jobs() == 0, "jobs are stranded"
        dead = self.cluster.json("dead", "groups", "--tenants", "*")
        assert not dead, dead
        assert ledger.concurrent_charges(self.limited_since) == CONCURRENT_CHARGES
        return f"{len(ledger.accepted)} items completed, and {len(ledger.repeated())} interrupted effects were repeated"

    def play(self, database: str) -> str:
        """Runs all phases and checks, and returns a summary."""
        for name in WORKERS:
            self.fleet.start(name, self.release)
        self.fleet.start("customers", self.new)
        self.run(0.1, self.kill_worker)
        self.upgrade()
        self.recover_from_bad_build()
        self.run(0.25, self.kill_worker, self.kill_node)
        # A restart would hide a leak, so the nodes now run without interruption.
        _, earlier, later = (self.run(0.18, self.kill_worker) for _ in range(3))
        self.lose_and_restore_cluster(database)
        summary = self.check_ledger()
        assert resources.peak(self.samples).memory <= MEMORY_LIMIT_MIB, self.samples
        if self.seconds >= LEVEL_OFF_MINUTES * 60:
            assert resources.has_levelled_off(earlier, later), self.samples
        return f"{summary}; peaks of the last two periods, in MiB: {earlier}, {later}"


def log(text: str) -> None:
    print(f"{time.strftime('%X')} {text}", flush=True)


def configure(cluster: Deployment, proxy: Proxy, database: str) -> dict[str, str]:
    """Creates the tenants, keys and outbox. Returns the environment of the shop's processes."""
    for tenant in (*TENANTS, "reports", "clicks"):
        cluster.cli("tenant", "create", tenant)
    cluster.cli("history", "set", "--keep", "any=1m,dead=1h")
    with psycopg.connect(database) as connection:
        connection.execute(cluster.cli("outbox", "schema").encode())
    sqs_key = cluster.cli("key", "create", "--role=tenant-admin", "--tenant=clicks", "--sqs").splitlines()
    return {name: value for name, _, value in (line.partition("=") for line in sqs_key)} | {
        "AWS_CA_BUNDLE": str(proxy.sqs.ca),
        "AWS_DEFAULT_REGION": "us-east-1",
        "AWS_EC2_METADATA_DISABLED": "true",
        "MUSTER_ADDRESS": proxy.api.url,
        "MUSTER_CA": str(proxy.api.ca),
        "MUSTER_KEY": cluster.cli("key", "create", "--role=application", "--all-tenants").strip(),
        "MUSTER_OUTBOX_DATABASE": database,
        "SHOP_SQS": proxy.sqs.url,
        "SHOP_TENANTS": " ".join(TENANTS),
    }


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/endurance", description=__doc__)
    parser.add_argument("--minutes", type=float, default=60, help="the duration of the load (default: 60)")
    parser.add_argument("--old-server", required=True, help=argparse.SUPPRESS)
    parser.add_argument("--old-sdks", required=True, type=Path, help=argparse.SUPPRESS)
    args = parser.parse_args()
    old = Release(args.old_server, args.old_sdks)
    new = Release(os.environ["MUSTER_BIN"], Path(__file__).resolve().parents[2] / "sdks")
    seed = os.environ.get("MUSTER_SEED", "1")
    directory = Path(tempfile.mkdtemp(prefix="muster-endurance-"))
    log(f"MUSTER_SEED={seed}; after a failure, the logs remain in {directory}")
    run_cli(directory, "backup", "keygen", "backup.key")
    (directory / "backups").mkdir()
    settings = SETTINGS.format(memory=MEMORY_LIMIT_MIB, directory=directory)
    with (
        Deployment(directory, settings, binary=old.binary) as cluster,
        HAProxy(cluster) as proxy,
        running_postgres() as database,
        Fleet(directory, configure(cluster, proxy, database) | {"SHOP_SEED": seed}) as fleet,
    ):
        summary = Scenario(cluster, fleet, old, new, args.minutes * 60, seed).play(database)
    shutil.rmtree(directory)
    log(summary)


if __name__ == "__main__":
    main()
