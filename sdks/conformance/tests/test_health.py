"""Blocked workers and the health endpoint: rules 22 and 24."""

import contextlib
import http.client

from harness.cluster import free_ports
from harness.faults import NO_LEADER
from harness.jobs import do, job
from harness.waiting import TIMEOUT, eventually


def expect_recovery(worker, session, credits):
    """Waits until the worker has either replaced its handlers' process or exited with an error."""
    eventually("the worker recovers", lambda: worker.process.poll() is not None or session.credits >= credits)
    if worker.process.poll() is None:
        probe = job()
        session.lease(probe)
        eventually("the worker responds", lambda: worker.process.poll() is not None or session.reported(probe))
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
    eventually("the abandoned attempt is reported", lambda: abandoned_lists(session) != [])
    session.round_trip()
    assert abandoned_lists(session) == [expected]

    session.close()
    successor = node.next_session()
    eventually("the new session receives the list", lambda: abandoned_lists(successor) != [])
    gate.touch()
    eventually("the list is cleared", lambda: len(abandoned_lists(successor)) > 1)
    assert abandoned_lists(successor) == [expected, []]


def status(address, path):
    """Returns the status of a health check, or `None` if nothing listens yet. A failed check must give a reason."""
    with contextlib.closing(http.client.HTTPConnection(address, timeout=TIMEOUT)) as connection:
        try:
            connection.request("GET", path)
        except ConnectionRefusedError:
            return None
        response = connection.getresponse()
        assert response.status != 503 or response.read().strip()
        return response.status


def test_rule_24_worker_is_ready_only_while_it_takes_jobs(node, launch, gate):
    address = f"127.0.0.1:{free_ports(1)[0]}"
    node.hello.always = NO_LEADER
    worker = launch("work", health=address)
    eventually("the worker is live without a session", lambda: status(address, "/live") == 200)
    assert (status(address, "/ready"), status(address, "/other")) == (503, 404)

    node.hello.always = None
    session = node.next_session()
    eventually("the worker is ready", lambda: status(address, "/ready") == 200)

    worker.start(session, do("hold", str(gate)))
    worker.process.terminate()
    eventually("the draining worker is not ready", lambda: status(address, "/ready") == 503)
    assert status(address, "/live") == 200


def test_rule_24_blocked_worker_is_not_ready(connect, gate):
    address = f"127.0.0.1:{free_ports(1)[0]}"
    worker, session = connect(health=address)
    worker.start(session, do("block", str(gate)))
    eventually("the blocked worker is not ready", lambda: status(address, "/ready") == 503)
    gate.touch()
    eventually("the worker is ready again", lambda: status(address, "/ready") == 200)
