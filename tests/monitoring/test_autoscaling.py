"""A controller starts and stops real workers, using the same request as the KEDA example."""

import json
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl, urlencode, urlsplit

import kubernetes_validate
import pytest

from cluster import Cluster, ClusterWithClock
from muster_harness import Process, eventually, fetch
from support import manifest

(TRIGGER,) = manifest("keda.yaml", "ScaledObject")["spec"]["triggers"]
URL = urlsplit(TRIGGER["metadata"]["url"])
PARAMETERS = dict(parse_qsl(URL.query))
SLOTS = int(PARAMETERS["slotsPerWorker"])

# All times are in seconds.
TARGET_WAIT = 10
RUN_TIME = 2
INTERVAL = 0.5
#: Like the HorizontalPodAutoscaler, the controller follows the highest advice within this window.
STABILIZATION = 2


class Controller:
    """Scales the workers of one queue, whose jobs have a kind of the same name."""

    def __init__(self, cluster: Cluster, queue: str) -> None:
        self._cluster, self.queue = cluster, queue
        self._key = cluster.cli("key", "create", "--role", "viewer").strip()
        self.workers: list[Process] = []
        #: The time and the number of workers of each advice.
        self.history: list[tuple[float, int]] = []

    def advice(self) -> Any:
        query = urlencode(PARAMETERS | {"queue": self.queue, "targetWait": f"{TARGET_WAIT}s"})
        # KEDA sends a GET request with no header other than this one. The Service routes it to any node.
        node = self._cluster.url(len(self.history) % 3 + 1)
        return json.loads(fetch(f"{node}{URL.path}?{query}", {"authorization": f"Bearer {self._key}"}))

    def reconcile(self) -> int:
        """Follows the advice, and returns the number of workers."""
        now = time.monotonic()
        value = self.advice()[TRIGGER["metadata"]["valueLocation"]]
        self.history.append((now, value // int(TRIGGER["metadata"]["targetValue"])))
        desired = max(workers for at, workers in self.history if at >= now - STABILIZATION)
        while len(self.workers) < desired:
            self.workers.append(self._cluster.start_worker(self.queue, SLOTS, "sleep", str(RUN_TIME)))
        while len(self.workers) > desired:
            self.workers.pop().terminate()
        return desired

    def peak(self) -> int:
        return max(workers for _, workers in self.history)

    def activity(self) -> Any:
        return self._cluster.call("MonitoringService/QueryStats", queue=self.queue)["groups"][0]["total"]

    def reconcile_until_succeeded(self, jobs: int) -> None:
        def step() -> bool:
            self.reconcile()
            return int(self.activity().get("succeeded", 0)) >= jobs

        eventually(step, f"{jobs} jobs have succeeded", interval=0.2)


def ticks(count: int) -> Iterator[int]:
    """Paces the load. A slow step does not lower its average rate."""
    start = time.monotonic()
    for tick in range(count):
        time.sleep(max(0, start + tick * INTERVAL - time.monotonic()))
        yield tick


def test_controller_meets_the_target_through_a_spike(cluster: Cluster) -> None:
    controller = Controller(cluster, "mail")
    assert controller.reconcile() == 0

    # The spike of 10 jobs/s needs 20 slots. With the one worker that suffices before it, jobs would wait for 36 s.
    load = [1] * 8 + [5] * 24
    for tick in ticks(len(load)):
        cluster.enqueue("mail", "mail", load[tick])
        controller.reconcile()
    controller.reconcile_until_succeeded(sum(load))

    activity = controller.activity()
    assert float(activity["wait"]["max"].removesuffix("s")) <= TARGET_WAIT, controller.history
    assert 20 <= controller.peak() * SLOTS <= 60, controller.history
    assert int(activity["started"]) == sum(load), "a job ran more than once"

    eventually(lambda: controller.reconcile() < controller.peak(), "the controller has scaled down")


def test_controller_scales_to_zero_within_two_idle_minutes(tmp_path: Path) -> None:
    with ClusterWithClock(tmp_path) as cluster:
        controller = Controller(cluster, "mail")
        cluster.enqueue("mail", "mail", 1)
        controller.reconcile_until_succeeded(1)
        (worker,) = controller.workers
        assert controller.advice()["workers"] == 1, "a gap between two jobs must not stop the last worker"

        fetch(f"{cluster.control}/advance", {"content-type": "application/json"}, b'{"by": "2m"}')
        assert controller.advice()["workers"] == 0
        eventually(lambda: controller.reconcile() == 0, "the controller has stopped the worker")
        assert worker.wait() == 0


def test_advice_does_not_exceed_a_concurrency_limit(cluster: Cluster) -> None:
    controller = Controller(cluster, "reports")
    cluster.cli("limit", "set", "queue", "reports", "--concurrency", str(2 * SLOTS))
    cluster.enqueue("reports", "reports", 200)
    controller.reconcile_until_succeeded(2 * SLOTS)
    assert controller.peak() == 2
    assert controller.advice()["limited"]

    cluster.cli("limit", "set", "queue", "reports", "--unlimited")
    assert controller.advice()["workers"] > 10
    for worker in controller.workers:
        worker.terminate()


def test_paused_queue_needs_no_workers(cluster: Cluster) -> None:
    controller = Controller(cluster, "exports")
    cluster.cli("queue", "pause", "exports")
    cluster.enqueue("exports", "exports", 200)
    assert controller.reconcile() == 0
    assert controller.advice()["limited"]

    cluster.cli("queue", "resume", "exports")
    assert controller.advice()["workers"] > 0


def test_jobs_that_the_workers_do_not_accept_need_no_workers(cluster: Cluster) -> None:
    controller = Controller(cluster, "render")
    job = {"queue": "render", "kind": "render", "requiredLabels": {"gpu": "yes"}}
    cluster.call("JobService/EnqueueMany", jobs=[job] * 200, allOrNothing=True)
    assert controller.reconcile() == 1, "only a running worker shows which labels the workers have"
    eventually(lambda: controller.advice()["workers"] == 0, "the worker has turned out to lack the label")

    cluster.enqueue("render", "render", 1)
    controller.reconcile_until_succeeded(1)
    controller.reconcile()
    assert controller.peak() == 1
    for worker in controller.workers:
        worker.terminate()


@pytest.mark.parametrize("version", ["1.28", "1.37"])
def test_hpa_example_matches_the_kubernetes_schema(version: str) -> None:
    kubernetes_validate.validate(manifest("hpa.yaml", "HorizontalPodAutoscaler"), version, strict=True)
