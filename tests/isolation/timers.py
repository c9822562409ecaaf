"""Measures a quiet tenant's start latency while another tenant's jobs become due together and then expire together."""

import argparse
import math
import time

from console import print_row
from muster_harness import Process
from node import DEADLINE, QUIET, Node, running_node, timestamp

P99_MAX_MS = 250
#: The quiet tenant's jobs per second.
RATE = 20
#: The seconds after which a quiet job expires.
EXPIRY = 2
#: The seconds by which quiet jobs are enqueued in advance, so that a stalled node cannot reduce their number.
ADVANCE = 10
#: The length of the idle phase, in seconds.
IDLE = 3
#: Logs the job's number and its start time on the worker.
HANDLER = 'read -r number; echo "$number $(date +%s.%N)" >> starts'


class QuietJobs:
    """Jobs that are due at a constant rate."""

    def __init__(self, node: Node, start: float) -> None:
        self.node, self.start, self.enqueued = node, start, 0

    def due(self, number: int) -> float:
        return self.start + number / RATE

    def first_due_from(self, at: float) -> int:
        return math.ceil((at - self.start) * RATE)

    def enqueue_ahead(self) -> None:
        def job(offset: int) -> dict[str, object]:
            number = self.enqueued + offset
            timing = {"runAt": timestamp(self.due(number)), "expiresIn": f"{EXPIRY}s"}
            return {"tenant": QUIET, "kind": QUIET, "payload": {"json": number}, **timing}

        missing = self.first_due_from(time.time() + ADVANCE) - self.enqueued
        if missing >= RATE:
            self.node.enqueue(missing, job)
            self.enqueued += missing

    def continue_while(self, *states: str) -> float:
        """Continues while the noisy tenant has live jobs in these states, or in any state. Returns the time."""
        deadline = max(time.time(), self.start) + DEADLINE
        while self.node.count(*states):
            assert time.time() < deadline, "the burst did not end"
            self.enqueue_ahead()
            time.sleep(0.1)
        return time.time()

    def report(self, phase: str, start: float, end: float) -> bool:
        """Prints the results of the jobs that were due in a phase. An expired job has an infinite latency."""
        lines = map(str.split, (self.node.directory / "starts").read_text().splitlines())
        started = {int(number): float(at) for number, at in lines}
        numbers = range(self.first_due_from(start), self.first_due_from(end) + 1)
        latencies = sorted(1000 * (started.get(number, math.inf) - self.due(number)) for number in numbers)
        median, p99 = (latencies[math.ceil(len(latencies) * share) - 1] for share in (0.5, 0.99))
        expired = latencies.count(math.inf)
        print_row(phase, end - start, len(latencies), median, p99, expired)
        return p99 <= P99_MAX_MS and expired == 0


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--jobs", type=int, default=1_000_000, help="jobs in the burst (default: %(default)s)")
    parser.add_argument("--lead", type=float, help="seconds for enqueueing them (default: estimated from a sample)")
    parser.add_argument("--gap", type=int, help="seconds until due jobs expire (default: 2, plus 45 per million jobs)")
    parser.add_argument("--memory-limit", default="1GiB", help="default: %(default)s")


def run(options: argparse.Namespace) -> bool:
    gap = options.gap or 2 + 45 * options.jobs // 1_000_000
    with running_node(options.binary, f'[raft]\nmemory_limit = "{options.memory_limit}"') as node:
        command = [node.binary, *f"worker run {QUIET} --tenant {QUIET} --concurrency 16 -- sh -c".split(), HANDLER]
        worker = Process(command, node.directory / "worker.log", **node.process_options())
        try:
            due = node.enqueue_due_together(options.jobs, {"expiresIn": f"{gap}s"}, options.lead)
            quiet = QuietJobs(node, max(due - IDLE, min(time.time() + 0.5, due)))
            all_due = quiet.continue_while("scheduled")
            all_expired = quiet.continue_while()
            time.sleep(EXPIRY + 0.5)
            worker.assert_running()
        finally:
            worker.stop()
        print_row("phase", "seconds", "quiet jobs", "median ms", "p99 ms", "expired")
        quiet.report("before", quiet.start, max(quiet.start, due - 2 / RATE))
        results = [quiet.report("due", due, all_due), quiet.report("expiry", due + gap, all_expired)]
        if all_due > due + gap:
            print("The bursts overlapped; specify a longer --gap to separate them.")
        return all(results)
