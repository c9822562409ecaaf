"""A no-op Celery task, with the settings that Celery's optimisation guide recommends for short tasks."""

import os
import sys

from celery import Celery

app = Celery(broker=f"redis://127.0.0.1:{os.environ['REDIS_PORT']}")
app.conf.update(task_ignore_result=True, worker_prefetch_multiplier=64, worker_disable_rate_limits=True)


@app.task(name="noop")
def noop() -> None:
    """Does nothing."""


if __name__ == "__main__":
    with app.producer_or_acquire() as producer:
        for _ in range(int(sys.argv[1])):
            noop.apply_async(producer=producer)
