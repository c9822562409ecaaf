"""The examples of the manual's testing guide."""

import threading

import pytest

import muster
from muster import testing

app = muster.App()
payments = {}
released = threading.Event()


def pay(cents, idempotency_key):
    if cents == 0:
        raise ValueError("the card is declined")
    if cents < 0:
        released.wait(60)
    return payments.setdefault(idempotency_key, "payment-17")


@app.job("receipt.send")
def send_receipt(order: int) -> None: ...


@app.job("order.charge")
def charge(order: int, cents: int) -> str:
    payment = muster.current().step("pay", lambda: pay(cents, f"order-{order}"))
    send_receipt.on_success(order=order)
    return payment


def checkout(order):
    charge.enqueue(order=order, cents=950)


@pytest.fixture(autouse=True)
def no_payments():
    payments.clear()


def test_charge():
    attempt = testing.run(app, charge.prepare(order=17, cents=950))
    assert attempt.steps == {"pay": "payment-17"}
    assert [child.kind for child in attempt.children] == ["receipt.send"]


def test_recorder():
    with testing.record(app) as sent:
        checkout(order=17)
        sent.assert_enqueued(charge, order=17)
        sent.run_all()
    assert len(payments) == 1


def test_checkout(muster_server):  # A pytest fixture that the SDK provides.
    muster_server.work(app)
    job = charge.enqueue(order=17, cents=950)
    muster_server.drain()
    assert job.get().state == "succeeded"


def test_time_travel(muster_server):
    muster_server.work(app)
    job = charge.enqueue(order=17, cents=0)  # Every attempt fails.
    muster_server.advance("1d")
    assert (job.get().state, job.get().attempts) == ("dead", 20)


def test_timeout(muster_server):
    muster_server.work(app)
    job = charge.using(timeout="1m", max_attempts=1).enqueue(order=17, cents=-1)
    muster_server.advance("2m", patience="200ms")
    released.set()
    assert job.get().history[0].outcome == "timed_out"


def test_fault(muster_server):
    muster_server.work(app)
    muster_server.inject("worker_crash", charge, step="pay", stored=False)
    job = charge.enqueue(order=17, cents=950)
    muster_server.drain()
    assert job.get().crashes == 1
    assert len(payments) == 1  # The step ran twice, with the same idempotency key.
