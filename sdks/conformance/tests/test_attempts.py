"""Starting and stopping attempts: rules 4, 7 to 9, 12, 15, 19 and 23."""

import json
import time

import pytest

from harness.faults import LEASE_LOST, NO_LEADER, Loss, Rejection
from harness.jobs import do, job, next_attempt


def test_rule_04_slots_return_only_when_the_handler_has_stopped(connect, gate):
    worker, session = connect(slots=4)
    wide = job(do("hold", str(gate)), slots=2)
    session.lease(wide)
    worker.event("started", wide)
    session.stop(wide, "LEASE_LOST")
    session.round_trip()
    session.expect_credits(4 + 1)
    gate.touch()
    session.expect_credits(4 + 1 + 2)


def test_rule_04_new_session_gets_only_the_free_slots(node, connect, gate):
    worker, session = connect(slots=4)
    running = job(do("hold", str(gate)))
    session.lease(running)
    worker.event("started", running)
    node.disconnect()
    session = node.next_session()
    session.expect_credits(3)
    gate.touch()
    session.expect_credits(4)


def test_rule_07_new_attempt_stops_the_earlier_one_and_waits_for_it(connect, gate):
    worker, session = connect()
    first = job(do("hold", str(gate)), do("wait"))
    second = job(id=first.id, attempt=2)
    session.lease(first)
    worker.event("started", first)
    session.lease(second)
    session.round_trip()
    gate.touch()
    assert session.outcome(second) == "succeeded"
    ended, started = worker.event("ended", first), worker.event("started", second)
    assert ended["stop"] == "lease_lost"
    assert worker.events.index(ended) < worker.events.index(started)
    assert session.reported(first) is None


def test_rule_08_lost_lease_stops_the_handler_without_a_report(connect):
    worker, session = connect(slots=1, prefetch=1)
    running, unstarted = job(do("wait")), job()
    session.lease(running, unstarted)
    worker.event("started", running)
    session.stop(unstarted, "LEASE_LOST")
    session.stop(running, "LEASE_LOST")
    assert worker.event("ended", running)["stop"] == "lease_lost"
    session.expect_credits(2 + 2)
    session.round_trip()
    assert len(session.reports) == 1
    assert not worker.printed("started", unstarted)


def test_rule_09_cancelled_handler_decides_the_outcome(connect):
    worker, session = connect()
    for last, outcome in [(do("error", "stopped"), "cancelled"), (do("return", "done"), "succeeded")]:
        running = job(do("wait"), last)
        session.lease(running)
        worker.event("started", running)
        session.stop(running, "CANCEL")
        assert session.outcome(running) == outcome
        assert worker.event("ended", running)["stop"] == "cancel"


def test_rule_09_unstarted_job_is_cancelled_immediately(connect):
    worker, session = connect(slots=1, prefetch=1)
    running, unstarted = job(do("wait")), job()
    session.lease(running, unstarted)
    worker.event("started", running)
    session.stop(unstarted, "CANCEL")
    assert session.outcome(unstarted) == "cancelled"
    session.expect_credits(2 + 1)
    assert not worker.printed("started", unstarted)


def test_rule_12_deadline_ignores_the_clock_of_the_cluster(connect):
    worker, session = connect()
    for skew in (-86_400, 86_400):
        timed = job(time_left={"seconds": 600}, deadline={"seconds": int(time.time()) + 600 + skew})
        leased_at = time.monotonic()
        session.lease(timed)
        time_left = worker.event("started", timed)["time_left"]
        assert 600 - (time.monotonic() - leased_at) <= time_left <= 600
    unlimited = job()
    session.lease(unlimited)
    assert worker.event("started", unlimited)["time_left"] is None


@pytest.mark.parametrize("limit", ["time_left", "heartbeat_timeout"])
def test_rule_12_job_that_waits_too_long_is_handed_back(connect, limit):
    worker, session = connect(slots=1, prefetch=1)
    running, waiting = job(do("wait")), job(**{limit: {"seconds": 2}})
    session.lease(running)
    worker.event("started", running)
    session.lease(waiting)
    assert session.outcome(waiting) == "preempted"
    assert not worker.printed("started", waiting)


@pytest.mark.parametrize("suspect", [False, True])
def test_rule_12_job_with_a_shared_limit_is_not_prefetched(connect, suspect):
    worker, session = connect(slots=1, prefetch=1)
    running, waiting = job(do("wait")), job(holds_shared_limit=True, suspect=suspect)
    session.expect_credits(2)
    session.lease(running)
    worker.event("started", running)
    session.lease(waiting)
    assert session.outcome(waiting) == "preempted"
    session.stop(running, "CANCEL")
    session.expect_credits(2 + 1)
    session.round_trip()
    session.expect_credits(2 + 2)
    assert not worker.printed("started", waiting)


def test_rule_12_time_elapses_while_a_job_waits_for_a_slot(connect):
    worker, session = connect(slots=1, prefetch=1)
    waiting = job(time_left={"seconds": 600})
    session.lease(job(do("sleep", 1000)), waiting)
    assert worker.event("started", waiting)["time_left"] < 599.5


def test_rule_15_step_is_stored_once_acknowledged_and_not_run_again(node, connect):
    worker, session = connect()
    node.keep_step.faults = [NO_LEADER]
    stepped = job(do("step", "old"), do("step", "new"), steps=[{"name": "old", "result": b'"stored"'}])
    assert session.run(stepped).HasField("succeeded")
    worker.event("ended", stepped)
    assert [event["name"] for event in worker.printed("step_ran")] == ["new"]
    assert [event["result"] for event in worker.printed("step_returned")] == ["stored", str(stepped.fence)]
    rejected, *_, accepted = node.keep_step.requests
    assert rejected == accepted
    assert (accepted.step.name, json.loads(accepted.step.result)) == ("new", str(stepped.fence))


def test_rule_15_step_does_not_return_unless_it_is_stored(node, connect):
    worker, session = connect()
    node.keep_step.always = LEASE_LOST
    assert session.run(job(do("step", "pay"))).HasField("failed")

    node.keep_step.always = Rejection("INVALID_ARGUMENT", "INVALID_FIELD")
    stepped = job(do("step", "pay"))
    failed = session.run(stepped).failed
    assert (getattr(failed.error, "class"), failed.not_retryable) == ("StepNotKept", True)
    worker.event("ended", stepped)
    assert not worker.printed("step_returned")


def test_rule_15_step_is_resent_after_a_lost_response(node, connect):
    worker, session = connect()
    node.keep_step.faults = [Loss.DISCONNECT]
    stepped = job(do("step", "pay"))
    session.lease(stepped)
    assert node.next_session().outcome(stepped) == "succeeded"
    worker.event("ended", stepped)
    assert len(worker.printed("step_ran")) == 1
    assert node.keep_step.requests[1] == node.keep_step.requests[0]


def test_rule_15_children_are_sent_only_with_a_success(node, connect):
    _, session = connect()
    assert session.run(job(do("child"), do("error", "failed"))).HasField("failed")
    children = session.run(job(do("child"), do("child"))).succeeded.children
    assert [(child.kind, child.id) for child in children] == [("noop", "")] * 2
    assert not node.enqueue.requests


def test_rule_19_fence_keeps_all_64_bits(node, connect):
    worker, session = connect()
    first = job(do("heartbeat"), do("step", "pay"), fence=2**64 - 2)
    second = next_attempt(first)
    second.fence = 2**64 - 1
    for attempt in (first, second):
        assert session.run(attempt).HasField("succeeded")
        worker.event("started", attempt)
        assert session.notes[-1].fence == node.keep_step.requests[-1].fence == attempt.fence


def test_rule_23_repeated_step_name_fails_the_job_permanently(connect):
    worker, session = connect()
    for stored in ([], [{"name": "charge", "result": b'"stored"'}]):
        repeating = job(do("step", "charge"), do("step", "charge"), steps=stored)
        failed = session.run(repeating).failed
        assert (getattr(failed.error, "class"), failed.not_retryable) == ("StepNotKept", True)
        assert "charge" in failed.error.message
        worker.event("ended", repeating)
        assert len(worker.printed("step_returned", repeating)) == 1
