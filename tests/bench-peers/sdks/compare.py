"""Measures how fast one worker drains a backlog of no-op jobs: the SDKs against Celery and BullMQ on Redis.

Run it with `scripts/bench-peers sdks`. Each round starts every system afresh, one after the other. The rate is taken
between 10 % and 90 % of the backlog, which excludes the worker's startup.
"""

import argparse
import itertools
import statistics
import sys
import tempfile
from pathlib import Path

from systems import System, fill, process, systems, wait_until_at_most


def measure(system: System, jobs: int, tuned: bool) -> float:
    with tempfile.TemporaryDirectory(prefix="muster-bench-") as name, system.start(Path(name)) as broker:
        fill(system, broker, jobs)
        log = Path(name) / "worker.log"
        try:
            with process(system.tuned_worker if tuned else system.default_worker, log, broker.environment):
                start, before = wait_until_at_most(jobs * 9 // 10, broker)
                end, after = wait_until_at_most(jobs // 10, broker)
        except AssertionError:
            sys.stderr.write(log.read_text())
            raise
        return (before - after) / (end - start)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--server", required=True, help="the muster binary")
    parser.add_argument("--redis", required=True, help="the redis-server binary")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--jobs", type=int, default=20_000, help="the size of the backlog")
    arguments = parser.parse_args()
    for pair, tuned in itertools.product(systems(arguments.server, arguments.redis, synced=True), (False, True)):
        print("Tuned settings" if tuned else "Default settings")
        rounds = [[measure(system, arguments.jobs, tuned) for system in pair] for _ in range(arguments.rounds)]
        medians = []
        for system, rates in zip(pair, zip(*rounds, strict=True), strict=True):
            medians.append(statistics.median(rates))
            print(f"{system.name:<36} {medians[-1]:>7,.0f} jobs/s ({min(rates):,.0f} to {max(rates):,.0f})")
        print(f"{'Ratio of the medians':<36} {medians[0] / medians[1]:>7.1f}\n")


if __name__ == "__main__":
    main()
