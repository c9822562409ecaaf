"""The manual's examples of durable functions."""

from unittest.mock import Mock, call

import pytest

import muster
from muster import testing

app = muster.App()
mailer, agency = Mock(), Mock()


@app.job("expense.review")
def review(expense: int) -> str:
    job = muster.current()
    job.step("ask", lambda: mailer.send(f"Please review {expense} (job {job.id})"))
    signal = job.receive("approval", timeout="3d")
    if signal is None:
        return "not reviewed in time"
    job.sleep_for("cooling-off", "1d")
    return f"approved by {signal.json()['by']}"


@app.job("order.hold")
def hold(order: int) -> bool:
    job = muster.current()
    first = job.race([job.listen("paid"), job.timer("limit", "1h")])
    return first.name == "paid"


@app.job("trip.book")
def book(item: str, city: str) -> str:
    if (item, city) == ("car", "Atlantis"):
        raise muster.Permanent("sold out")
    return item


@app.job("trip.cancel")
def cancel(booking: str) -> None:
    agency.cancel(booking)


@app.job("trip.plan")
def plan(city: str) -> list[str]:
    job = muster.current()
    bookings: list[str] = []
    try:
        for item in ("flight", "hotel", "car"):
            booking = job.call(f"book-{item}", book.prepare(item=item, city=city))
            bookings.append(booking)
    except muster.ChildFailed:
        for booking in reversed(bookings):
            job.call(f"cancel-{booking}", cancel.prepare(booking=booking))
        raise
    return bookings


@app.job("text.count")
def count_words(text: str) -> int:
    return len(text.split())


@app.job("text.total")
def total_words(texts: list[str]) -> int:
    job = muster.current()
    children = [
        job.start(f"count-{index}", count_words.prepare(text=text))
        for index, text in enumerate(texts)
    ]
    return sum(job.gather(children))


@pytest.fixture
def server(muster_server):
    mailer.send.return_value = None
    muster_server.work(app)
    return muster_server


def test_approval(server):
    decided, ignored = review.enqueue(expense=17), review.enqueue(expense=18)
    job_id = decided.id
    server.advance("2d")
    app.handle(job_id).signal("approval", {"by": "Ada"})
    server.advance("1d")
    assert decided.get().result == "approved by Ada"
    assert ignored.get().result == "not reviewed in time"


def test_race():
    assert testing.run(app, hold.prepare(order=17), signals={"paid": [{}]}).result
    assert not testing.run(app, hold.prepare(order=17)).result


def test_saga(server):
    assert plan.enqueue(city="Lisbon").result("1m") == ["flight", "hotel", "car"]
    assert plan.enqueue(city="Atlantis").wait("1m").state == "dead"
    assert agency.cancel.call_args_list == [call("hotel"), call("flight")]


def test_fan_out(server):
    assert total_words.enqueue(texts=["jobs can wait", "no worker"]).result("1m") == 5


def test_without_a_server():
    mailer.send.return_value = None
    job = review.prepare(expense=17)
    signals = {"approval": [{"by": "Ada"}]}
    assert testing.run(app, job, signals=signals).result == "approved by Ada"
    assert testing.run(app, job).result == "not reviewed in time"
