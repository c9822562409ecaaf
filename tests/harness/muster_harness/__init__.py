"""Clusters, processes, ports and waiting for all Python tests and benchmarks. It needs only the standard library."""

from .cluster import Cluster
from .network import HttpError, fetch, free_port, is_listening, request
from .postgres import running_postgres
from .processes import CommandError, Process, environment, run, run_cli
from .waiting import TIMEOUT, eventually

__all__ = [
    "TIMEOUT",
    "Cluster",
    "CommandError",
    "HttpError",
    "Process",
    "environment",
    "eventually",
    "fetch",
    "free_port",
    "is_listening",
    "request",
    "run",
    "run_cli",
    "running_postgres",
]
