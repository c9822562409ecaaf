"""A durable function that reserves an order, has a TypeScript worker charge it, and ships it."""

import os

import muster
from ledger import record

app = muster.App(discover=False, timeout="2m")


def ship(order: str) -> None:
    if os.environ.get("MUSTER_BUILD") == "bad":
        raise KeyError("address")
    record("shipped", order)


# Workers are killed so often that a job can be interrupted several times.
@app.job("order.fulfil", max_attempts=2, max_crashes=20, backoff=muster.Backoff.fixed("1s"))
def fulfil(order: str, details: str) -> None:
    job = muster.current()
    job.step("reserve", lambda: record("reserved", order))
    job.call("charge", muster.NewJob("payment.charge", {"order": order}, limit_key="payments", max_crashes=20))
    job.sleep_for("cooling-off", "5s")
    job.step("ship", lambda: ship(order))
