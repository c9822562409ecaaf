"""Counts the instructions, allocations and log bytes that a job costs, and compares them with `baseline.json`.

Real nodes run under Valgrind's Callgrind, so the counts cover the whole server and hardly depend on the speed of the
machine. Counting starts when the cluster has a leader. The counts of a cluster that is idle for the same time are
subtracted, which removes timers and the shutdown.
"""

import argparse
import contextlib
import json
import re
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import muster_harness

Counts = dict[str, int]

BASELINE = Path(__file__).with_name("baseline.json")
TOLERANCE = 0.05
TIMEOUT_SECONDS = 600
# The numbers of nodes and jobs, and the arguments of `muster bench`. Both workloads enqueue all jobs and then run them.
# A single caller gets no follower, because the number of messages per entry would depend on timing.
WORKLOADS = {
    "batches": (2, 10_000, ["--workers", "256", "drain"]),
    "one caller": (1, 2_000, ["--callers", "1", "enqueue"]),
}
ALLOCATOR_CALLS = re.compile(
    r"^cfn=(?:malloc|calloc|realloc|mallocx|rallocx|posix_memalign|aligned_alloc)\ncalls=(\d+)", re.MULTILINE
)
# Valgrind slows a node down about fifty times, which must cause no elections, rejections or extra flushes.
# The only checkpoint is the one at shutdown. Otherwise a slower machine would write each job's row more often.
SETTINGS = """
[raft]
heartbeat = "1s"
election_min = "4s"
election_max = "8s"
lag_max = "1m"

[store]
flush_interval = "1h"

[server.checkpoint]
pause_min = "1h"
pause_max = "1h"
"""


def run(*command: str | Path) -> str:
    return muster_harness.run(*command, timeout=TIMEOUT_SECONDS)


@contextlib.contextmanager
def profiled_cluster(muster: Path, work: Path, size: int) -> Iterator[list[str]]:
    """Runs the nodes under Callgrind, and yields the arguments with which a client reaches the leader."""
    callgrind = ["valgrind", "--tool=callgrind", "--quiet", "--compress-strings=no", "--fair-sched=yes"]
    with muster_harness.Cluster(
        work, size, SETTINGS, name="cost", listeners=(), wrapper=callgrind, binary=str(muster), timeout=TIMEOUT_SECONDS
    ) as cluster:
        cluster.wait_until(lambda: cluster.cli("tenant", "list"), "the cluster responds")
        leader = cluster.leader()
        # The work during the first election depends on timing, and can equal several percent of a workload.
        for process in cluster.nodes.values():
            run("vgdb", f"--pid={process.pid}", "zero")
        yield ["--address", cluster.url(leader)]
        # Otherwise the leader tries to hand over to a node that is stopping too, at a cost that depends on timing.
        for follower in set(cluster.ids) - {leader}:
            cluster.cli("cluster", "drain", follower, "--no-wait")
        cluster.stop(*cluster.ids)


def count(muster: Path, nodes: int, load: Callable[[list[str]], object]) -> tuple[Counts, float]:
    """Returns the totals of one cluster, and how many seconds `load` took."""
    with tempfile.TemporaryDirectory(prefix="muster-cost-") as directory:
        work = Path(directory)
        with profiled_cluster(muster, work, nodes) as client:
            start = time.monotonic()
            load(client)
            seconds = time.monotonic() - start
        profiles = "".join(path.read_text() for path in work.glob("callgrind.out.*"))
        entries = run(muster, "log", "dump", "--data", work / "node-1", "--output", "json").splitlines()
    return {
        "instructions": sum(map(int, re.findall(r"^totals: (\d+)", profiles, re.MULTILINE))),
        "allocations": sum(map(int, ALLOCATOR_CALLS.findall(profiles))),
        "log bytes": sum(json.loads(entry)["bytes"] for entry in entries),
    }, seconds


def cost_per_job(muster: Path, nodes: int, jobs: int, workload: list[str]) -> Counts:
    limits = ["--jobs", str(jobs), "--seconds", str(TIMEOUT_SECONDS)]
    busy, seconds = count(muster, nodes, lambda client: run(muster, "bench", *client, *limits, *workload))
    idle, _ = count(muster, nodes, lambda _: time.sleep(seconds))
    return {metric: round((busy[metric] - idle[metric]) / jobs) for metric in busy}


def measure(binary: Path) -> dict[str, Counts]:
    """Returns the counts per job of each workload."""
    with tempfile.TemporaryDirectory(prefix="muster-cost-") as directory:
        # Valgrind reads debug information slowly, and needs only the symbols.
        muster = Path(directory, "muster")
        run("strip", "--strip-debug", "-o", muster, binary)
        return {name: cost_per_job(muster, *workload) for name, workload in WORKLOADS.items()}


def compare(measured: dict[str, Counts], baseline: dict[str, Counts]) -> bool:
    """Prints each count, and returns whether all are acceptable. A count of zero indicates a broken measurement."""
    passed = True
    for workload, counts in measured.items():
        for metric, value in counts.items():
            expected = baseline[workload][metric]
            acceptable = 0 < value <= expected * (1 + TOLERANCE)
            passed &= acceptable
            verdict = "ok" if acceptable else "FAILED"
            print(
                f"{workload:12}{metric:14}{value:9,} per job {value / expected - 1:+7.1%} from {expected:9,}  {verdict}"
            )
    return passed


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/job-cost", description=__doc__)
    parser.add_argument("binary", type=Path, help="the server to measure")
    parser.add_argument("--update", action="store_true", help="store the counts as the new baseline")
    args = parser.parse_args()
    measured = measure(args.binary)
    if args.update:
        BASELINE.write_text(json.dumps(measured, indent=2) + "\n")
    if not compare(measured, json.loads(BASELINE.read_text())):
        sys.exit(
            f"error: a count is zero or exceeds its baseline by more than {TOLERANCE:.0%}; "
            "if the increase is intended, run scripts/job-cost --update"
        )


if __name__ == "__main__":
    main()
