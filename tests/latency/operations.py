"""The measured operations. Each returns latencies in seconds."""

import contextlib
import http.client
import json
import random
import subprocess
import sys
import threading
import time
import uuid
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from muster_harness import TIMEOUT, Cluster, environment

CALLERS = 40
#: The default concurrency of a Python worker.
SLOTS = 16
#: The longest random pause of a caller. Without it, the calls would arrive together and share every request.
PAUSE_MAX = 0.02


class Node:
    """Calls one node's JSON and SQS APIs, with one connection per thread, for `seconds` per measurement."""

    def __init__(self, cluster: Cluster, node: int, seconds: float) -> None:
        self.cluster, self.node, self.seconds = cluster, node, seconds
        self._local = threading.local()

    def call(self, method: str, **message: object) -> Any:
        return self._post("api", f"/muster.v1.{method}", {"content-type": "application/json"}, message)

    def sqs(self, action: str, **message: object) -> Any:
        headers = {"content-type": "application/x-amz-json-1.0", "x-amz-target": f"AmazonSQS.{action}"}
        return self._post("sqs", "/", headers, message)

    def _post(self, listener: str, path: str, headers: dict[str, str], message: object) -> Any:
        connections = vars(self._local)
        if listener not in connections:
            port = self.cluster.ports[listener][self.node]
            connections[listener] = http.client.HTTPConnection("127.0.0.1", port, timeout=TIMEOUT)
        connections[listener].request("POST", path, json.dumps(message).encode(), headers)
        response = connections[listener].getresponse()
        body = response.read()
        if response.status != 200:
            raise RuntimeError(f"{path} failed with {response.status}: {body!r}")
        return json.loads(body)

    def fill(self, kind: str, jobs: int) -> None:
        for _ in range(0, jobs, 1000):
            job = {"kind": kind, "queue": kind, "payload": {"json": {}}}
            self.call("JobService/EnqueueMany", jobs=[job] * 1000)

    def repeat(self, operation: Callable[[], object], until: Callable[[], bool] | None = None) -> list[float]:
        end, latencies = time.monotonic() + self.seconds, []
        while not (until() if until else time.monotonic() > end):
            time.sleep(random.uniform(0, PAUSE_MAX))
            start = time.monotonic()
            operation()
            latencies.append(time.monotonic() - start)
        return latencies

    def enqueue(self) -> None:
        self.call("JobService/Enqueue", job={"kind": "load", "queue": "load"})

    @contextlib.contextmanager
    def under_load(self) -> Iterator[None]:
        stop = threading.Event()
        with ThreadPoolExecutor(CALLERS) as pool:
            callers = [pool.submit(self.repeat, self.enqueue, stop.is_set) for _ in range(CALLERS)]
            try:
                yield
            finally:
                stop.set()
        for caller in callers:
            caller.result()


def enqueue(node: Node) -> list[float]:
    return node.repeat(node.enqueue)


def read(node: Node) -> list[float]:
    job = node.call("JobService/Enqueue", job={"kind": "read"})["job"]["id"]
    return node.repeat(lambda: node.call("JobService/GetJob", id=job))


def fetch(node: Node) -> list[float]:
    node.fill("fetch", 1000)
    return node.repeat(lambda: node.call("WorkerService/FetchJobs", kinds=[{"kind": "fetch"}], wait="0s")["jobs"])


def receive(node: Node) -> list[float]:
    url = node.sqs("CreateQueue", QueueName=uuid.uuid4().hex)["QueueUrl"]
    entries = [{"Id": str(number), "MessageBody": "{}"} for number in range(10)]
    with ThreadPoolExecutor(CALLERS) as pool:
        list(pool.map(lambda _: node.sqs("SendMessageBatch", QueueUrl=url, Entries=entries), range(100)))
    return node.repeat(lambda: node.sqs("ReceiveMessage", QueueUrl=url)["Messages"])


def slot(node: Node) -> list[float]:
    """Measures the time between two jobs in one slot of a worker whose handler returns immediately."""
    node.fill("slot", 5000)
    command = [sys.executable, "-m", "muster", "work", "worker:app", "--log-level=warning"]
    variables = environment() | {"MUSTER_ADDRESS": node.cluster.url(node.node)}
    with subprocess.Popen(command, cwd=Path(__file__).parent, env=variables, stdout=subprocess.PIPE) as worker:
        assert worker.stdout
        starts: list[float] = []
        for line in worker.stdout:
            starts.append(float(line))
            if starts[-1] - starts[0] > node.seconds or len(starts) == 4000:
                break
        worker.terminate()
        worker.communicate(timeout=TIMEOUT)
    starts.sort()
    return [later - earlier for earlier, later in zip(starts, starts[SLOTS:], strict=False)]


OPERATIONS = {operation.__name__: operation for operation in (enqueue, read, fetch, receive, slot)}
