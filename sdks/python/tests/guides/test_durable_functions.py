"""The manual's examples of durable functions."""

from unittest.mock import Mock, call

import pytest

import muster
from muster import testing

app = muster.App()
mailer, agency, payments, carrier = Mock(), Mock(), Mock(), Mock()
FILES = {"a.txt": "jobs can wait", "b.txt": "no worker"}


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
def count_words(file: str) -> int:
    return len(FILES[file].split())


@app.job("text.total")
def total_words(files: list[str]) -> int:
    job = muster.current()
    children = [
        job.start(f"count-{file}", count_words.prepare(file=file)) for file in files
    ]
    return sum(job.gather(children))


@app.job("order.refund")
def refund(order: int) -> None:
    payments.refund_if_charged(key=f"order-{order}")


@app.job("order.fulfil", on_failure=refund)
def fulfil(order: int) -> str:
    job = muster.current()
    job.step("charge", lambda: payments.charge(order, key=f"order-{order}"))
    return job.step("ship", lambda: carrier.ship(order), attempts=5)


@app.job("post.likes")
def likes(post: int, count: int) -> None:
    job = muster.current()
    for _ in range(50):
        if job.receive("like", timeout="1h") is None:
            break
        count += 1
    else:
        job.continue_with(post=post, count=count)
    job.step("notify", lambda: mailer.send(f"Post {post} has {count} new likes"))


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
    assert total_words.enqueue(files=["a.txt", "b.txt"]).result("1m") == 5


def test_step_retries_and_failure_hook(server):
    payments.charge.return_value = None
    unknown = muster.Permanent("unknown address")
    carrier.ship.side_effect = [OSError("busy"), "parcel-1", unknown]
    shipped = fulfil.enqueue(order=17)
    server.advance("1m")
    assert shipped.result("1m") == "parcel-1"
    app.handle(fulfil.enqueue(order=18).wait("1m").on_failure).result("1m")
    payments.refund_if_charged.assert_called_once_with(key="order-18")


def test_entity(server):
    post = 17
    for user in [*range(51), 0]:
        start = likes.using(unique=muster.Unique(f"post:{post}")).prepare(post, count=0)
        app.signal_with_start(start, "like", signal_id=f"user-{user}")
    server.advance("2h")
    mailer.send.assert_called_with("Post 17 has 51 new likes")


def test_without_a_server():
    mailer.send.return_value = None
    job = review.prepare(expense=17)
    signals = {"approval": [{"by": "Ada"}]}
    assert testing.run(app, job, signals=signals).result == "approved by Ada"
    assert testing.run(app, job).result == "not reviewed in time"
