"""Calls of a handler that a full or unavailable cluster rejects: rules 32 and 33."""

from harness.faults import NO_LEADER, Rejection
from harness.jobs import do, job
from muster_harness import eventually


def full(reason: str, retry_after: int | None = 600, **facts: str) -> Rejection:
    return Rejection("RESOURCE_EXHAUSTED", reason, retry_after, facts=facts)


def test_rule_32_paced_step_is_resent_beyond_the_call_deadline(node, connect):
    worker, session = connect(timeout=2)
    node.keep_step.faults = [full("BACKLOG_FULL", paced="true")]
    node.keep_step.always = full("MEMORY_FULL", paced="true")
    stepped = job(do("step", "pay"), heartbeat_timeout={"seconds": 60})
    session.lease(stepped)
    arrivals = node.keep_step.arrivals
    eventually(lambda: session.reports or (arrivals and arrivals[-1] > arrivals[0] + 2), "the deadline passes")
    eventually(lambda: session.reports or len(session.notes) > 2, "the worker sends heartbeats")
    node.keep_step.always = None
    assert session.outcome(stepped) == "succeeded"
    worker.event("ended", stepped)
    assert len(worker.printed("step_ran")) == 1
    assert all(request == node.keep_step.requests[0] for request in node.keep_step.requests)


def test_rule_32_step_outlasts_an_outage(node, connect):
    worker, session = connect(timeout=1)
    node.keep_step.always = NO_LEADER
    stepped = job(do("step", "pay"))
    session.lease(stepped)
    arrivals = node.keep_step.arrivals
    eventually(lambda: session.reports or (arrivals and arrivals[-1] > arrivals[0] + 1), "the deadline passes")
    node.keep_step.always = None
    assert session.outcome(stepped) == "succeeded"
    worker.event("ended", stepped)
    assert len(worker.printed("step_ran")) == 1


def test_rule_32_waiting_ends_with_the_attempt(node, connect):
    worker, session = connect()
    node.keep_step.always = full("MEMORY_FULL", paced="true")
    for reason in ("CANCEL", "LEASE_LOST"):
        node.keep_step.requests.clear()
        stepped = job(do("step", "pay"))
        session.lease(stepped)
        eventually(lambda: len(node.keep_step.requests) > 2, "the step is resent")
        session.stop(stepped, reason)
        assert worker.event("ended", stepped)["stop"] == reason.lower()
    expiring = job(do("step", "pay"), time_left={"seconds": 2})
    session.lease(expiring)
    worker.event("ended", expiring)
    assert not worker.printed("step_returned")


def test_rule_32_step_that_is_not_paced_fails_at_the_call_deadline(node, connect):
    _, session = connect(timeout=2)
    node.keep_step.always = full("MEMORY_FULL", 1)
    report = session.run(job(do("step", "pay")))
    assert report.HasField("failed") and not report.failed.not_retryable


def test_rule_33_rejected_batch_extension_snoozes_the_job(node, connect):
    _, session = connect()
    node.extend_batch.faults = [full("QUOTA_EXCEEDED", 1)]
    assert session.run(job(do("extend"))).HasField("succeeded")
    for reason in ("QUOTA_EXCEEDED", "MEMORY_FULL", "BACKLOG_FULL"):
        node.extend_batch.always = full(reason)
        assert session.run(job(do("extend"))).snoozed.delay.seconds == 600, reason
    node.extend_batch.always = full("MEMORY_FULL", 10)
    assert session.run(job(do("extend"), time_left={"seconds": 10})).HasField("snoozed")
    node.extend_batch.always = full("QUOTA_EXCEEDED", None)
    assert session.run(job(do("extend"))).HasField("failed")
