#!/usr/bin/env python3
"""Tests that an upgrade repairs a node of release 0.4 whose memory is full of ordering keys that dead jobs hold.

  PYTHONPATH=tests/harness tests/released/stuck.py OLD NEW

OLD is the binary of release 0.4, and NEW is the binary under test.
"""

import os
import sys
import tempfile
from pathlib import Path

from mixed import require, upgrade_level
from muster_harness import HttpError
from release_cluster import Cluster

# Their keys need 137% of the job memory.
JOBS = 80_000
BATCH = 1_000
OTHER_JOB = {"kind": "mail", "tenant": "other"}


def is_accepted(cluster: Cluster, method: str, **message: object) -> bool:
    """Returns false if the call is rejected for lack of memory, or one of its items is rejected."""
    try:
        results = cluster.call(method, **message).get("results", [])
    except HttpError as error:
        if "MEMORY_FULL" not in str(error):
            raise
        return False
    return not any("error" in result for result in results)


def count_jobs(cluster: Cluster, state: str) -> int:
    return sum(int(queue.get(state, 0)) for queue in cluster.call("QueueService/ListQueues").get("queues", []))


def enqueue_batch(cluster: Cluster, first: int) -> None:
    job = {"kind": "sync", "orderingPolicy": "ORDERING_POLICY_STRICT", "maxCrashes": 1}
    jobs = [job | {"orderingKey": f"k{number}"} for number in range(first, first + BATCH)]
    cluster.wait_until(
        lambda: is_accepted(cluster, "JobService/EnqueueMany", jobs=jobs, allOrNothing=True),
        "eviction has made room for more jobs",
    )


def hold_keys(cluster: Cluster) -> str:
    """Lets the lease of every job expire, so that it dies and holds its key. Returns the id of one job."""
    for first in range(0, JOBS, BATCH):
        enqueue_batch(cluster, first)
    leased = 0
    while leased < JOBS:
        jobs = cluster.call("WorkerService/FetchJobs", kinds=[{"kind": "sync"}], slots=100, leaseFor="1s")["jobs"]
        leased += len(jobs)
    cluster.wait_until(lambda: count_jobs(cluster, "running") == 0, "all jobs are dead")
    return str(jobs[0]["id"])


def check_recovery(cluster: Cluster, dead: str) -> None:
    cluster.wait_until(lambda: is_accepted(cluster, "JobService/Enqueue", job=OTHER_JOB), "another tenant can enqueue")
    require(is_accepted(cluster, "JobService/RedriveJob", id=dead), "the redrive is still rejected")
    job = cluster.call("WorkerService/FetchJobs", kinds=[{"kind": "sync"}])["jobs"][0]
    report = {"jobId": job["id"], "fence": job["fence"], "succeeded": {}}
    state = cluster.call("WorkerService/ReportAttempt", report=report)["state"]
    require(state == "JOB_STATE_SUCCEEDED", f"the redriven job is in the state {state}")
    cluster.run("job redrive --kind sync --timeout 180s")
    available = count_jobs(cluster, "available")
    require(available == JOBS - 1, f"the bulk redrive made {available} of {JOBS - 1} jobs available")


def main() -> None:
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    old, new = map(os.path.abspath, sys.argv[1:])
    with (
        tempfile.TemporaryDirectory() as directory,
        Cluster(Path(directory), 1, '[raft]\nmemory_limit = "420MiB"', binary=old) as cluster,
    ):
        cluster.run("tenant create other")
        dead = hold_keys(cluster)
        require(not is_accepted(cluster, "JobService/Enqueue", job=OTHER_JOB), "release 0.4 accepted a job")
        require(not is_accepted(cluster, "JobService/RedriveJob", id=dead), "release 0.4 accepted the redrive")
        print(f"stuck: {JOBS} held keys block other tenants and the redrive", flush=True)
        cluster.stop(1)
        cluster.binary = new
        cluster.set_up()
        upgrade_level(cluster)
        check_recovery(cluster, dead)
        print("recovered: another tenant can enqueue, and all jobs were redriven")


if __name__ == "__main__":
    main()
