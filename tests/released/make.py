#!/usr/bin/env python3
"""Generates the data of a release, for the tests that later releases open it completely.

  PYTHONPATH=tests/harness tests/released/make.py MUSTER tests/released/0.2.tar.gz

MUSTER is the binary of the release. Three nodes on 127.0.0.1 run a varied workload, shut down cleanly, run more
jobs and are killed. The archive contains their data directories at both points (`stopped`, `killed`), two backups
with the archived log, and the output of the commands that read the data (`*.json`).
"""

import os
import shutil
import subprocess
import sys
import tarfile
import time
from pathlib import Path

import workloads
from release_cluster import NODES, Cluster, running_cluster

NOT_DATA = shutil.ignore_patterns("LOG", "LOG.old.*", "*.sock", "ballast")


def minor_version(muster: str) -> int:
    # Releases 0.1 and 0.2 report the same version, but only 0.2 has workflows.
    has_workflows = subprocess.run([muster, "workflow", "--help"], capture_output=True, check=False).returncode == 0
    reported = int(subprocess.check_output([muster, "--version"], text=True).split(".")[1])
    return max(reported, 2 if has_workflows else 1)


def store_records(cluster: Cluster, release: int, name: str) -> list[str]:
    """Runs the workloads of release 0.`release`, and returns the commands that read their records."""
    commands = []
    workloads.jobs(cluster)
    if release >= 2:
        commands += ["schedule calendar list", "event rule list", "dead groups", *workloads.automation(cluster, name)]
        workloads.attempts(cluster, name)
    if release >= 3:
        commands += workloads.operations(cluster, name)
    if release >= 4:
        workloads.durable_functions(cluster, name)
    if release >= 5:
        commands += workloads.entities_and_patterns(cluster, name)
    return commands


def main() -> None:
    muster, out = os.path.abspath(sys.argv[1]), Path(sys.argv[2]).absolute()
    release = minor_version(muster)
    with running_cluster(muster, evicts=release >= 4) as cluster:
        work = cluster.directory
        commands = []
        if release >= 2:
            cluster.run("history set --keep any=forever")
        workloads.settings(cluster)
        for form in ("stopped", "killed"):
            if form == "killed":
                cluster.set_up()
                cluster.run("backup create")
            commands += store_records(cluster, release, form)
            if form == "stopped":
                cluster.run("backup create")
            (workloads.busy_batches if release >= 2 else workloads.busy)(cluster)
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
