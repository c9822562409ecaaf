"""Jobs that may have crashed an earlier worker: rules 20 and 21."""

import time

from harness.faults import LEASE_LOST, NO_LEADER, Loss
from harness.jobs import do, job
from muster_harness import eventually

ALONE = {"suspect": True, "isolation": "ISOLATION_WORKER"}


def test_rule_20_healthy_job_costs_no_call(node, connect):
    _, session = connect()
    assert session.hello.confirms_starts
    assert session.run(job(attempt=2)).HasField("succeeded")
    assert not node.confirm_start.requests


def test_rule_20_suspects_wait_for_their_confirmations_without_delaying_other_jobs(node, connect):
    worker, session = connect()
    node.confirm_start.responds.clear()
    suspects = [job(suspect=True), job(suspect=True)]
    session.lease(*suspects)
    eventually(lambda: node.confirmed() == {item.fence for item in suspects}, "both confirmations are in flight")
    session.round_trip()
    assert not any(worker.printed("started", suspect) for suspect in suspects)
    node.confirm_start.responds.set()
    assert [session.outcome(suspect) for suspect in suspects] == ["succeeded"] * 2
    assert {request.job_id for request in node.confirm_start.requests} == {suspect.id for suspect in suspects}


def test_rule_20_suspect_is_confirmed_only_when_it_has_a_slot(node, connect):
    worker, session = connect(slots=1, prefetch=2)
    running = worker.start(session, do("wait"))
    suspect, cancelled = job(suspect=True), job()
    session.lease(suspect, cancelled)
    session.stop(cancelled, "CANCEL")
    session.report(cancelled)
    assert not node.confirmed()
    session.stop(running, "CANCEL")
    assert session.outcome(suspect) == "succeeded"
    assert node.confirmed() == {suspect.fence}


def test_rule_20_suspect_is_confirmed_before_its_payload_is_decoded(node, connect):
    _, session = connect()
    suspect = job(kind="noop", payload={"data": b"{not json", "content_type": "application/json"}, suspect=True)
    assert session.run(suspect).HasField("failed")
    assert node.confirmed() == {suspect.fence}


def test_rule_20_confirmation_is_retried(node, connect):
    worker, session = connect()
    node.confirm_start.faults = [NO_LEADER, Loss.DISCONNECT]
    suspect = job(suspect=True)
    session.lease(suspect)
    assert node.next_session().outcome(suspect) == "succeeded"
    worker.event("ended", suspect)
    assert len(node.confirm_start.requests) >= 3
    assert len(worker.printed("started")) == 1


def test_rule_20_lost_lease_drops_the_suspect(node, connect):
    worker, session = connect(slots=4)
    node.confirm_start.always = LEASE_LOST
    suspect = job(suspect=True)
    session.lease(suspect)
    session.expect_credits(4 + 1)
    session.round_trip()
    assert session.reported(suspect) is None
    assert not worker.printed("started", suspect)


def test_rule_20_unconfirmed_suspect_can_be_cancelled_or_handed_back(node, connect):
    worker, session = connect()
    node.confirm_start.always = NO_LEADER
    cancelled, unstarted = job(suspect=True), job(suspect=True)
    session.lease(cancelled, unstarted)
    eventually(lambda: len(node.confirmed()) == 2, "both confirmations are in flight")
    session.stop(cancelled, "CANCEL")
    assert session.outcome(cancelled) == "cancelled"
    worker.process.terminate()
    assert session.outcome(unstarted) == "preempted"
    assert worker.exit_status() == 0
    assert not worker.printed("started")


def test_rule_20_confirmation_restarts_the_timeout(node, connect):
    worker, session = connect()
    node.confirmation.time_left.seconds = 6_000
    leased_at = time.monotonic()
    suspect = worker.start(session, suspect=True, time_left={"seconds": 600})
    assert 6_000 - (time.monotonic() - leased_at) <= worker.event("started", suspect)["time_left"] <= 6_000


def test_rule_21_suspect_runs_alone_in_the_worker(node, connect, gate, tmp_path):
    worker, session = connect(slots=4)
    running = worker.start(session, do("hold", str(gate)))
    second_gate = tmp_path / "second-gate"
    suspect, early, late = job(do("hold", str(second_gate)), **ALONE), job(), job()
    session.lease(suspect, early)
    assert session.outcome(early) == "preempted"
    assert not node.confirmed()

    gate.touch()
    assert session.outcome(running) == "succeeded"
    started = worker.event("started", suspect)
    assert worker.events.index(worker.event("ended", running)) < worker.events.index(started)
    assert node.confirmed() == {suspect.fence}
    assert session.run(late).HasField("preempted")
    assert session.credits == 4

    second_gate.touch()
    assert session.outcome(suspect) == "succeeded"
    session.expect_credits(4 + 4)
    session.round_trip()
    assert not worker.printed("started", early) + worker.printed("started", late)


def test_rule_21_isolated_suspects_run_one_after_another(connect):
    worker, session = connect(slots=4)
    suspects = [job(do("sleep", 100), **ALONE) for _ in range(3)]
    session.lease(*suspects)
    for suspect in suspects:
        assert session.outcome(suspect) == "succeeded"
        worker.event("ended", suspect)
    assert [event["event"] for event in worker.events] == ["started", "ended"] * 3
    session.expect_credits(4 + 3)


def test_rule_21_suspect_waits_until_earlier_reports_are_acknowledged(node, connect):
    # If the second suspect killed the worker now, the first would be charged with its last crash.
    _, session = connect(slots=4)
    session.acknowledges = False
    first, second = job(**ALONE), job(**ALONE)
    session.lease(first, second)
    session.report(first)
    for _ in range(2):
        assert session.run(job()).HasField("preempted")
    assert node.confirmed() == {first.fence}
    session.acknowledge(*session.reports)
    assert session.outcome(second) == "succeeded"


def test_rule_21_worker_resumes_when_a_waiting_suspect_loses_its_lease(connect, gate):
    worker, session = connect(slots=4)
    worker.start(session, do("hold", str(gate)))
    suspect = job(**ALONE)
    session.lease(suspect)
    assert session.run(job()).HasField("preempted")
    session.stop(suspect, "LEASE_LOST")
    session.expect_credits(4 + 2)
    session.round_trip()
    assert not worker.printed("started", suspect)


def test_rule_21_suspect_does_not_share_a_process(connect, gate):
    worker, session = connect()
    running = worker.start(session, do("hold", str(gate)))
    suspect, other = job(suspect=True, isolation="ISOLATION_PROCESS"), job()
    session.lease(suspect, other)
    # A worker that has only one process runs the suspect alone, and hands back the other job.
    has_processes = session.outcome(other) == "succeeded"
    if not has_processes:
        assert session.outcome(other) == "preempted"
        gate.touch()
    assert session.outcome(suspect) == "succeeded"
    started = worker.event("started", suspect)
    if has_processes:
        assert started["pid"] != worker.event("started", running)["pid"]
    else:
        assert worker.events.index(worker.event("ended", running)) < worker.events.index(started)
