"""Stop requests that reach a step, and steps that the handler does not await."""

import asyncio
import contextlib
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

import muster
from muster import _driver, _functions, testing
from muster._ops import Branch

STOPS = pytest.mark.parametrize(
    ("reason", "outcome"), [("shutdown", "handed_back"), ("lease_lost", "handed_back"), ("cancelled", "cancelled")]
)


def run(handler, middleware=None, **situation):
    app = muster.App()
    app.raw_handler("order")(handler)
    if middleware:
        app.middleware(middleware)
    attempt = testing.run(app, muster.NewJob("order"), check=False, **situation)
    return attempt.outcome, [step.name for step in attempt.timeline]


@STOPS
def test_thread_pool_cannot_succeed_without_its_steps(reason, outcome):
    def handler(job):
        with ThreadPoolExecutor(1) as threads:
            threads.submit(job.step, "first", lambda: job._stop(reason))
            threads.submit(job.step, "second", int)

    assert run(handler) == (outcome, ["first"])


@STOPS
def test_saga_compensates_only_after_a_cancellation(reason, outcome):
    async def handler(job):
        try:
            await job.astep("ship", lambda: job._stop(reason) or 1 / 0, record_errors=True)
        except Exception:
            await job.astep("refund", int)

    assert run(handler) == (outcome, ["refund"] if reason == "cancelled" else [])


@STOPS
def test_interrupted_wait_replaces_the_result(reason, outcome):
    def handler(job):
        timer = job.timer("rest", 1)
        job._stop(reason)
        with contextlib.suppress(muster.Stopped):
            timer.result()

    assert run(handler)[0] == outcome


def test_middleware_cannot_swallow_a_stop():
    def swallow(job):
        with contextlib.suppress(muster.Stopped):
            yield

    assert run(lambda job: job.step("ship", int), swallow, stop_reason="shutdown") == ("handed_back", [])


@pytest.mark.skipif(sys.version_info < (3, 11), reason="needs TaskGroup")
def test_kit_reports_a_stop_in_a_task_group():
    async def handler(job):
        async with asyncio.TaskGroup() as group:
            group.create_task(job.astep("ship", int))

    assert run(handler, stop_reason="shutdown") == ("handed_back", [])


@pytest.mark.parametrize(("second", "outcome"), [("refund", "cancelled"), ("ship", "succeeded")])
def test_cancellation_is_raised_once(second, outcome):
    async def handler(job):
        with contextlib.suppress(muster.Stopped):
            await job.astep("ship", int)
        await job.astep(second, int)

    assert run(handler, stop_reason="cancelled") == (outcome, [second])


def test_observed_cancellation_is_not_raised():
    async def handler(job):
        await job.astep("refund" if job.stop_reason else "ship", int)

    assert run(handler, stop_reason="cancelled") == ("succeeded", ["refund"])


def test_handler_succeeds_if_all_its_steps_complete():
    assert run(lambda job: job.step("last", lambda: job._stop("shutdown"))) == ("succeeded", ["last"])


def test_result_is_stored_if_a_stop_cancels_its_request(monkeypatch):
    call = _functions.call_with_capacity

    def slow_call(job, *arguments):
        if not job.stop_reason:
            job._stop("shutdown")
            job._task.cancel()
        for _ in range(20):
            yield Branch(int, lambda: asyncio.sleep(0))
        return (yield from call(job, *arguments))

    async def handler(job):
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.gather(job.astep("endless", asyncio.Event().wait), job.astep("charge", int))
        job.raise_if_stopped()

    monkeypatch.setattr(_functions, "call_with_capacity", slow_call)
    assert run(handler) == ("handed_back", ["charge"])


@pytest.mark.parametrize(
    ("divisor", "record_errors", "expected"),
    [
        (1, False, ("succeeded", ["rest", "mail"])),
        (0, False, ("retrying", ["rest"])),
        (0, True, ("dead", ["rest", "mail"])),
    ],
)
def test_success_waits_for_an_unawaited_step_but_not_for_a_wait(divisor, record_errors, expected):
    tasks = []

    async def mail():
        for _ in range(100):
            await asyncio.sleep(0)
        return 1 / divisor

    async def handler(job):
        timer = await job.atimer("rest", 1)
        tasks.extend(map(asyncio.create_task, [timer.aresult(), job.astep("mail", mail, record_errors=record_errors)]))

    assert (run(handler), len(tasks)) == (expected, 2)


def test_late_error_in_a_thread_only_logs_a_warning(monkeypatch, caplog):
    started, returned = threading.Event(), threading.Event()

    def assign(self, name, value):
        object.__setattr__(self, name, value)
        if name == "_exited_branch" and value:
            returned.set()

    def mail():
        started.set()
        assert returned.wait(10)
        return 1 / 0

    def handler(job):
        pool.submit(job.step, "mail", mail)
        assert started.wait(10)

    monkeypatch.setattr(_driver.Driver, "__setattr__", assign)
    with ThreadPoolExecutor() as pool:
        assert run(handler) == ("succeeded", [])
    assert "failed with ZeroDivisionError after the handler returned" in caplog.text


def test_error_that_the_handler_has_received_does_not_fail_the_attempt():
    async def handler(job):
        await asyncio.gather(job.astep("mail", lambda: 1 / 0), return_exceptions=True)

    assert run(handler) == ("succeeded", [])
