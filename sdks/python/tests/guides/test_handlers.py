"""The manual's examples of handlers."""

import functools
import logging
import sqlite3
from unittest.mock import Mock, call

import pytest

import muster

app = muster.App()
mailer, payments, storage, database, crm = (Mock() for _ in range(5))


class AddressInvalid(Exception):
    pass


class MailboxFull(Exception):
    pass


class TooManyRequests(Exception):
    pass


@app.job("text.measure")
def measure(text: str) -> int:
    return len(text)


@app.job("mail.send", max_attempts=5, backoff=muster.Backoff.linear("10s", "5m"))
def send_mail(to: str) -> None:
    try:
        mailer.send(to)
    except AddressInvalid as error:
        raise muster.Permanent("the address is invalid") from error
    except MailboxFull as error:
        raise muster.Retry("the mailbox is full", after="1h") from error


@app.job("customer.sync", limit_key="crm")
def sync_customer(customer: int) -> None:
    try:
        crm.update(customer)
    except TooManyRequests as error:
        raise muster.Throttled("crm", after="30s") from error


@app.job("files.archive", max_attempts=5)
def archive_files(paths: list[str]) -> None:
    job, errors = muster.current(), []
    for index, path in enumerate(paths):
        try:
            job.step(f"file-{index}", functools.partial(storage.archive, path))
        except OSError as error:
            errors.append(error)
    if errors:
        raise muster.Retry(f"{len(errors)} of {len(paths)} files failed") from errors[0]


@app.job("order.complete")
def complete_order(order: int) -> None:
    job = muster.current()
    payment = job.step("charge", lambda: payments.charge(order, key=f"order-{order}"))
    job.step("mail", lambda: mailer.send(payment))


@app.job("report.export", timeout="6h", heartbeat_timeout="1m")
def export(pages: int) -> None:
    job = muster.current()
    for page in range(job.resume(0), pages):
        job.raise_if_stopped()
        storage.write_page(page)
        job.checkpoint(page + 1)
        job.progress(page + 1, pages, unit="pages")


@app.job("rows.import")
def import_rows(rows: list[str]) -> None:
    muster.current().log(f"{len(rows)} rows read")
    logging.warning("Records of the logging module are stored too")


@app.job("balance.set")
def set_balance(account: int, cents: int) -> None:
    database.execute(
        "UPDATE accounts SET cents = :cents, fence = :fence"
        " WHERE id = :account AND fence <= :fence",
        {"account": account, "cents": cents, "fence": muster.current().fence},
    )


@app.job("invoice.create")
def create_invoice(order: int) -> None:
    storage.write_invoice(order)
    if not muster.current().is_replay:
        mailer.send(f"invoice-{order}")


@app.job("image.resize", version=2, versions=(1, 2))
def resize(image: str, width: int = 800) -> int:  # Version 1 has no width.
    return width


@app.job("row.insert")
def insert(name: str) -> int: ...  # Defines the arguments and the result.


@insert.group(size=100, wait="50ms")
def insert_all(jobs: list[muster.GroupedJob[int]]) -> None:
    ids = database.insert([job.arguments["name"] for job in jobs])
    for job, id in zip(jobs, ids, strict=True):
        job.succeed(id)


@app.job("file.summarise")
def summarise(key: str) -> int:
    return len(storage.read(key))


@app.job("order.charge")
def charge(order: int, cents: int) -> None: ...


@app.job("order.release")
def release_stock(order: int) -> None:
    storage.release(order)


@pytest.fixture
def server(muster_server):
    for mock in (mailer, payments, storage, database, crm):
        mock.reset_mock(return_value=True, side_effect=True)
    mailer.send.return_value = storage.archive.return_value = None
    muster_server.work(app)
    return muster_server


def test_worker(server):
    assert measure.enqueue(text="example").result("1m") == 7


def test_errors(server):
    mailer.send.side_effect = [OSError(), MailboxFull(), AddressInvalid()]
    handle = send_mail.enqueue(to="ada@example.org")
    server.advance("1h")
    assert (handle.get().state, handle.get().attempts) == ("retrying", 2)
    server.advance("10s")
    assert (handle.get().state, handle.get().attempts) == ("dead", 3)


def test_redrive(server):
    mailer.send.side_effect = [AddressInvalid(), None]
    job_id = send_mail.enqueue(to="ada@example.org").id
    server.drain()
    redriven = app.handle(job_id).redrive()
    assert redriven.wait("1m").state == "succeeded"


def test_throttling(server):
    crm.update.side_effect = [TooManyRequests(), None, None]
    sync_customer.enqueue(customer=1)
    server.drain()
    sync_customer.enqueue(customer=2)
    server.advance("29s")
    assert crm.update.call_count == 1
    server.advance("1s")
    assert crm.update.call_count == 3


def test_only_failed_items_are_retried(server):
    storage.archive.side_effect = [None, OSError(), None, None]
    archive_files.enqueue(paths=["a", "b", "c"])
    server.advance("1m")
    assert storage.archive.call_args_list == [call(path) for path in "abcb"]


def test_steps(server):
    payments.charge.return_value = "payment-17"
    mailer.send.side_effect = [OSError(), None]
    complete_order.enqueue(order=17)
    server.advance("1m")
    assert payments.charge.call_count == 1
    assert mailer.send.call_args_list == [call("payment-17")] * 2


def test_checkpoint(server):
    storage.write_page.side_effect = [None, OSError(), None, None]
    handle = export.enqueue(pages=3)
    server.advance("1m")
    assert storage.write_page.call_args_list == [call(page) for page in (0, 1, 1, 2)]
    assert handle.get().progress.done == 3


def test_log(server):
    first, second = import_rows.enqueue(rows=["a", "b"]).wait("1m").history[0].log
    assert first == "2 rows read"
    assert "stored too" in second


def test_fencing_token(server):
    job = set_balance.enqueue(account=17, cents=950).wait("1m")
    statement, values = database.execute.call_args.args
    assert values["fence"] == job.history[0].fence
    connection = sqlite3.connect(":memory:")
    connection.execute(
        "CREATE TABLE accounts AS SELECT 17 AS id, 0 AS cents, 0 AS fence"
    )
    assert connection.execute(statement, values).rowcount == 1
    stale = values | {"fence": values["fence"] - 1}
    assert connection.execute(statement, stale).rowcount == 0


def test_cancel(server):
    release = release_stock.prepare(order=17)
    handle = charge.using(delay="1h", on_cancel=release).enqueue(order=17, cents=950)
    handle.cancel(grace="10s")
    server.drain()
    assert handle.get().state == "cancelled"
    storage.release.assert_called_once_with(17)


def test_replay(server):
    job_id = create_invoice.enqueue(order=17).id
    server.drain()
    replayed = app.handle(job_id).replay()
    assert replayed.wait("1m").state == "succeeded"
    assert (storage.write_invoice.call_count, mailer.send.call_count) == (2, 1)


def test_versions(server):
    old = app.enqueue(muster.NewJob("image.resize", {"image": "a"}, version=1))
    new = resize.enqueue(image="a", width=200)
    assert (old.result("1m"), new.result("1m")) == (800, 200)


def test_group(server):
    database.insert.side_effect = lambda names: [len(name) for name in names]
    handles = app.enqueue_many(insert.prepare(name=name) for name in ("a", "bb"))
    assert [handle.result("1m") for handle in handles] == [1, 2]


def test_reference_to_large_data(server):
    objects, data = {}, b"x" * 20_000_000
    storage.write.side_effect, storage.read.side_effect = (
        objects.__setitem__,
        objects.get,
    )
    storage.write("uploads/17.csv", data)
    handle = summarise.enqueue(key="uploads/17.csv")
    assert handle.result("1m") == len(data)
