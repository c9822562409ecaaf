"""Produces each type of work at a steady rate until it receives SIGTERM. It exits if a call fails."""

import itertools
import os
import random
import signal
import threading
import time
from collections.abc import Callable
from concurrent.futures import FIRST_EXCEPTION, ThreadPoolExecutor, wait

import psycopg

import clicks
import muster
import orders
import reports
from ledger import record

PER_SECOND = 2
DETAILS_BYTES = 1_000
ROLLBACK_SHARE = 0.2
TENANTS = os.environ["SHOP_TENANTS"].split()

rng = random.Random(os.environ["SHOP_SEED"])
sqs, queue_url = clicks.connect()
stopped = threading.Event()


def new_order(order: str) -> muster.NewJob[None]:
    details = rng.randbytes(DETAILS_BYTES).hex()
    return orders.fulfil.using(tenant=rng.choice(TENANTS)).prepare(order=order, details=details)


def order(item: str) -> bool:
    orders.app.enqueue(new_order(item))
    return True


def sale(item: str) -> bool:
    """Adds an order through the outbox, in a transaction that is sometimes rolled back."""
    with psycopg.connect(os.environ["MUSTER_OUTBOX_DATABASE"]) as connection:
        orders.app.outbox(connection).enqueue(new_order(item))
        is_committed = rng.random() >= ROLLBACK_SHARE
        if not is_committed:
            connection.rollback()
    return is_committed


def user(item: str) -> bool:
    job = orders.app.enqueue(muster.NewJob("user.welcome", {"user": item}, tenant=rng.choice(TENANTS), max_crashes=20))
    # The signal arrives before, during or after the suspension.
    time.sleep(rng.random() / 10)
    job.signal("confirmed")
    return True


def report(item: str) -> bool:
    (reports.render.s(item) | reports.publish.s()).delay()
    return True


def click(item: str) -> bool:
    sqs.send_message(QueueUrl=queue_url, MessageBody=item)
    return True


def produce(submit: Callable[[str], bool]) -> None:
    for number in itertools.count():
        if stopped.wait(rng.expovariate(PER_SECOND)):
            return
        item = f"{submit.__name__}-{number}"
        if submit(item):
            record("accepted", item)


def main() -> None:
    signal.signal(signal.SIGTERM, lambda *_: stopped.set())
    with ThreadPoolExecutor(5) as threads:
        producers = [threads.submit(produce, submit) for submit in (order, sale, user, report, click)]
        wait(producers, return_when=FIRST_EXCEPTION)
        stopped.set()
    for producer in producers:
        producer.result()


if __name__ == "__main__":
    main()
