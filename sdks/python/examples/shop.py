"""A shop that charges an order in the background and then sends a receipt.

Start a worker with `python -m muster work shop:app`, and place an order with `python shop.py`.
"""

import logging
import sqlite3
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path

import muster

app = muster.App()
log = logging.getLogger("shop")


@dataclass
class Item:
    name: str
    cents: int


@app.resource
def ledger() -> Iterator[sqlite3.Connection]:
    with closing(sqlite3.connect("ledger.db", check_same_thread=False, isolation_level=None)) as database:
        database.execute("CREATE TABLE IF NOT EXISTS payments (order_id INTEGER PRIMARY KEY, cents INTEGER)")
        yield database


@app.job("order.charge", timeout="2m", max_attempts=5)
def charge(order: int, items: list[Item]) -> int:
    cents = sum(item.cents for item in items)
    if cents <= 0:
        raise muster.Permanent("there is nothing to charge")
    # An attempt can run more than once, so the write is idempotent.
    ledger.get().execute("INSERT OR IGNORE INTO payments VALUES (?, ?)", (order, cents))
    log.info("Charged %d cents for order %d", cents, order)
    send_receipt.on_success(order=order, cents=cents)
    return cents


@app.job("receipt.send", queue="mail")
def send_receipt(order: int, cents: int) -> str:
    receipt = Path(f"receipt-{order}.txt")
    receipt.write_text(f"Order {order}: ${cents / 100:.2f}\n")
    return receipt.name


if __name__ == "__main__":
    payment = charge.using(key="order-17").enqueue(order=17, items=[Item("tea", 350), Item("cup", 600)])
    print(f"Charged {payment.result(timeout='1m')} cents")
    for child in app.list_jobs(parent=payment.id):
        print(f"Wrote {app.handle(child.id).result(timeout='1m')}")
