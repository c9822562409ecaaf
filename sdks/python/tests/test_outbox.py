"""The outbox helpers, with PostgreSQL and the relay. The Django tests are in django_tasks."""

import asyncio
import contextlib
from datetime import datetime, timezone

import psycopg
import pytest
import sqlalchemy
from sqlalchemy.ext import asyncio as async_sqlalchemy
from sqlalchemy.orm import Session, scoped_session, sessionmaker

import jobs
import muster
import muster.testing
from muster_harness import TIMEOUT, eventually, run_cli

pytestmark = pytest.mark.usefixtures("shared_worker")


@pytest.fixture
def connection(postgres):
    with psycopg.connect(postgres.url) as connection:
        yield connection


def engine(postgres, create=sqlalchemy.create_engine):
    return create(postgres.url.replace("postgresql:", "postgresql+psycopg:"), poolclass=sqlalchemy.NullPool)


def assert_only_committed_job_runs(committed, rolled_back):
    # The relay sends rows in order, and the rolled-back row was inserted first.
    assert committed.result(TIMEOUT) == 3
    with pytest.raises(muster.NotFound):
        rolled_back.get()


CONNECTIONS = {
    "psycopg": lambda postgres: psycopg.connect(postgres.url, cursor_factory=psycopg.RawCursor),
    "connection": lambda postgres: engine(postgres).connect(),
    "session": lambda postgres: Session(engine(postgres)),
    "scoped session": lambda postgres: contextlib.closing(scoped_session(sessionmaker(engine(postgres)))),
}


@pytest.mark.parametrize("name", CONNECTIONS)
def test_commit_and_rollback(app, postgres, name):
    with CONNECTIONS[name](postgres) as connection:
        rolled_back = app.outbox(connection).enqueue(jobs.add.prepare(a=1))
        connection.rollback()
        committed = app.outbox(connection).enqueue(jobs.add.prepare(a=2))
        with pytest.raises(muster.WaitTimeout, match="check that its transaction committed"):
            committed.wait(0)
        connection.commit()
    assert_only_committed_job_runs(committed, rolled_back)


@pytest.mark.parametrize("name", ["psycopg", "connection", "session"])
def test_async_commit_and_rollback(app, postgres, name):
    async def main():
        if name == "psycopg":
            manager = await psycopg.AsyncConnection.connect(postgres.url)
        else:
            bind = engine(postgres, async_sqlalchemy.create_async_engine)
            manager = bind.connect() if name == "connection" else async_sqlalchemy.AsyncSession(bind)
        async with manager as connection:
            outbox = app.outbox(connection)
            with pytest.raises(muster.InvalidArgument, match="use aenqueue"):
                outbox.enqueue(jobs.add.prepare(a=0))
            rolled_back = await outbox.aenqueue(jobs.add.prepare(a=1))
            await connection.rollback()
            committed = await outbox.aenqueue(jobs.add.prepare(a=2))
            await connection.commit()
        return committed, rolled_back

    assert_only_committed_job_runs(*asyncio.run(main()))


def test_options_have_the_same_effect_as_in_a_direct_enqueue(app, connection, queue):
    job = jobs.stages.using(
        queue=queue,
        priority="high",
        version=2,
        run_at=datetime(2031, 1, 1, microsecond=5_000, tzinfo=timezone.utc),
        max_attempts=7,
        backoff=muster.Backoff.linear("1.5s", "1m"),
        timeout="90s",
        labels={"zone": "a"},
        metadata={"quote": "'); -- %s :name \\u0000 é🙂"},
        tags=["a", "b"],
        limit_keys={"payments": 2},
        on_cancel=jobs.add.prepare(a=1),
        compress=True,
    ).prepare("word" * 100)
    relayed, direct = app.outbox(connection).enqueue(job), app.enqueue(job)
    connection.commit()
    eventually(lambda: len(app.list_jobs(queue=queue)) == 2)
    messages = [handle.get()._message for handle in (relayed, direct)]
    for message in messages:
        # The field on_cancel has only the id of the cleanup job.
        for field in ("id", "on_cancel", "enqueued_at", "changed_index"):
            message.ClearField(field)
    assert str(messages[0]) == str(messages[1])


def test_bulk_insert_keeps_its_order(app, connection, queue):
    add = jobs.add.using(queue=queue, ordering_key="order-17")
    # Jobs with and without a tenant need different statements, and so does each group of 1,000 jobs.
    prepared = [add.using(tenant="default").prepare(a=0), *(add.prepare(a=number) for number in range(1, 1_100))]
    handles = app.outbox(connection).enqueue_many(prepared)
    rows = connection.execute("SELECT id::text FROM muster_outbox WHERE options->>'queue' = %s ORDER BY seq", [queue])
    assert [id for (id,) in rows] == [handle.id for handle in handles]
    connection.commit()
    eventually(lambda: len(app.list_jobs(queue=queue, limit=2_000)) == len(handles))
    assert app.cancel_jobs(handle.id for handle in handles) == len(handles)


def test_encrypted_job_with_an_idempotency_key(app, connection, start_worker, queue, tmp_path):
    keyring = str(tmp_path / "keyring")
    run_cli(tmp_path, "keyring", "create", keyring)
    app.configure(keyring=keyring)
    job = jobs.add.using(queue=queue, key=queue).prepare(a=4711)
    handle = app.outbox(connection).enqueue(job)
    [(payload,)] = connection.execute("SELECT options->'payload' FROM muster_outbox WHERE id = %s", [handle.id])
    assert "encrypted" in payload["content_type"]
    connection.commit()
    start_worker(MUSTER_KEYRING=keyring)
    assert handle.result(TIMEOUT) == 4712
    assert app.enqueue(job).id == handle.id


def test_table_and_tenant(app, postgres, connection):
    postgres.execute("CREATE SCHEMA shop")
    postgres.create_outbox("--table", "shop.jobs", "--tenant", "of-table")
    for client, job in [
        (app, jobs.add),
        (app, jobs.add.using(tenant="of-job")),
        (muster.Client(tenant="of-client"), jobs.add),
    ]:
        client.outbox(connection, table="shop.jobs").enqueue(job.prepare(a=1))
    tenants = connection.execute("SELECT tenant FROM shop.jobs ORDER BY seq").fetchall()
    assert tenants == [("of-table",), ("of-job",), ("of-client",)]


def test_bad_input_leaves_the_transaction_usable(app, postgres, connection):
    valid = jobs.add.prepare(a=2)
    outbox = app.outbox(connection)
    for call, message in [
        (lambda: app.outbox(engine(postgres)), "connection: expected a psycopg 3 connection.*got Engine"),
        (lambda: app.outbox(postgres.url), "got str$"),
        (lambda: app.outbox(connection, table='jobs"; --'), "table: expected NAME or SCHEMA.NAME"),
        (lambda: outbox.enqueue_many([valid, jobs.add]), "job: expected a muster.NewJob"),
        (lambda: outbox.enqueue_many([valid, muster.NewJob("add", tags=["\0"])]), r"tags: .* U\+0000"),
        (lambda: asyncio.run(outbox.aenqueue(valid)), "the connection is not async"),
    ]:
        with pytest.raises(muster.InvalidArgument, match=message):
            call()
    assert outbox.enqueue_many([]) == []
    assert connection.info.transaction_status == psycopg.pq.TransactionStatus.IDLE
    with pytest.raises(psycopg.errors.UndefinedTable):
        app.outbox(connection, table="missing").enqueue(valid)


def test_recorded_instead_of_inserted(app, connection):
    with muster.testing.record(app, inline=True) as sent:
        assert app.outbox(connection).enqueue(jobs.add.prepare(a=2)).result(0) == 3
    sent.assert_enqueued(jobs.add, a=2)
    assert connection.info.transaction_status == psycopg.pq.TransactionStatus.IDLE


def test_credentials_without_a_tenant_cause_one_warning(connection, caplog):
    for settings, warnings in [({}, 0), ({"key": "mst_a", "tenant": "shop"}, 0), ({"key": "mst_a"}, 1)]:
        muster.Client(**settings).outbox(connection).enqueue_many([jobs.add.prepare(a=1)] * 2)
        connection.rollback()
        assert caplog.text.count("the table's default tenant") == warnings


def test_batch_is_sealed_after_its_rows(app, connection):
    batch, outbox = app.open_batch("import"), app.outbox(connection)
    handle = outbox.enqueue(jobs.add.using(batch=batch.id).prepare(a=2))
    outbox.seal(batch)
    connection.commit()
    batch.wait(TIMEOUT)
    assert handle.result(TIMEOUT) == 3


def test_batch_is_sealed_in_the_tenant_of_its_handle(app, connection):
    batch = muster.Client(tenant="shop").batch(app.open_batch("import").id)
    app.outbox(connection).seal(batch)
    rows = connection.execute("SELECT tenant FROM muster_outbox").fetchall()
    connection.rollback()
    assert ("shop",) in rows
