"""The Python SDK's jobs and producers of the comparisons."""

import os
import sys
import time
from pathlib import Path

import muster

BATCH = 1_000

app = muster.App()


@app.job("noop")
def noop() -> None:
    """Does nothing."""


@app.job("quiet", tenant="quiet")
def quiet(due: float) -> None:
    """Records its start latency."""
    latency = time.time() - due
    with Path(os.environ["LATENCIES"]).open("a") as file:
        file.write(f"{latency}\n")


if __name__ == "__main__":
    if sys.argv[1] == "fill":
        for left in range(int(sys.argv[2]), 0, -BATCH):
            app.enqueue_many(noop.prepare() for _ in range(min(left, BATCH)))
    else:
        print("ready", flush=True)
        for line in sys.stdin:
            quiet.enqueue(due=float(line))
