"""Handlers that process several jobs in one call."""

import asyncio
import threading
from uuid import UUID

import pytest

import muster
from muster import testing
from muster_harness import TIMEOUT, eventually


@pytest.fixture
def app():
    return muster.App()


@pytest.fixture
def insert(app):
    @app.job("insert", max_attempts=1)
    def insert(number: int, owner: UUID | None = None) -> int:
        raise AssertionError("workers call the group handler instead")

    return insert


def by_number(jobs):
    return sorted(jobs, key=lambda job: job.arguments["number"])


def test_each_job_of_a_full_group_has_its_own_outcome(muster_server, app, insert):
    @insert.group(size=3, wait="1h")
    def insert_all(jobs):
        succeeding, failing, _ = by_number(jobs)
        succeeding.succeed(len(jobs))
        failing.fail(KeyError("duplicate"))
        with pytest.raises(muster.MusterError, match="already has an outcome"):
            failing.succeed(0)

    muster_server.work(app)
    first, second, third = app.enqueue_many(insert.prepare(number) for number in range(3))
    assert first.result(TIMEOUT) == 3
    assert [handle.wait(TIMEOUT).error.type for handle in (second, third)] == ["KeyError", "NoOutcome"]


def test_incomplete_group_starts_after_the_wait_and_fails_together(muster_server, app, insert):
    @insert.group(size=10, wait="10ms")
    async def insert_all(jobs):
        raise ConnectionError("the database is down")

    muster_server.work(app)
    for handle in app.enqueue_many(insert.prepare(number) for number in range(2)):
        error = handle.wait(TIMEOUT).error
        assert (error.type, error.details.count("in insert_all")) == ("ConnectionError", 1)


def test_cancelled_job_lasts_until_the_handler_releases_it(muster_server, app, insert):
    groups, release = [], threading.Event()

    @insert.group(size=2, wait="1h")
    def insert_all(jobs):
        groups.append(by_number(jobs))
        release.wait(TIMEOUT)
        for job in jobs:
            job.succeed(job.arguments["number"])

    muster_server.work(app)
    handles = app.enqueue_many(insert.prepare(number) for number in range(2))
    [[cancelled, other]] = eventually(lambda: groups)
    handles[0].cancel(grace="1h")
    eventually(lambda: cancelled.context.stop_reason)
    assert other.context.stop_reason is None
    release.set()
    assert [handle.result(TIMEOUT) for handle in handles] == [0, 1]


def test_cancelled_jobs_leave_a_forming_group_and_cancel_a_running_one(muster_server, app, insert):
    groups, waiting = [], []

    @app.middleware
    def observe(job):
        waiting.append(job.id)
        yield

    @insert.group(size=2, wait="1h")
    async def insert_all(jobs):
        groups.append([job.arguments["number"] for job in by_number(jobs)])
        await asyncio.Event().wait()

    muster_server.work(app)
    for numbers in ([0], [1, 2]):
        handles = app.enqueue_many(insert.prepare(number) for number in numbers)
        eventually(lambda handles=handles: all(handle.id in waiting for handle in handles))
        eventually(lambda numbers=numbers: len(numbers) == 1 or groups)
        for handle in handles:
            handle.cancel(grace="1h")
        assert {handle.wait(TIMEOUT).state for handle in handles} == {"cancelled"}
    assert groups == [[1, 2]]


def test_unit_test_runs_a_group_of_one_without_waiting(app, insert):
    @insert.group(size=10, wait="1h")
    def insert_all(jobs):
        [job] = jobs
        job.succeed(job.arguments["owner"].int)

    assert testing.run(app, insert.prepare(1, UUID(int=7))).result == 7


def test_invalid_group_handler(app, insert):
    with pytest.raises(muster.InvalidArgument, match=r"^size: expected an integer between 1 and 10000, got 0"):
        insert.group(size=0, wait=1)(print)
    with pytest.raises(muster.InvalidArgument, match="is isolated"):
        app.job("alone", isolate=True)(lambda: None).group(size=2, wait=1)(print)
