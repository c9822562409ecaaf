"""The manual's examples of children, batches, workflows, events and schedules."""

from datetime import datetime, timezone

import pytest

import muster

app = muster.App()
ran = []


@app.job("page.render")
def render_page(page: int) -> None:
    ran.append(page)


@app.job("document.split")
def split(pages: int) -> None:
    for page in range(pages):
        render_page.on_success(page=page)


@app.job("summary.send")
def send_summary() -> None:
    ran.append("summary")


@app.job("file.fetch")
def fetch(url: str) -> list[str]:
    if not url:
        raise muster.Permanent("no URL")
    return ["first", "second"]


@app.job("rows.load")
def load() -> int:
    rows = muster.current().parents["fetch"].result
    return len(rows)


@app.job("on-call.page")
def page_on_call() -> None:
    ran.append("alarm")


@app.job("receipt.send")
def send_receipt(order: int) -> None:
    ran.append(order)


@app.job("order.ship")
def ship(order: int) -> str:
    approval = muster.current().event.json()
    return f"approved by {approval['by']}"


@app.job("report.create")
def report() -> None:
    ran.append(muster.current().metadata["muster-scheduled-for"])


@pytest.fixture
def server(muster_server):
    ran.clear()
    muster_server.work(app)
    return muster_server


def test_children(server):
    split.enqueue(pages=3)
    server.drain()
    assert sorted(ran) == [0, 1, 2]


def test_batch(server):
    pages = range(3)
    batch = app.open_batch("import", on_success=send_summary.prepare())
    in_batch = render_page.using(batch=batch.id)
    app.enqueue_many(in_batch.prepare(page=page) for page in pages)
    batch.seal()
    server.drain()
    assert (sorted(ran[:3]), ran[3:]) == ([0, 1, 2], ["summary"])


@pytest.mark.parametrize("url", ["https://example.org/data.csv", ""])
def test_workflow(server, url):
    flow = muster.Workflow("import")
    flow.add("fetch", fetch.prepare(url=url))
    flow.add("load", load.prepare(), after=["fetch"])
    flow.add("alarm", page_on_call.prepare(), after={"fetch": "failed"})
    workflow = app.run_workflow(flow)
    server.drain()
    loaded = app.handle(workflow.get().jobs["load"].job_id).get()
    assert (loaded.result, ran) == ((2, []) if url else (None, ["alarm"]))


def test_event_rule(server):
    app.set_event_rule("receipt", event="order.paid", kind="receipt.send", queue="mail")
    app.publish("order.paid", {"order": 7}, id="payment-17")
    server.drain()
    assert ran == [7]


def test_wait_for_event(server):
    approved = muster.WaitFor("order.approved", "order-7", timeout="72h")
    handle = ship.using(wait_for=approved).enqueue(order=7)
    app.publish("order.approved", {"by": "Ada"}, key="order-7")
    assert handle.result("1m") == "approved by Ada"


@pytest.mark.muster_server(start_time=datetime(2030, 1, 1, tzinfo=timezone.utc))
def test_schedule(server):
    app.set_schedule(
        "nightly", report.prepare(), cron="0 2 * * *", zone="Europe/Berlin"
    )
    server.advance("2d")
    assert [tick[:16] for tick in ran] == ["2030-01-01T01:00", "2030-01-02T01:00"]
