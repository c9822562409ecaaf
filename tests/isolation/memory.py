"""Measures the peak anonymous memory of a node and of the offline commands. Mapped payload files are reclaimable."""

import argparse
import contextlib
import re
import subprocess
import threading
import time
from pathlib import Path

from console import add_cases, print_row
from memory_cases import CASES
from node import DEADLINE, KIND, QUIET, Node, running_node

SAMPLE_INTERVAL = 0.005
BACKUP = '[backup]\nurl = "file://{directory}/backup"\nsign_key = "backup.key"\ninterval = "0s"'


class Sampler(threading.Thread):
    """Samples the anonymous memory of a process until it exits."""

    def __init__(self, pid: int) -> None:
        super().__init__(daemon=True)
        self._status, self._peak_kib = Path(f"/proc/{pid}/status"), 0
        self.start()

    def run(self) -> None:
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            while match := re.search(r"RssAnon:\s*(\d+)", self._status.read_text()):
                self._peak_kib = max(self._peak_kib, int(match[1]))
                time.sleep(SAMPLE_INTERVAL)

    def peak_mib(self) -> int:
        self.join(DEADLINE)
        return (self._peak_kib + 1023) // 1024


def peak_of(node: Node, line: str) -> int:
    command = [node.binary, *line.split()]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, **node.process_options()) as tool:
        sampler = Sampler(tool.pid)
        try:
            output, _ = tool.communicate(timeout=DEADLINE)
        finally:
            tool.kill()
    assert tool.returncode == 0, f"muster {line} exited with {tool.returncode}: {output!r}"
    return sampler.peak_mib()


def measure(case: str, options: argparse.Namespace) -> bool:
    workload, size = CASES[case]
    start, count, is_isolated = time.monotonic(), 0, True
    with running_node(options.binary, f'[raft]\nmemory_limit = "{options.limit}MiB"\n{BACKUP}') as node:
        sampler = Sampler(node.nodes[1].pid)
        # The backup is empty, so that `restore` and `verify` replay the whole workload from the archived log.
        node.run("backup create")
        for accepted in workload(node, round(size * options.scale)):
            count = accepted
            is_isolated &= node.accepts("JobService/Enqueue", job={"tenant": QUIET, "kind": KIND})
        node.stop(1)
        fsck = peak_of(node, "fsck --data node-1")
        verify = peak_of(node, "backup verify")
        (node.directory / "node-1").rename(node.directory / "original")
        peaks = [sampler.peak_mib(), peak_of(node, "backup restore --all-nodes"), verify, fsck]
    print_row(case, count, *peaks, "accepted" if is_isolated else "REJECTED", round(time.monotonic() - start))
    return is_isolated and max(peaks) <= int(options.limit)


def add_options(parser: argparse.ArgumentParser) -> None:
    add_cases(parser, CASES)
    parser.add_argument("--scale", type=float, default=1, help="factor for the size of each case (default: 1)")
    parser.add_argument("--limit", type=int, default=420, help="memory_limit in MiB (default: %(default)s)")


def run(options: argparse.Namespace) -> bool:
    print_row("case", "count", "node MiB", "restore MiB", "verify MiB", "fsck MiB", "other tenant", "seconds")
    results = [measure(case, options) for case in options.cases]
    return all(results)
