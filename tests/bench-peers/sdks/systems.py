"""The SDKs and the libraries that they are compared with, and their servers."""

import os
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from pathlib import Path

import redis

from muster_harness import Cluster, eventually, free_port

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
    # Starts the application. It accepts `fill JOBS`, and `probe`, which enqueues a quiet job for each input line.
    producer: list[str]
    # Starts a worker with the settings that the library recommends for short jobs.
    tuned_worker: list[str]
    default_worker: list[str]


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


def wait_until_at_most(jobs: int, broker: Broker) -> tuple[float, int]:
    """Returns the time at which at most so many jobs were unfinished, and their exact number."""
    return eventually(
        lambda: (time.monotonic(), left) if (left := broker.unfinished()) <= jobs else None,
        f"at most {jobs} jobs are unfinished",
        timeout=TIMEOUT,
        interval=POLL_INTERVAL,
        ignore=(OSError, redis.RedisError),
    )


@contextmanager
def muster(binary: str, directory: Path) -> Iterator[Broker]:
    def unfinished() -> int:
        queues = cluster.call("QueueService/ListQueues").get("queues", [])
        return sum(int(queue.get(state, 0)) for queue in queues for state in ("available", "running"))

    with Cluster(directory, listeners=(), binary=binary) as cluster:
        broker = Broker({"MUSTER_ADDRESS": cluster.url(1)}, unfinished)
        wait_until_at_most(0, broker)
        cluster.call("TenantService/CreateTenant", tenant={"name": "quiet"})
        yield broker


@contextmanager
def redis_server(command: list[str], unfinished: Callable[[redis.Redis], int], directory: Path) -> Iterator[Broker]:
    port = free_port()
    options = ["--bind", "127.0.0.1", "--port", str(port), "--dir", str(directory)]
    with process(command + options, directory / "server.log"), redis.Redis("127.0.0.1", port) as client:
        broker = Broker({"REDIS_PORT": str(port)}, lambda: unfinished(client))
        wait_until_at_most(0, broker)
        yield broker


def systems(server: str, redis_binary: str, *, synced: bool) -> list[tuple[System, System]]:
    """Returns each SDK together with the system that it is compared with. `synced` applies to BullMQ's Redis."""
    python = sys.executable
    muster_worker = [python, "-m", "muster", "work", "muster_app:app"]
    celery = [python, "-m", "celery", "--app", "celery_app", "worker"]
    bullmq_redis = [redis_binary, *(["--appendonly", "yes", "--appendfsync", "always"] if synced else [])]
    return [
        (
            System(
                "Muster, Python",
                lambda directory: muster(server, directory),
                [python, "muster_app.py"],
                [*muster_worker, "--concurrency=100", "--prefetch=400"],
                [*muster_worker, "--tenant=*"],
            ),
            System(
                "Celery on Redis",
                lambda directory: redis_server(
                    [redis_binary], lambda r: r.llen("celery") + r.hlen("unacked"), directory
                ),
                [python, "celery_app.py"],
                [*celery, "--prefetch-multiplier=64", "--without-gossip", "--without-mingle", "--without-heartbeat"],
                celery,
            ),
        ),
        (
            System(
                "Muster, TypeScript",
                lambda directory: muster(server, directory),
                ["node", "muster.mjs"],
                ["node", "muster.mjs", "work", "tuned"],
                ["node", "muster.mjs", "work"],
            ),
            System(
                "BullMQ on Redis" + (", appendfsync always" if synced else ""),
                lambda directory: redis_server(
                    bullmq_redis, lambda r: r.llen("bull:q:wait") + r.llen("bull:q:active"), directory
                ),
                ["node", "bullmq.mjs"],
                ["node", "bullmq.mjs", "work", "tuned"],
                ["node", "bullmq.mjs", "work"],
            ),
        ),
    ]


def fill(system: System, broker: Broker, jobs: int) -> None:
    """Enqueues a backlog."""
    command = [*system.producer, "fill", str(jobs)]
    subprocess.run(command, cwd=HERE, env=os.environ | broker.environment, check=True, timeout=TIMEOUT + jobs / 500)
    if (queued := broker.unfinished()) != jobs:
        raise RuntimeError(f"{system.name} has {queued} jobs; expected {jobs}")
