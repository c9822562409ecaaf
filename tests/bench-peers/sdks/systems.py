"""Measures how fast one worker drains a backlog of no-op jobs: the SDKs against Celery and BullMQ on Redis.

Run it with `scripts/bench-peers sdks`. Each round starts every system afresh, one after the other. The rate is taken
between 10 % and 90 % of the backlog, which excludes the worker's startup.
"""

import argparse
import json
import os
import socket
import statistics
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

import redis

HERE = Path(__file__).parent
TIMEOUT = 300
POLL_INTERVAL = 0.05


@dataclass
class Broker:
    """A running server: the environment that its clients need, and a function that counts its unfinished jobs."""

    environment: dict[str, str]
    unfinished: Callable[[], int]


@dataclass
class System:
    """A queue with its client library."""

    name: str
    start: Callable[[Path], AbstractContextManager[Broker]]
    producer: list[str]
    worker: list[str]


@contextmanager
def process(command: list[str], log: Path, environment: dict[str, str] | None = None) -> Iterator[None]:
    with log.open("ab") as output:
        child = subprocess.Popen(command, cwd=HERE, env=os.environ | (environment or {}), stdout=output, stderr=output)
    try:
        yield
    finally:
        child.terminate()
        try:
            child.wait(30)
        except subprocess.TimeoutExpired:
            child.kill()
            child.wait()


def free_ports(count: int) -> list[int]:
    with ExitStack() as stack:
        return [stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for _ in range(count)]


def wait_until_at_most(jobs: int, broker: Broker) -> tuple[float, int]:
    """Returns the time at which at most so many jobs were unfinished, and their exact number."""
    deadline = time.monotonic() + TIMEOUT
    problem = "the worker made too little progress"
    while time.monotonic() < deadline:
        try:
            if (left := broker.unfinished()) <= jobs:
                return time.monotonic(), left
        except (OSError, redis.RedisError) as error:
            problem = str(error)
        time.sleep(POLL_INTERVAL)
    raise TimeoutError(f"no result within {TIMEOUT} s: {problem}")


@contextmanager
def muster(binary: str, directory: Path) -> Iterator[Broker]:
    ports = free_ports(6)
    config = directory / "cluster.toml"
    node = '[[node]]\nid = {0}\napi = "127.0.0.1:{1}"\npeer = "127.0.0.1:{2}"\ndata = "node-{0}"\n'
    config.write_text('cluster = "bench"\n' + "".join(node.format(n + 1, ports[n], ports[n + 3]) for n in range(3)))
    address = f"http://127.0.0.1:{ports[0]}"
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))

    def unfinished() -> int:
        with direct.open(f"{address}/muster.v1.QueueService/ListQueues", b"{}", timeout=10) as response:
            queues = json.load(response).get("queues", [])
        return sum(int(queue.get(state, 0)) for queue in queues for state in ("available", "running"))

    with ExitStack() as stack:
        for number in "123":
            command = [binary, "server", "--config", str(config), "--node", number]
            stack.enter_context(process(command, directory / "server.log"))
        yield Broker({"MUSTER_ADDRESS": address}, unfinished)


@contextmanager
def redis_server(command: list[str], unfinished: Callable[[redis.Redis], int], directory: Path) -> Iterator[Broker]:
    [port] = free_ports(1)
    options = ["--bind", "127.0.0.1", "--port", str(port), "--dir", str(directory)]
    with process(command + options, directory / "server.log"), redis.Redis("127.0.0.1", port) as client:
        yield Broker({"REDIS_PORT": str(port)}, lambda: unfinished(client))


def systems(server: str, redis_binary: str) -> list[tuple[System, System]]:
    """Returns each SDK together with the system that it is compared with."""
    python = sys.executable
    celery = [python, "-m", "celery", "--app", "celery_app", "worker", "--without-gossip", "--without-mingle"]
    synced = [redis_binary, "--appendonly", "yes", "--appendfsync", "always"]
    return [
        (
            System(
                "Muster, Python",
                lambda directory: muster(server, directory),
                [python, "muster_app.py"],
                [python, "-m", "muster", "work", "muster_app:app", "--concurrency=100", "--prefetch=400"],
            ),
            System(
                "Celery on Redis",
                lambda directory: redis_server(
                    [redis_binary], lambda r: r.llen("celery") + r.hlen("unacked"), directory
                ),
                [python, "celery_app.py"],
                [*celery, "--without-heartbeat"],
            ),
        ),
        (
            System(
                "Muster, TypeScript",
                lambda directory: muster(server, directory),
                ["node", "muster.mjs"],
                ["node", "muster.mjs", "work"],
            ),
            System(
                "BullMQ on Redis, appendfsync always",
                lambda directory: redis_server(
                    synced, lambda r: r.llen("bull:q:wait") + r.llen("bull:q:active"), directory
                ),
                ["node", "bullmq.mjs"],
                ["node", "bullmq.mjs", "work"],
            ),
        ),
    ]


def measure(system: System, jobs: int) -> float:
    with tempfile.TemporaryDirectory(prefix="muster-bench-") as name, system.start(Path(name)) as broker:
        wait_until_at_most(0, broker)
        environment = os.environ | broker.environment
        subprocess.run([*system.producer, str(jobs)], cwd=HERE, env=environment, check=True, timeout=TIMEOUT)
        if (queued := broker.unfinished()) != jobs:
            raise RuntimeError(f"{system.name} has {queued} jobs; expected {jobs}")
        log = Path(name) / "worker.log"
        try:
            with process(system.worker, log, broker.environment):
                start, before = wait_until_at_most(jobs * 9 // 10, broker)
                end, after = wait_until_at_most(jobs // 10, broker)
        except TimeoutError:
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
    for pair in systems(arguments.server, arguments.redis):
        rounds = [[measure(system, arguments.jobs) for system in pair] for _ in range(arguments.rounds)]
        medians = []
        for system, rates in zip(pair, zip(*rounds, strict=True), strict=True):
            medians.append(statistics.median(rates))
            print(f"{system.name:<36} {medians[-1]:>7,.0f} jobs/s ({min(rates):,.0f} to {max(rates):,.0f})")
        print(f"{'Ratio of the medians':<36} {medians[0] / medians[1]:>7.1f}\n")


if __name__ == "__main__":
    main()
