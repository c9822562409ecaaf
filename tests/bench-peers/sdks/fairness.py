"""Measures how soon a quiet tenant's jobs start while another tenant keeps the same worker busy.

Run it with `scripts/bench-peers fairness`. Workers and servers have their default settings, except that Muster's
workers serve all tenants. Celery and BullMQ have no tenants, so both producers use the default queue. The latency lasts
from the time at which an enqueue was due until the handler starts.
"""

import argparse
import math
import os
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import IO

from systems import HERE, POLL_INTERVAL, TIMEOUT, Broker, System, fill, process, systems, wait_until_at_most

QUIET_JOBS_PER_SECOND = 20
# More jobs than the flooding producer can enqueue before it is stopped.
FLOOD_JOBS = 10**9
FLOOD_WARM_UP_SECONDS = 3


class QuietTenant:
    """A producer that enqueues the time of each call, and the file to which the handler appends each latency."""

    def __init__(self, calls: IO[str], latencies: Path) -> None:
        self.calls = calls
        self.latencies = latencies

    def measure(self, jobs: int, timeout: float) -> list[float]:
        """Enqueues jobs at a fixed rate, and returns the sorted latencies of those that start within the timeout."""
        self.latencies.write_text("")
        begin = time.time()
        for number in range(jobs):
            due = begin + number / QUIET_JOBS_PER_SECOND
            time.sleep(max(0, due - time.time()))
            print(due, file=self.calls, flush=True)
        deadline = time.monotonic() + timeout
        while len(lines := self.latencies.read_text().split()) < jobs and time.monotonic() < deadline:
            time.sleep(POLL_INTERVAL)
        return sorted(map(float, lines))


@contextmanager
def quiet_tenant(system: System, broker: Broker, latencies: Path) -> Iterator[QuietTenant]:
    command, environment = [*system.producer, "probe"], os.environ | broker.environment
    pipe = subprocess.PIPE
    with subprocess.Popen(command, cwd=HERE, env=environment, stdin=pipe, stdout=pipe, text=True) as child:
        try:
            if not (child.stdin and child.stdout and child.stdout.readline()):
                raise RuntimeError(f"the quiet producer of {system.name} exited")
            yield QuietTenant(child.stdin, latencies)
        finally:
            child.kill()


def measure(system: System, load: str, arguments: argparse.Namespace) -> str:
    """Runs one load on a new server, and describes the result."""
    with tempfile.TemporaryDirectory(prefix="muster-bench-") as name, ExitStack() as stack:
        directory = Path(name)
        broker = stack.enter_context(system.start(directory))
        latencies = directory / "latencies"
        if load == "backlog":
            fill(system, broker, arguments.backlog)
        quiet = stack.enter_context(quiet_tenant(system, broker, latencies))
        environment = broker.environment | {"LATENCIES": str(latencies)}
        stack.enter_context(process(system.default_worker, directory / "worker.log", environment))
        if load == "backlog":
            wait_until_at_most(arguments.backlog - 1, broker)
        elif not quiet.measure(1, TIMEOUT):
            raise RuntimeError(f"the worker of {system.name} did not start:\n{(directory / 'worker.log').read_text()}")
        if load == "flood":
            flood = [*system.producer, "fill", str(FLOOD_JOBS)]
            stack.enter_context(process(flood, directory / "flood.log", broker.environment))
            time.sleep(FLOOD_WARM_UP_SECONDS)
        jobs = QUIET_JOBS_PER_SECOND * arguments.seconds
        begin, before = time.monotonic(), broker.unfinished()
        started = quiet.measure(jobs, arguments.timeout)
        seconds, after = time.monotonic() - begin, broker.unfinished()
    return f"{describe(started, jobs, arguments.timeout):<44} backlog {before:,} to {after:,} in {seconds:.0f} s"


def describe(latencies: list[float], jobs: int, timeout: int) -> str:
    if len(latencies) < jobs:
        return f"{len(latencies)} of {jobs} started within {timeout} s"
    median, p99 = (latencies[math.ceil(share * jobs) - 1] * 1000 for share in (0.5, 0.99))
    return f"median {median:,.1f} ms, p99 {p99:,.1f} ms"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--server", required=True, help="the muster binary")
    parser.add_argument("--redis", required=True, help="the redis-server binary")
    parser.add_argument("--seconds", type=int, default=10, help="how long the quiet tenant enqueues")
    parser.add_argument("--timeout", type=int, default=60, help="how long to wait for its jobs afterwards, in seconds")
    parser.add_argument("--backlog", type=int, default=1_000_000, help="the size of the other tenant's backlog")
    arguments = parser.parse_args()
    for load in ("alone", "flood", "backlog"):
        for pair in systems(arguments.server, arguments.redis, synced=False):
            for system in pair:
                print(f"{load:<8} {system.name:<20} {measure(system, load, arguments)}", flush=True)


if __name__ == "__main__":
    main()
