#!/usr/bin/env python3
"""Tests a rolling upgrade from an earlier release with real binaries, under load.

  PYTHONPATH=tests/harness tests/released/mixed.py OLD NEW

OLD is the binary of the earlier release, and NEW is the binary under test. The client is OLD throughout.
"""

import contextlib
import http.client
import os
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import workloads
from muster_harness import HttpError
from release_cluster import NODES, Cluster, running_cluster

# The feature level of the binary under test.
LEVEL = 6
STACK_TRACE = 'Traceback (most recent call last):\n  File "app.py", line 17, in charge\nValueError: declined'
# The configuration of the new binary, which evicts every job that it can. Releases before 0.4 reject that setting.
NEW_CONFIG = "new.toml"
STEP = {"name": "charge", "result": "MTc="}
DEBOUNCE_WITH_MAX_WAIT = {
    "kind": "index",
    "delay": "10s",
    "unique": {"key": "new", "onConflict": "ON_CONFLICT_DEBOUNCE", "maxWait": "60s"},
}


def require(condition: object, failure: str) -> None:
    if not condition:
        raise AssertionError(failure)


def upgrade_level(cluster: Cluster) -> None:
    cluster.run("cluster upgrade")
    level = cluster.call("ClusterService/GetUpgrade")["level"]
    require(level == LEVEL, f"the upgrade activated feature level {level} instead of {LEVEL}")


def fail_with_stack_trace(cluster: Cluster, node: int, kind: str) -> Any:
    """Runs a job that fails with a stack trace, and returns its stored error."""
    cluster.call("JobService/Enqueue", node, job={"kind": kind, "maxAttempts": 1})
    job = cluster.call("WorkerService/FetchJobs", node, kinds=[{"kind": kind}])["jobs"][0]
    failed = {"error": {"class": "ValueError", "message": "declined", "details": STACK_TRACE}}
    cluster.call(
        "WorkerService/ReportAttempt", node, report={"jobId": job["id"], "fence": job["fence"], "failed": failed}
    )
    return cluster.call("JobService/GetJob", node, id=job["id"])["job"]["error"]


def is_supported(cluster: Cluster, node: int, method: str, **message: Any) -> bool:
    """Returns false if the call is rejected until the cluster has been upgraded."""
    try:
        cluster.call(method, node, **message)
    except HttpError as error:
        if "muster cluster upgrade" not in str(error):
            raise
        return False
    return True


def check_features_of_0_3(cluster: Cluster, node: int, name: str, *, active: bool) -> None:
    error = fail_with_stack_trace(cluster, node, f"{name}.charge")
    expected = {"class": "ValueError", "message": "declined"} | ({"details": STACK_TRACE} if active else {})
    require(error == expected, f"node {node} stored {error}")
    supported = is_supported(cluster, node, "JobService/Enqueue", job=DEBOUNCE_WITH_MAX_WAIT)
    require(supported == active, f"node {node} supports unique.max_wait: {supported}")


def check_features_of_0_4(cluster: Cluster, node: int, name: str, *, active: bool) -> None:
    """Loses a job with its worker, and then reports that its handler's process crashed."""
    kind = f"{name}.suspect"
    fetch = {"kinds": [{"kind": kind}], "confirmsStarts": True}
    cluster.call("JobService/Enqueue", node, job={"kind": kind, "maxAttempts": 1, "maxCrashes": 2})
    cluster.call("WorkerService/FetchJobs", node, leaseFor="1s", **fetch)
    job = cluster.call("WorkerService/FetchJobs", node, **fetch)["jobs"][0]
    require(job.get("suspect", False) == active, f"node {node} leased {job}")
    lease = {"jobId": job["id"], "fence": job["fence"]}
    supported = is_supported(cluster, node, "WorkerService/ConfirmStart", **lease)
    require(supported == active, f"node {node} supports ConfirmStart: {supported}")
    cluster.call("WorkerService/ReportAttempt", node, report={**lease, "failed": {"crashed": True}})
    dead = cluster.call("JobService/GetJob", node, id=job["id"])["job"]
    require(dead.get("crashes") == (2 if active else 1), f"node {node} stored {dead}")


def store_step(cluster: Cluster, node: int) -> None:
    """Stores a step of a job of the kind `durable`, and hands the job back."""
    cluster.call("JobService/Enqueue", node, job={"kind": "durable"})
    job = cluster.call("WorkerService/FetchJobs", node, kinds=[{"kind": "durable"}])["jobs"][0]
    lease = {"jobId": job["id"], "fence": job["fence"]}
    cluster.call("WorkerService/KeepStep", node, step=STEP, **lease)
    cluster.call("WorkerService/ReportAttempt", node, report={**lease, "preempted": {}})


def check_job_with_old_step_suspends(cluster: Cluster, node: int, stored: object) -> None:
    job = cluster.call("WorkerService/FetchJobs", node, kinds=[{"kind": "durable"}])["jobs"][0]
    lease = {"jobId": job["id"], "fence": job["fence"]}
    cluster.call("WorkerService/OpenSteps", node, steps=[{"name": "go", "signal": {"number": 1}}], **lease)
    suspended = {"steps": [{"name": "go", "signalNumber": 1}]}
    report = cluster.call("WorkerService/ReportAttempt", node, report={**lease, "suspended": suspended})
    require(report["state"] == "JOB_STATE_BLOCKED", f"the suspension led to {report}")
    cluster.call("JobService/SignalJob", node, id=job["id"], name="go")
    resumed = cluster.call("WorkerService/FetchJobs", node, kinds=[{"kind": "durable"}])["jobs"][0]
    # A step of a release before 0.4 gets its position when the job records another step.
    is_kept = job["steps"] == [stored] and resumed["steps"] == [{**STEP, "position": 1}]
    require(is_kept, f"the job was leased as {job}, and then as {resumed}")


def enqueue_backlog(cluster: Cluster, node: int) -> list[str]:
    """Enqueues jobs that wait until after the upgrade, and returns their ids."""
    jobs = [{"kind": "backlog", "idempotencyKey": f"backlog-{number}"} for number in range(200)]
    return [cluster.call("JobService/Enqueue", node, job=job)["job"]["id"] for job in jobs]


def count_jobs(cluster: Cluster, node: int, field: str) -> int:
    return int(cluster.call("ClusterService/GetStatus", node)["backlog"].get(field, 0))


def check_backlog_is_evicted_and_runs(cluster: Cluster, ids: list[str]) -> None:
    # The cluster has other live jobs, so only a low number of resident jobs proves that these jobs are cold.
    cluster.wait_until(
        lambda: all(count_jobs(cluster, node, "residentJobs") < len(ids) / 2 for node in NODES),
        "most of the backlog is cold",
    )
    for expected in ids:
        job = cluster.call("WorkerService/FetchJobs", 1, kinds=[{"kind": "backlog"}])["jobs"][0]
        require(job["id"] == expected, f"expected job {expected}, but leased {job}")
        cluster.call(
            "WorkerService/ReportAttempt", 1, report={"jobId": job["id"], "fence": job["fence"], "succeeded": {}}
        )


class Upgrade:
    """The steps of the upgrade, and the checks between them."""

    def __init__(self, cluster: Cluster, new: str) -> None:
        self.cluster = cluster
        self.new = new
        # The binary of release 0.2 reports the version 0.1.0.
        self.is_from_0_2 = " 0.1." in cluster.run("--version")
        self.is_from_0_4 = " 0.4." in cluster.run("--version")
        self.upgraded: set[int] = set()
        self.acknowledged: set[str] = set()
        self.backlog: list[str] = []
        self.load_lock = threading.Lock()
        self.load_stopped = threading.Event()

    def load(self) -> None:
        """Enqueues a job on each node in turn, including nodes that are restarting."""
        turn = 0
        while not self.load_stopped.wait(0.1):
            turn += 1
            job = {"kind": "many", "queue": "mail", "orderingKey": f"k{turn % 5}", "maxCrashes": 20}
            with self.load_lock, contextlib.suppress(OSError, http.client.HTTPException):
                node = NODES[turn % len(NODES)]
                self.acknowledged.add(self.cluster.call("JobService/Enqueue", node, job=job)["job"]["id"])

    def replicas_agree(self) -> bool:
        """Returns whether all nodes are at the same log index. Fails if their states differ there."""
        statuses = [self.cluster.call("ClusterService/GetStatus", node) for node in NODES]
        states = [(status.get("appliedIndex"), status.get("stateHash")) for status in statuses]
        if not all(index and state_hash and index == states[0][0] for index, state_hash in states):
            return False
        require(len(set(states)) == 1, f"the replicas diverged: {states}")
        return True

    def await_agreement(self) -> None:
        with self.load_lock:
            self.cluster.wait_until(self.replicas_agree, "all nodes have applied the same entries")

    def restart(self, node: int, *, kill: bool = False) -> None:
        self.cluster.stop(node, kill=kill)
        if node in self.upgraded:
            self.cluster.start(node, binary=self.new, config=NEW_CONFIG)
        else:
            self.cluster.start(node)
        self.await_agreement()

    def replace(self, node: int) -> None:
        self.upgraded.add(node)
        self.restart(node)

    def lead(self, node: int) -> None:
        def leads() -> bool:
            if self.cluster.read("cluster status")["leader_id"] == node:
                return True
            self.cluster.run(f"cluster transfer-leader {node}")
            return False

        self.cluster.wait_until(leads, f"node {node} is the leader")

    def exercise(self, name: str, leader: int) -> None:
        """Uses the existing features with the given leader, and checks every replica."""
        print(f"{name}: leader {leader}, new binary on {sorted(self.upgraded)}", flush=True)
        self.lead(leader)
        # Use the leader first, so that its version validates the requests.
        order = sorted(NODES, key=lambda node: node != leader)
        self.cluster.variables["MUSTER_ADDRESS"] = ",".join(map(self.cluster.url, order))
        workloads.automation(self.cluster, name)
        workloads.attempts(self.cluster, name)
        self.cluster.run(f"schedule create {name}.often many --every 2s")
        self.cluster.run(f"job cancel {self.cluster.run('job enqueue nobody')}")
        for node in self.upgraded:
            self.check_old_behaviour(node, name)
        self.cluster.run(f"schedule pause {name}.often")
        self.await_agreement()
        self.verify_audit_chain()

    def check_old_behaviour(self, node: int, name: str) -> None:
        check_features_of_0_3(self.cluster, node, name, active=not self.is_from_0_2)
        check_features_of_0_4(self.cluster, node, name, active=self.is_from_0_4)
        if not self.is_from_0_4:
            require(count_jobs(self.cluster, node, "coldJobs") == 0, f"node {node} evicted jobs before the upgrade")

    def verify_audit_chain(self) -> None:
        for node in NODES:
            chain = self.cluster.call("AuditService/VerifyAudit", node)
            require(
                int(chain["number"]) > 1 and not chain.get("fault") and not chain.get("more"),
                f"audit chain on node {node}: {chain}",
            )

    def roll(self) -> None:
        self.exercise("old", leader=1)
        store_step(self.cluster, 1)
        self.backlog = enqueue_backlog(self.cluster, 1)
        self.acknowledged.update(self.backlog)
        self.replace(1)
        self.exercise("old-leader", leader=2)
        self.exercise("new-leader", leader=1)
        # The old binary must read entries that the new leader wrote, both by replay and after a checkpoint.
        self.restart(2, kill=True)
        self.restart(3)
        self.replace(2)
        self.exercise("last-old-leader", leader=3)
        self.replace(3)
        self.check_old_behaviour(3, "all-new")
        upgrade_level(self.cluster)

    def check_result(self) -> None:
        check_backlog_is_evicted_and_runs(self.cluster, self.backlog)
        for node in NODES:
            check_features_of_0_3(self.cluster, node, "upgraded", active=True)
            check_features_of_0_4(self.cluster, node, "upgraded", active=True)
        check_job_with_old_step_suspends(self.cluster, 1, {**STEP, "position": 1} if self.is_from_0_4 else STEP)
        self.cluster.wait_until(self.cluster.settled, "the jobs have finished")
        succeeded = {job["id"] for job in self.cluster.jobs("shop") if job["state"] == "succeeded"}
        require(self.acknowledged, "no job was acknowledged")
        require(self.acknowledged <= succeeded, f"missing or unsuccessful jobs: {self.acknowledged - succeeded}")
        self.await_agreement()
        self.verify_audit_chain()
        print(f"upgraded: all {len(self.acknowledged)} acknowledged jobs succeeded")


def main() -> None:
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    old, new = map(os.path.abspath, sys.argv[1:])
    with running_cluster(old, "\n[raft]\nstate_hash_every = 8\n") as cluster, ThreadPoolExecutor(1) as pool:
        config = (cluster.directory / "cluster.toml").read_text()
        (cluster.directory / NEW_CONFIG).write_text(config.replace("[store]\n", '[store]\nresident = "0B"\n'))
        workloads.settings(cluster)
        workloads.jobs(cluster)
        upgrade = Upgrade(cluster, new)
        load = pool.submit(upgrade.load)
        try:
            upgrade.roll()
        finally:
            upgrade.load_stopped.set()
        load.result()
        upgrade.check_result()


if __name__ == "__main__":
    main()
