"""Samples the memory and disk use of the nodes, and checks that they level off."""

import contextlib
from collections.abc import Sequence
from dataclasses import dataclass

import psutil

from muster_harness import Cluster

#: The factor by which a peak may exceed that of the previous period. Compactions and the allocator make peaks vary.
GROWTH_MAX = 1.15
MIB = 1 << 20


@dataclass(frozen=True)
class Usage:
    """The largest use of any node, in MiB."""

    memory: int
    disk: int


def sample(cluster: Cluster) -> Usage:
    memory = max(psutil.Process(node.pid).memory_info().rss for node in cluster.nodes.values())
    disks = dict.fromkeys(cluster.ids, 0)
    for node in cluster.ids:
        for file in (cluster.directory / f"node-{node}").rglob("*"):
            with contextlib.suppress(FileNotFoundError):
                disks[node] += file.stat().st_size
    return Usage(memory // MIB, max(disks.values()) // MIB)


def peak(samples: Sequence[Usage]) -> Usage:
    return Usage(max(usage.memory for usage in samples), max(usage.disk for usage in samples))


def has_levelled_off(earlier: Usage, later: Usage) -> bool:
    return later.memory <= earlier.memory * GROWTH_MAX and later.disk <= earlier.disk * GROWTH_MAX
