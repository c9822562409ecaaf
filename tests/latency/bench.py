"""Measures the latency of each operation in round trips between nodes or, without --delay, in disk syncs."""

import argparse
import contextlib
import itertools
import os
import statistics
from collections import defaultdict

from operations import CALLERS, OPERATIONS, Node
from slow_cluster import slow_cluster


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    parser.add_argument("binary", type=os.path.abspath, help="the muster binary")
    parser.add_argument("operations", nargs="*", default=list(OPERATIONS), help="the operations to measure")
    parser.add_argument("--delay", type=int, default=50, help="milliseconds each way between nodes")
    parser.add_argument("--sync", type=float, default=0, help="milliseconds that are added to each sync")
    parser.add_argument("--seconds", type=float, default=3, help="the duration of each measurement")
    parser.add_argument("--rounds", type=int, default=1, help="how often each binary is measured")
    parser.add_argument("--baseline", type=os.path.abspath, help="another binary, which is measured in turn")
    options = parser.parse_args()
    if unknown := set(options.operations) - set(OPERATIONS):
        parser.error(f"{', '.join(unknown)} is not one of {', '.join(OPERATIONS)}")
    if min(options.delay, options.sync) < 0 or options.delay + options.sync == 0:
        parser.error("--delay and --sync must not be negative, and one of them must be greater than 0")
    return options


def main() -> None:
    options = parse()
    binaries = {"baseline": options.baseline} if options.baseline else {}
    binaries["muster"] = options.binary
    samples: defaultdict[tuple[str, str, str, str], list[float]] = defaultdict(list)
    for _, (build, binary) in itertools.product(range(options.rounds), binaries.items()):
        with slow_cluster(binary, options.binary, options.delay, options.sync) as cluster:
            leader = cluster.leader()
            nodes = {"leader": leader, "follower": leader % 3 + 1}
            for load, role in itertools.product(("alone", f"{CALLERS} callers"), nodes):
                node = Node(cluster, nodes[role], options.seconds)
                with contextlib.nullcontext() if load == "alone" else node.under_load():
                    for name in options.operations:
                        samples[name, load, role, build] += OPERATIONS[name](node)
            if cluster.leader() != leader:
                raise SystemExit("the leader changed during the measurement")
    unit, seconds = ("round trips", options.delay / 500) if options.delay else ("syncs", options.sync / 1000)
    row = "{:<10}{:<12}{:<10}{:<10}{:>8}{:>8}{:>8}"
    print(row.format("operation", "load", "node", "build", "calls", "mean", "p95"), f"({unit})")
    for key, latencies in sorted(samples.items()):
        figures = statistics.mean(latencies), statistics.quantiles(latencies, n=20, method="inclusive")[-1]
        print(row.format(*key, len(latencies), *(f"{figure / seconds:.2f}" for figure in figures)))


if __name__ == "__main__":
    main()
