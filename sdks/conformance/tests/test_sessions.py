"""Opening, keeping and leaving sessions: rules 1 to 3, 10, 11 and 16 to 18."""

import itertools
import time

import pytest

from harness.faults import NO_LEADER, SESSION_CLOSED, Loss, Rejection
from harness.jobs import TENANT, do, job
from muster_harness import eventually

# For tests in which the TTL must elapse. It leaves a worker on a slow machine 4 s for each status request.
SHORT_TTL = 6


def test_rule_01_hello_describes_the_worker(connect):
    _, session = connect(slots=3, prefetch=2)
    kinds = {kind.kind: (kind.min_version, kind.max_version) for kind in session.hello.kinds}
    assert (set(kinds), kinds["noop"]) == ({"*", "noop", "durable", "entity", "generated"}, (1, 2))
    assert (session.tenant, session.hello.slots) == (TENANT, 3)
    assert session.hello.message_bytes_max > 16 << 20
    session.expect_credits(5)


def test_rule_01_worker_retries_when_no_welcome_arrives(node, connect):
    node.hello.faults = [Loss.SILENCE]
    _, session = connect()
    session.round_trip()


def test_rule_01_worker_discovers_other_nodes(node, peer, connect):
    _, session = connect()
    node.status.leader_id = peer.status.leader_id = 2
    node.hello.always = NO_LEADER
    session.close()
    peer.next_session().round_trip()


def test_rule_02_worker_retries_after_temporary_errors(node, connect):
    node.hello.faults = [SESSION_CLOSED, NO_LEADER, Loss.DISCONNECT]
    _, session = connect()
    session.round_trip()


def test_rule_02_worker_exits_when_the_cluster_rejects_it(node, launch):
    node.hello.always = Rejection("NOT_FOUND", "TENANT_NOT_FOUND")
    worker = launch("work")
    assert worker.event("rejected")["reason"] == "TENANT_NOT_FOUND"
    assert worker.exit_status() == 1


def test_rule_03_frames_continue_while_a_handler_blocks_the_runtime(node, connect, gate):
    node.session_ttl = SHORT_TTL
    worker, session = connect()
    running = worker.start(session, do("block", str(gate)))
    first = len(session.arrivals)

    # A slow machine can delay any frame, so one interval of the right length is enough.
    def is_punctual():
        return any(b - a < 1.1 * SHORT_TTL / 3 for a, b in itertools.pairwise(session.arrivals[first:]))

    eventually(is_punctual, "two frames arrive within a third of the TTL")
    gate.touch()
    assert session.outcome(running) == "succeeded"


def test_rule_10_job_outlives_a_broken_stream(node, connect, gate):
    worker, session = connect()
    running = worker.start(session, do("hold", str(gate)))
    node.disconnect()
    session = node.next_session()
    session.round_trip()
    gate.touch()
    assert session.outcome(running) == "succeeded"
    assert worker.event("ended", running)["stop"] is None


def test_rule_10_job_stops_one_ttl_after_the_stream_broke(node, connect):
    node.session_ttl = SHORT_TTL
    worker, session = connect()
    leased_at = time.monotonic()
    running = worker.start(session, do("wait"))
    # The next session must not extend the leases of this one.
    node.session_ttl = 600
    node.disconnect()
    assert worker.event("ended", running)["stop"] == "lease_lost"
    assert time.monotonic() - leased_at > 0.95 * SHORT_TTL
    session = node.next_session()
    session.round_trip()
    assert session.reported(running) is None


def test_rule_10_job_stops_when_the_cluster_closes_the_session(connect):
    worker, session = connect()
    running = worker.start(session, do("wait"))
    session.close()
    assert worker.event("ended", running)["stop"] == "lease_lost"


@pytest.mark.parametrize("status", ["healthy", "leaderless", "denied"])
def test_rule_11_job_continues_while_a_silent_node_responds_to_polls(node, peer, connect, status):
    node.session_ttl = SHORT_TTL
    worker, session = connect()
    running = worker.start(session, do("wait"))
    expiry = time.monotonic() + SHORT_TTL
    if status == "leaderless":
        node.status.leader_id = peer.status.leader_id = 0
    if status == "denied":
        node.get_status.always = peer.get_status.always = Rejection("PERMISSION_DENIED", "PERMISSION_DENIED")
    eventually(
        lambda: node.get_status.arrivals[-1] > expiry + 0.1 or bool(worker.printed("ended")),
        "the worker polls after a whole TTL of silence",
    )
    session.stop(running, "CANCEL")
    assert worker.event("ended", running)["stop"] == "cancel"


@pytest.mark.parametrize("status", ["cut_off", "unresponsive"])
def test_rule_11_job_stops_when_polls_prove_nothing(node, peer, connect, status):
    node.session_ttl = SHORT_TTL
    worker, session = connect()
    running = worker.start(session, do("wait"))
    if status == "cut_off":
        node.status.leader_id, peer.status.leader_id = 0, 2
    else:
        node.get_status.always = Loss.SILENCE
    assert worker.event("ended", running)["stop"] == "lease_lost"


def test_rule_16_worker_moves_to_another_node_and_finishes_its_jobs(node, peer, connect, gate):
    worker, old = connect(f"{node.address},{peer.address}", slots=4)
    running = worker.start(old, do("hold", str(gate)))
    node.status.leader_id = peer.status.leader_id = 2
    node.hello.always = NO_LEADER
    old.send(go_elsewhere=True)
    new = peer.next_session()
    new.expect_credits(3)
    new.round_trip()
    assert not any(frame.bye for frame in old.frames)
    gate.touch()
    old.expect_flag("bye")
    assert eventually(lambda: old.reported(running) or new.reported(running), "the job is reported").HasField(
        "succeeded"
    )
    new.round_trip()


def test_rule_17_drained_worker_grants_no_credits(node, connect):
    worker, session = connect(slots=4)
    running = worker.start(session, do("wait"))
    session.send(drained=True)
    session.expect_flag("quiet")
    session.stop(running, "CANCEL")
    session.report(running)
    assert session.credits == 4
    session.close()
    first = node.next_session().frames[0]
    assert (first.credits, first.quiet) == (0, True)


def test_rule_18_sigterm_hands_back_unstarted_jobs_and_finishes_the_others(connect, gate):
    worker, session = connect(slots=1, prefetch=1)
    running, unstarted = job(do("hold", str(gate))), job()
    session.lease(running, unstarted)
    worker.event("started", running)
    worker.process.terminate()
    session.expect_flag("quiet")
    assert session.outcome(unstarted) == "preempted"
    gate.touch()
    assert session.outcome(running) == "succeeded"
    session.expect_flag("bye")
    assert worker.exit_status() == 0
    assert not worker.printed("started", unstarted)


def test_rule_18_worker_uses_the_drain_period_to_deliver_its_reports(node, connect, gate):
    worker, first = connect(drain=600)
    running = worker.start(first, do("hold", str(gate)))
    first.acknowledges = False
    worker.process.terminate()
    first.expect_flag("quiet")
    gate.touch()
    first.report(running)
    # Waiting for the welcome takes longer than a worker waits for acknowledgements after its drain period.
    node.hello.faults = [Loss.SILENCE]
    node.disconnect()
    assert node.next_session().outcome(running) == "succeeded"
    assert worker.exit_status() == 0


def test_rule_18_jobs_are_preempted_after_the_drain_period(connect, gate):
    worker, session = connect(drain=1)
    obedient = worker.start(session, do("wait"), do("error", "stopped"))
    stubborn = worker.start(session, do("hold", str(gate)))
    signalled_at = time.monotonic()
    worker.process.terminate()
    assert session.outcome(obedient) == "preempted"
    assert time.monotonic() - signalled_at >= 1
    assert session.outcome(stubborn) == "preempted"
    session.expect_flag("bye")
    assert worker.exit_status() == 0


def test_rule_18_second_signal_skips_the_drain_period(connect, gate):
    worker, session = connect(drain=600)
    running = worker.start(session, do("hold", str(gate)))
    worker.process.terminate()
    session.expect_flag("quiet")
    worker.process.terminate()
    assert session.outcome(running) == "preempted"
    assert worker.exit_status() == 0
