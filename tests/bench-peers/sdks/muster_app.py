"""A no-op job for the Python SDK."""

import sys

import muster

app = muster.App()


@app.job("noop")
def noop() -> None:
    """Does nothing."""


if __name__ == "__main__":
    app.enqueue_many(noop.prepare() for _ in range(int(sys.argv[1])))
