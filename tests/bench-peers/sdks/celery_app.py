"""The Celery tasks and producers of the comparisons."""

import os
import sys
import time
from pathlib import Path

from celery import Celery

app = Celery(broker=f"redis://127.0.0.1:{os.environ['REDIS_PORT']}")
app.conf.update(task_ignore_result=True, worker_disable_rate_limits=True)


@app.task(name="noop")
def noop() -> None:
    """Does nothing."""


@app.task(name="quiet")
def quiet(due: float) -> None:
    """Records its start latency."""
    latency = time.time() - due
    with Path(os.environ["LATENCIES"]).open("a") as file:
        file.write(f"{latency}\n")


if __name__ == "__main__":
    with app.producer_or_acquire() as producer:
        if sys.argv[1] == "fill":
            for _ in range(int(sys.argv[2])):
                noop.apply_async(producer=producer)
        else:
            print("ready", flush=True)
            for line in sys.stdin:
                quiet.apply_async([float(line)], producer=producer)
