"""The pytest fixture and the context manager for `muster test-server`."""

import asyncio
import itertools
import logging
import os
import threading
from datetime import datetime, timedelta, timezone

import pytest

import muster
from muster.testing import Server, ServerError
from muster_harness import TIMEOUT, eventually

START = datetime(2030, 1, 1, tzinfo=timezone.utc)
pytestmark = pytest.mark.muster_server(start_time=START, timeout=TIMEOUT)


@pytest.fixture
def app():
    return muster.App(timeout=TIMEOUT, attempt_timeout=TIMEOUT)


@pytest.mark.parametrize(
    ("backoff", "delays"),
    [
        (muster.Backoff.exponential(1, "30d", jitter_percent=0), [2**number for number in range(19)]),
        (muster.Backoff.list(["5m", 0, timedelta(hours=8)]), [300, 0] + [8 * 3_600] * 17),
    ],
)
def test_twenty_retries(muster_server, app, backoff, delays):
    attempts = []

    @app.job("fail", max_attempts=20, backoff=backoff)
    def fail():
        attempts.append(muster_server.now)
        raise ConnectionError

    muster_server.work(app)
    handle = fail.enqueue()
    assert muster_server.drain().now == START
    assert handle.get().state == "retrying"
    muster_server.advance(2**19)
    assert [(later - earlier).total_seconds() for earlier, later in itertools.pairwise(attempts)] == delays
    assert handle.get().state == "dead"


def test_month_of_a_daily_schedule(muster_server, app):
    runs = []

    @app.job("export", isolate=True)
    async def export():
        runs.append(muster_server.now)

    app.schedule("nightly", export, cron="0 2 * * *")
    muster_server.work(app)
    status = muster_server.advance(to=START + timedelta(days=31))
    assert runs == [START + timedelta(days=day, hours=2) for day in range(31)]
    assert status.now == START + timedelta(days=31)


@pytest.mark.parametrize(
    ("fault", "options", "effects"),
    [
        ("lost_completion", {}, ["start", "pay", "start", "receipt"]),
        ("worker_crash", {"step": "pay"}, ["start", "pay", "start", "receipt"]),
        ("worker_crash", {"step": "pay", "stored": False}, ["start", "pay", "start", "pay", "receipt"]),
        ("duplicate_delivery", {}, ["start", "pay", "start", "pay", "receipt"]),
    ],
)
def test_fault(muster_server, app, fault, options, effects):
    seen = []

    @app.job("receipt")
    def receipt():
        seen.append("receipt")

    @app.job("charge")
    def charge():
        seen.append("start")
        muster.current().step("pay", lambda: seen.append("pay"))
        receipt.on_success()

    muster_server.work(app)
    muster_server.inject(fault, charge, **options)
    handle = charge.enqueue()
    [injected] = muster_server.drain().faults
    assert (handle.get().state, seen) == ("succeeded", effects)
    assert (injected.type, injected.kind, injected.remaining, injected.jobs) == (fault, "charge", 0, [handle.id])
    muster_server.clear_faults()
    assert muster_server.status().faults == []


def test_leader_change_and_timeout(muster_server, app):
    started = threading.Semaphore(0)

    @app.job("hang", timeout="1h", max_attempts=1)
    async def hang():
        started.release()
        await asyncio.Event().wait()

    muster_server.work(app)
    handle, leader = hang.enqueue(), muster_server.status().leader
    assert started.acquire(timeout=TIMEOUT)
    assert muster_server.change_leader().leader != leader
    assert started.acquire(timeout=TIMEOUT)
    muster_server.advance("1h", patience="100ms")
    assert [attempt.outcome for attempt in handle.get().history] == ["crashed", "timed_out"]


def test_servers_are_isolated_and_leave_nothing_behind(muster_server, cluster, tmp_path):
    cluster.cli("tenant", "create", "own")
    app = muster.App(address=cluster.address, tenant="own", timeout=TIMEOUT, attempt_timeout=TIMEOUT)
    events, threads = [], set(threading.enumerate())

    @app.resource
    def pool():
        yield "connection"
        events.append("closed")

    @app.job("sleep")
    def sleep():
        logging.warning("using %s", pool.get())
        try:
            muster.current().sleep("1h")
        finally:
            events.append("stopped")

    with Server() as server:
        server.work(app)
        handle = sleep.enqueue()
        log = eventually(lambda: [line for attempt in handle.get().history for line in attempt.log])
        assert log == ["WARNING root: using connection"]
        assert muster_server.connect(muster.Client(tenant="own", key="mst_unused")).list_jobs() == []
        process = server._process
    assert sorted(events) == ["closed", "stopped"]
    assert process._process.returncode == 0 and not os.path.exists(process._data)
    eventually(lambda: not [thread for thread in set(threading.enumerate()) - threads if "muster" in thread.name])
    # The application uses its own cluster again.
    assert app.list_jobs() == []
    with pytest.raises(ServerError, match="not running"):
        server.drain()


def test_errors(muster_server, app):
    for call, error, message in [
        (lambda: muster_server.work(app), muster.InvalidArgument, "app: has no handlers"),
        (lambda: muster_server.advance(), muster.InvalidArgument, "exactly one of by and to"),
        (lambda: muster_server.advance(-1), muster.InvalidArgument, "by: expected a duration between"),
        (lambda: muster_server.advance(to=datetime(2031, 1, 1)), muster.InvalidArgument, "to: .* time zone"),
        (lambda: muster_server.advance(to=START - timedelta(1)), ServerError, "to"),
        (lambda: muster_server.inject("worker_crash"), ServerError, "step"),
        (lambda: muster_server.inject("earthquake"), ServerError, "earthquake"),
    ]:
        with pytest.raises(error, match=message):
            call()
    assert muster_server.now == START

    app.job("nothing")(lambda: None)
    app.resource(lambda: 1 / 0)
    with pytest.raises(ZeroDivisionError):
        muster_server.work(app)


def test_binary_is_missing_or_fails(monkeypatch, tmp_path):
    binary = tmp_path / "muster"
    monkeypatch.setenv("MUSTER_BIN", str(binary))
    with pytest.raises(ServerError, match=r"MUSTER_BIN is .* not an executable file"), Server():
        pass
    monkeypatch.delenv("MUSTER_BIN")
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(ServerError, match="not on the PATH"), Server():
        pass
    binary.write_text("#!/bin/sh\necho 'unrecognized subcommand' >&2\nexit 2\n")
    binary.chmod(0o755)
    with pytest.raises(ServerError, match="did not start: unrecognized subcommand"), Server():
        pass
