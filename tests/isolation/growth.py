"""Measures the node's CPU time for bulk operations on two cold backlogs, of which one is ten times as large."""

import argparse
import statistics
import time

from console import add_cases, print_row
from node import IDLE_SECONDS, KIND, NOISY, Node, running_node, strictly_ordered

RATIO_MAX = 15
#: Evicts every job, so that the small backlog is as cold as the large one.
SETTINGS = f'[raft]\nmemory_limit = "1GiB"\n[store]\nresident = "0B"\nflush_interval = "{IDLE_SECONDS}s"'
#: The number of jobs that remain after the expiry.
REMAINING = 100
#: The seconds that the node has to evict the expiring jobs and to settle before they are due.
SETTLE_MARGIN = 20
COMMANDS = {
    "cancel": f"job cancel --kind {KIND}",
    "priority": f"job set-priority high --kind {KIND}",
    "redrive": f"job redrive --kind {KIND}",
    "export": f"tenant export {NOISY} export.jsonl",
}


def make_cold(node: Node, count: int) -> float:
    """Waits until the backlog is on disk, even if it would fit into a memtable. Returns the idle node's CPU use."""
    node.wait_until(lambda: node.backlog("residentJobs") <= count / 20, "the backlog is cold")
    return node.settle()


class CpuMeter:
    """Measures a node's CPU time beyond what it would have used while idle."""

    def __init__(self, node: Node, idle_cores: float) -> None:
        self._node, self._idle_cores = node, idle_cores
        self._started, self._before = time.monotonic(), node.cpu_seconds()

    def read(self) -> float:
        return self._node.cpu_seconds() - self._before - self._idle_cores * (time.monotonic() - self._started)


def listing_ms(node: Node) -> float:
    def once() -> float:
        start, listed, token = time.monotonic(), 0, ""
        while listed < REMAINING:
            page = node.call("JobService/ListJobs", states=["JOB_STATE_AVAILABLE"], pageSize=REMAINING, pageToken=token)
            listed, token = listed + len(page.get("jobs", [])), page.get("nextPageToken", "")
            assert token or listed == REMAINING, f"listed {listed} of {REMAINING} jobs"
        return 1000 * (time.monotonic() - start)

    return statistics.median(once() for _ in range(3))


def measure_expiry(node: Node, count: int, lead: float | None) -> dict[str, float]:
    # Listings start with the newest job, so they must pass all expired jobs to reach these.
    node.enqueue(REMAINING, lambda _: {})
    due = node.enqueue_due_together(count, {"expiresIn": "0.001s"}, lead, SETTLE_MARGIN)
    idle_cores = make_cold(node, count)
    assert time.time() < due, "the jobs were due before they were cold; specify a longer --lead"
    time.sleep(max(0, due - time.time() - 0.05))
    meter = CpuMeter(node, idle_cores)
    node.wait_until(lambda: node.count() == REMAINING, "the jobs have expired")
    before_listing = meter.read()
    at_once = listing_ms(node)
    listing_cpu = meter.read() - before_listing
    node.settle()
    return {"expiry": meter.read() - listing_cpu, "list, ms": at_once, "when idle, ms": listing_ms(node)}


def measure(case: str, count: int, options: argparse.Namespace) -> dict[str, float]:
    with running_node(options.binary, SETTINGS) as node:
        if case == "expiry":
            return measure_expiry(node, count, options.lead)
        if case == "redrive":
            node.enqueue(count, strictly_ordered)
            node.crash(count)
        else:
            node.enqueue(count, lambda _: {})
        meter = CpuMeter(node, make_cold(node, count))
        if case == "purge":
            node.purge()
        else:
            node.run(COMMANDS[case])
        node.settle()
        cpu = meter.read()
        live = node.backlog("residentJobs") + node.backlog("coldJobs")
        assert live == (0 if case in ("cancel", "purge") else count), f"{case} left {live} of {count} jobs"
        return {case: cpu}


def add_options(parser: argparse.ArgumentParser) -> None:
    add_cases(parser, [*COMMANDS, "purge", "expiry"])
    parser.add_argument("--jobs", type=int, default=10_000, help="jobs in the small backlog (default: %(default)s)")
    parser.add_argument("--lead", type=float, help="seconds for enqueueing jobs that expire (default: estimated)")


def run(options: argparse.Namespace) -> bool:
    sizes, is_linear = (options.jobs, 10 * options.jobs), True
    print_row("CPU seconds", *(f"{size} jobs" for size in sizes), "ratio")
    for case in options.cases:
        small, large = (measure(case, size, options) for size in sizes)
        for name in small:
            print_row(name, small[name], large[name], large[name] / small[name] if small[name] else "-")
        is_linear &= large[case] <= RATIO_MAX * small[case]
    return is_linear
