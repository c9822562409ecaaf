"""A worker with the default settings that prints the time at which each job starts."""

import time

import muster

app = muster.App(discover=False)


@app.job("slot", queue="slot")
async def start() -> None:
    print(time.monotonic(), flush=True)
