"""A producer and a worker that run while a test disrupts the cluster."""

import threading
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager

from cluster import Client
from muster_harness import eventually
from processes import run

KIND = "load"


class Load:
    def __init__(self, client: Client) -> None:
        self.client = client
        self.acknowledged: dict[str, int] = {}
        self.stopping = threading.Event()
        self.tasks: list[Future[None]] = []

    def produce(self) -> None:
        # The command line retries internally, so every enqueue must succeed.
        while not self.stopping.wait(0.05):
            number = len(self.acknowledged) + 1
            job = run(*self.client.command("job", "enqueue", KIND, "--payload", str(number))).strip()
            self.acknowledged[job] = number

    def work(self) -> None:
        while not self.stopping.wait(0.2):
            self.client.work(KIND)

    def wait_for_progress(self) -> None:
        target = len(self.acknowledged) + 5

        def has_progressed() -> bool:
            for task in self.tasks:
                if task.done():
                    task.result()
            return len(self.acknowledged) >= target

        eventually(has_progressed, "five more jobs are acknowledged")


@contextmanager
def under_load(client: Client) -> Iterator[Load]:
    """Runs the load during the block, then checks that every acknowledged job succeeds with its own result."""
    load = Load(client)
    with ThreadPoolExecutor() as pool:
        load.tasks = [pool.submit(load.produce), pool.submit(load.work)]
        try:
            load.wait_for_progress()
            yield load
        finally:
            load.stopping.set()
    for task in load.tasks:
        task.result()
    results = {job: client.result(job) or client.complete(KIND, job) for job in load.acknowledged}
    assert results == load.acknowledged
