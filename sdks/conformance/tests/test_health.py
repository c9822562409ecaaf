"""Blocked workers and the health endpoint: rules 22 and 24."""

from harness.faults import NO_LEADER
from harness.jobs import do, job
from muster_harness import eventually, free_port, request


def expect_recovery(worker, session, credits):
    """Waits until the worker has either replaced its handlers' process or exited with an error."""
    eventually(lambda: worker.process.poll() is not None or session.credits >= credits, "the worker recovers")
    if worker.process.poll() is None:
        probe = job()
        session.lease(probe)
        eventually(lambda: worker.process.poll() is not None or session.reported(probe), "the worker responds")
        if session.reported(probe) and session.outcome(probe) == "succeeded":
            return
    assert worker.exit_status() != 0


def test_rule_22_blocked_worker_hands_back_jobs_until_it_responds(connect, gate):
    worker, session = connect(slots=4)
    blocking = worker.start(session, do("block", str(gate)))
    unstarted = job()
    assert session.run(unstarted).HasField("preempted")
    assert session.credits == 4
    gate.touch()
    assert session.outcome(blocking) == "succeeded"
    session.expect_credits(4 + 2)
    session.round_trip()
    assert not worker.printed("started", unstarted)


def test_rule_22_attempts_in_a_blocked_process_crash_before_they_time_out(connect, gate):
    worker, session = connect(slots=4, grace=1)
    bystander = worker.start(session, do("wait"))
    blocking = worker.start(session, do("block", str(gate)), time_left={"seconds": 10})
    unstarted = job()
    session.lease(unstarted)
    for attempt in (blocking, bystander):
        failed = session.report(attempt).failed
        assert (failed.crashed, failed.not_retryable) == (True, False)
        assert "block" in failed.error.message.lower()
    assert session.outcome(unstarted) == "preempted"
    expect_recovery(worker, session, 4 + 3)


def test_rule_22_abandoned_handlers_do_not_hold_the_worker(connect, gate):
    worker, session = connect(slots=2, grace=1)
    abandoned = [worker.start(session, do("hold", str(gate))) for _ in range(2)]
    for attempt in abandoned:
        session.stop(attempt, "LEASE_LOST")
    expect_recovery(worker, session, 2 + 2)
    assert not any(session.reported(attempt) for attempt in abandoned)


def abandoned_lists(session):
    """Returns every list of abandoned attempts that the worker has sent on the session."""
    return [
        [(item.job_id, item.fence, item.tenant, item.kind, item.slots) for item in frame.abandoned.attempts]
        for frame in session.frames
        if frame.HasField("abandoned")
    ]


def test_rule_22_abandoned_attempts_are_reported_when_they_change(node, connect, gate):
    worker, session = connect(slots=4, grace=600)
    held = worker.start(session, do("hold", str(gate)))
    session.round_trip()
    assert not abandoned_lists(session)

    expected = [(held.id, held.fence, held.tenant, held.kind, 1)]
    session.stop(held, "LEASE_LOST")
    eventually(lambda: abandoned_lists(session) != [], "the abandoned attempt is reported")
    session.round_trip()
    assert abandoned_lists(session) == [expected]

    session.close()
    successor = node.next_session()
    eventually(lambda: abandoned_lists(successor) != [], "the new session receives the list")
    gate.touch()
    eventually(lambda: len(abandoned_lists(successor)) > 1, "the list is cleared")
    assert abandoned_lists(successor) == [expected, []]


def status(address, path):
    """Returns the status of a health check, or `None` if nothing listens yet. A failed check must give a reason."""
    try:
        code, reason = request(f"http://{address}{path}")
    except ConnectionRefusedError:
        return None
    assert code != 503 or reason.strip()
    return code


def test_rule_24_worker_is_ready_only_while_it_takes_jobs(node, launch, gate):
    address = f"127.0.0.1:{free_port()}"
    node.hello.always = NO_LEADER
    worker = launch("work", health=address)
    eventually(lambda: status(address, "/live") == 200, "the worker is live without a session")
    assert (status(address, "/ready"), status(address, "/other")) == (503, 404)

    node.hello.always = None
    session = node.next_session()
    eventually(lambda: status(address, "/ready") == 200, "the worker is ready")

    worker.start(session, do("hold", str(gate)))
    worker.process.terminate()
    eventually(lambda: status(address, "/ready") == 503, "the draining worker is not ready")
    assert status(address, "/live") == 200


def test_rule_24_blocked_worker_is_not_ready(connect, gate):
    address = f"127.0.0.1:{free_port()}"
    worker, session = connect(health=address)
    worker.start(session, do("block", str(gate)))
    eventually(lambda: status(address, "/ready") == 503, "the blocked worker is not ready")
    gate.touch()
    eventually(lambda: status(address, "/ready") == 200, "the worker is ready again")
