"""The manual's examples of enqueueing jobs and of their options."""

import json
import urllib.request
from datetime import datetime
from decimal import Decimal

import pytest

import muster
from muster_harness import run_cli

app = muster.App()


@app.job("receipt.send", queue="mail")
def send_receipt(order: int) -> str:
    return f"receipt-{order}"


@app.job("newsletter.send", queue="newsletters", max_attempts=5, timeout="2m")
def send_newsletter(subscriber: int) -> None: ...


@app.job("invoice.send", queue="mail", timeout="2m")
def send_invoice(
    customer_id: str, amount: Decimal, due: datetime, note: str | None = None
) -> str:
    return f"{customer_id} owes {amount}"


@app.job("document.index")
def index(document: int, revision: int) -> int:
    return revision


@app.job("report.render")
def render(rows: list[str]) -> int:
    return len(rows)


@app.job("video.transcode")
def transcode(video: int) -> None: ...


@app.job("order.charge")
def charge(order: int, cents: int) -> None: ...


@app.job("orders.export")
def export_orders(customer: int) -> None: ...


applied = []


@app.job("account.update")
def update_account(account: int, change: str) -> None:
    apply_change(account, change, version=muster.current().sequence)


def apply_change(account, change, version):
    applied.append((change, version))


@pytest.fixture
def server(muster_server):
    muster_server.work(app)
    return muster_server


def cli(server, tmp_path, *arguments):
    return run_cli(tmp_path, *arguments, "--address", server.address)


def test_enqueue_and_wait(server):
    handle = send_receipt.enqueue(order=17)
    receipt = handle.result(timeout="30s")
    assert receipt == "receipt-17"


def test_idempotency_key(server):
    def enqueue():
        handle = send_receipt.using(key="receipt-for-order-17").enqueue(order=17)
        return handle.id

    assert enqueue() == enqueue()


def test_delay(server):
    handle = send_receipt.using(delay="10m", expires_in="1h").enqueue(order=17)
    server.advance("9m")
    assert handle.get().state == "scheduled"
    server.advance("1m")
    assert handle.get().state == "succeeded"


def test_many(server):
    orders = [1, 2, 3]
    handles = app.enqueue_many(send_receipt.prepare(order=order) for order in orders)
    assert [each.result("1m") for each in handles] == [f"receipt-{n}" for n in orders]


def test_defaults(server):
    handle = send_newsletter.using(max_attempts=2).enqueue(subscriber=7)
    assert (handle.get().queue, handle.get().max_attempts) == ("newsletters", 2)


def test_compression(server):
    rows = [
        "the same row"
    ] * 100_000  # Exceeds the payload limit unless it is compressed.
    handle = render.using(compress=True).enqueue(rows=rows)
    assert handle.result("1m") == len(rows)


def test_encryption(server, tmp_path, monkeypatch):
    run_cli(tmp_path, "keyring", "create", "keys.json")
    monkeypatch.chdir(tmp_path)
    app = muster.App(tenant="shop", keyring="keys.json")
    handle = server.connect(app).enqueue(muster.NewJob("note", {"text": "secret"}))
    assert b"secret" in handle.get().payload
    assert "secret" not in cli(
        server, tmp_path, "job", "get", handle.id, "--tenant", "shop"
    )


def test_tenant(server, tmp_path):
    cli(server, tmp_path, "tenant", "create", "acme")
    handle = send_receipt.using(tenant="acme").enqueue(order=17)
    assert handle.get().tenant == "acme"


def test_priority(server):
    handle = send_receipt.using(priority="high").enqueue(order=17)
    assert handle.get().priority == "high"


def test_labels_and_slots(muster_server):
    muster_server.work(app)
    handle = transcode.using(labels={"gpu": "a100"}, slots=4).enqueue(video=7)
    muster_server.drain()
    assert handle.get().state == "available"
    muster_server.work(app, labels={"gpu": "a100"})
    assert handle.wait("1m").state == "succeeded"


def test_limit_keys(server, tmp_path):
    cli(server, tmp_path, "limit", "set", "key", "eu-west", "--rate", "5/m")

    def enqueue():
        limited = charge.using(limit_keys={"stripe:acct_7": 1, "eu-west": 3}, cost=2)
        handle = limited.enqueue(order=17, cents=950)
        return handle

    handles = [enqueue(), enqueue()]
    server.drain()
    assert [handle.get().state for handle in handles] == ["succeeded", "available"]


def test_debounce(server):
    def edit(revision):
        unique = muster.Unique("document:17", on_conflict="debounce")
        debounced = index.using(unique=unique, delay="10s")
        handle = debounced.enqueue(document=17, revision=revision)
        return handle

    first, second = edit(1), edit(2)
    server.advance("10s")
    assert (first.id, first.result("1m")) == (second.id, 2)


def test_ordering(server):
    in_order = update_account.using(ordering_key="account:17", strict_order=True)
    in_order.enqueue(account=17, change="open")
    in_order.enqueue(account=17, change="deposit")
    server.drain()
    [(first, earlier), (second, later)] = applied
    assert (first, second) == ("open", "deposit")
    assert earlier < later


def test_tags(server):
    send_receipt.enqueue(order=16)
    tagged = send_receipt.using(tags=["vip"], metadata={"correlation_id": "order-17"})
    handle = tagged.enqueue(order=17)
    found = app.list_jobs(tag="vip")
    assert [job.id for job in found] == [handle.id]


def test_contract(server):
    payload = {"customer_id": "c-17", "amount": "19.90", "due": "2030-01-02T03:04:05Z"}
    handle = app.enqueue(muster.NewJob("invoice.send", payload))
    assert handle.result("1m") == "c-17 owes 19.90"


def test_watch_token(server):
    handle = export_orders.enqueue(customer=17)
    token = handle.watch_token(ttl="5m", allow_cancel=True).token
    request = urllib.request.Request(f"{server.address.split(',')[0]}/watch")
    request.add_header("Authorization", f"Bearer {token}")
    server.drain()
    with urllib.request.urlopen(request, timeout=60) as response:
        assert json.load(response)["state"] == "succeeded"
