"""Leases that move to a new session: rule 34."""

import functools
import json
import time

import pytest

from harness.faults import BAD_GATEWAY, NO_LEADER, SESSION_CLOSED, TOO_LARGE, Loss
from harness.jobs import do, job
from harness.node import RESUME_TOKEN
from muster_harness import eventually

# For tests in which the TTL must elapse. It also limits the grace.
SHORT_TTL = 4


@pytest.fixture
def connect(connect):
    return functools.partial(connect, reconnect_grace=600)


def lists(hello, *jobs):
    listed = [(lease.job_id, lease.fence) for lease in hello.resume.leases]
    return hello.resume.token == RESUME_TOKEN and sorted(listed) == sorted((item.id, item.fence) for item in jobs)


def await_hellos(node, count):
    total = len(node.hello.requests) + count
    eventually(lambda: len(node.hello.requests) >= total, f"the worker sends {count} more hellos")


def test_rule_34_jobs_and_slots_survive_any_end_of_the_stream(node, connect, gate):
    worker, session = connect(slots=2, prefetch=2)
    assert not session.hello.HasField("resume")
    running, waiting = job(do("checkpoint", 7), do("hold", str(gate)), do("step", "pay"), slots=2), job()
    session.lease(running, waiting)
    for end in (Loss.DISCONNECT, SESSION_CLOSED, BAD_GATEWAY, None):
        eventually(lambda sent=session: any(note.checkpoint == b"7" for note in sent.notes), "the checkpoint arrives")
        if end is Loss.DISCONNECT:
            node.disconnect()
        else:
            session.outgoing.put(end)
        session = node.next_session()
        assert lists(session.hello, running, waiting)
        session.expect_credits(1)
    node.keep_step.faults = [BAD_GATEWAY]
    gate.touch()
    assert session.outcome(running) == session.outcome(waiting) == "succeeded"
    session.expect_credits(4)
    assert worker.event("ended", running)["stop"] is None
    assert len(worker.printed("started", running)) == 1
    assert RESUME_TOKEN.decode() not in worker.log()


def test_rule_34_hello_is_repeated_after_a_lost_welcome_or_a_proxy_error(node, connect):
    worker, first = connect()
    running = worker.start(first, do("wait"))
    before = len(node.hello.requests)
    node.hello.faults = [Loss.DISCONNECT, BAD_GATEWAY, TOO_LARGE, SESSION_CLOSED]
    node.disconnect()
    node.next_session().round_trip()
    hellos = node.hello.requests[before:]
    sequences = [hello.resume.sequence for hello in hellos]
    assert sequences == sorted(set(sequences) - {0})
    for hello in hellos:
        assert lists(hello, running)
        hello.ClearField("resume")
        assert hello == first.hello
    assert not worker.printed("ended", running)


def test_rule_34_cancellation_and_drain_during_the_gap_take_effect(node, connect, gate):
    worker, session = connect(slots=4)
    running = worker.start(session, do("wait"), do("hold", str(gate)), do("error", "stopped"))
    # The cluster repeats both on each new session.
    for credits in (3, 0):
        session.close()
        session = node.next_session()
        assert lists(session.hello, running)
        session.expect_credits(credits)
        session.stop(running, "CANCEL")
        session.send(drained=True)
        session.expect_flag("quiet")
    gate.touch()
    assert (session.outcome(running), session.credits) == ("cancelled", 0)


def test_rule_34_report_in_flight_is_listed_and_resent_until_it_is_acknowledged(node, connect):
    worker, first = connect(slots=4)
    first.acknowledges = False
    finished = job(do("return", 1))
    report = first.run(finished)
    lost = worker.start(first, do("wait"))
    first.stop(finished, "LEASE_LOST")
    first.stop(lost, "LEASE_LOST")
    worker.event("ended", lost)
    node.disconnect()
    second = node.next_session()
    assert lists(second.hello, finished)
    assert second.report(finished) == report
    second.expect_credits(4)


def test_rule_34_job_stops_after_the_grace_and_is_not_stranded(node, connect):
    grace = 2
    worker, first = connect(slots=4, reconnect_grace=grace)
    running = worker.start(first, do("wait"))
    node.hello.responds.clear()
    closed_at = time.monotonic()
    first.close()
    assert worker.event("ended", running)["stop"] == "lease_lost"
    assert time.monotonic() - closed_at > 0.9 * grace
    node.hello.responds.set()
    second = node.next_session()
    second.expect_credits(4)
    # The hello was usually sent while the worker still held the lease.
    assert lists(second.hello) or second.outcome(running) == "preempted"


@pytest.mark.parametrize("resumes", [True, False], ids=["resumed", "not_resumed"])
def test_rule_34_only_a_resumed_lease_outlives_its_first_session(node, connect, resumes):
    node.session_ttl, node.resumes = SHORT_TTL, resumes
    worker, first = connect()
    running = worker.start(first, do("wait"))
    node.session_ttl = 600
    node.disconnect()
    second = node.next_session()
    if resumes:
        second.run(job(do("sleep", 1_100 * SHORT_TTL)))
        second.stop(running, "CANCEL")
    assert worker.event("ended", running)["stop"] == ("cancel" if resumes else "lease_lost")


def test_rule_34_session_without_a_token_is_not_resumed(node, connect):
    node.issues_tokens = False
    worker, session = connect()
    running = worker.start(session, do("wait"))
    session.close()
    assert worker.event("ended", running)["stop"] == "lease_lost"
    assert not node.next_session().hello.HasField("resume")


def test_rule_34_leases_move_from_a_drained_node_even_during_a_shutdown(node, peer, connect, gate):
    worker, old = connect(f"{node.address},{peer.address}")
    running = worker.start(old, do("hold", str(gate)))
    worker.process.terminate()
    old.expect_flag("quiet")
    node.status.leader_id = peer.status.leader_id = 2
    node.hello.always = NO_LEADER
    old.send(go_elsewhere=True)
    new = peer.next_session()
    assert lists(new.hello, running)
    assert new.frames[0].quiet
    gate.touch()
    assert new.outcome(running) == "succeeded"
    assert worker.exit_status() == 0


def test_rule_34_retiring_session_starts_no_jobs_and_ends_without_bye(node, connect):
    worker, old = connect(slots=4)
    worker.start(old, do("wait"))
    running, late = worker.start(old, do("wait")), job()
    node.hello.always = NO_LEADER
    old.send(go_elsewhere=True)
    await_hellos(node, 1)
    old.lease(late)
    # The cancellation proves that the worker has received the job before it.
    old.stop(running, "CANCEL")
    worker.event("ended", running)
    node.hello.always = None
    new = node.next_session()
    assert eventually(lambda: old.reported(late) or new.reported(late), "the job is reported").HasField("preempted")
    assert not worker.printed("started", late)
    eventually(lambda: old.has_ended, "the worker drops the old stream")
    assert not any(frame.bye for frame in old.frames)
    new.expect_credits(3)


def test_rule_34_leases_move_from_a_silent_node(node, peer, connect):
    node.session_ttl = 2 * SHORT_TTL
    worker, old = connect(f"{node.address},{peer.address}")
    running = worker.start(old, do("wait"))
    old.shows_life = False
    node.get_status.always = node.hello.always = Loss.SILENCE
    peer.status.leader_id = 2
    new = peer.next_session()
    assert lists(new.hello, running)
    new.stop(running, "CANCEL")
    assert worker.event("ended", running)["stop"] == "cancel"


@pytest.mark.parametrize("count", [0, 1], ids=["idle", "busy"])
def test_rule_34_status_response_does_not_hide_a_silent_stream(node, connect, count):
    # Behind a proxy, another node responds in place of a frozen one.
    node.session_ttl = 2 * SHORT_TTL
    worker, old = connect()
    running = [worker.start(old, do("wait")) for _ in range(count)]
    old.shows_life = False
    assert lists(node.next_session().hello, *running)


@pytest.mark.parametrize("fault", [BAD_GATEWAY, Loss.SILENCE], ids=["killed", "frozen"])
def test_rule_34_job_outlives_the_grace_while_there_is_no_leader(node, peer, connect, fault):
    grace = 5
    worker, old = connect(f"{node.address},{peer.address}", reconnect_grace=grace)
    running = worker.start(old, do("sleep", 1_200 * grace))
    election_timeout = worker.start(old, do("sleep", 1_500))
    # The surviving node delays every hello, and still names the lost leader at first.
    node.get_status.always = node.hello.always = fault
    peer.hello.always = Loss.SILENCE
    old.close()
    worker.event("ended", election_timeout)
    peer.status.leader_id = 0
    assert worker.event("ended", running)["stop"] is None


def test_rule_34_grace_does_not_extend_the_deadline_of_a_silent_session(node, connect):
    node.session_ttl = SHORT_TTL
    worker, old = connect()
    old.shows_life, node.hello.always = False, NO_LEADER
    running = worker.start(old, do("sleep", 1_400 * SHORT_TTL))
    # The worker tries to move after half of the TTL.
    await_hellos(node, 1)
    node.disconnect()
    assert worker.event("ended", running)["stop"] == "lease_lost"


def test_rule_34_unanswered_hello_does_not_use_up_the_lease(node, connect):
    # The worker has half of the TTL to move, and a load balancer routes its first hello to the dead host again.
    node.session_ttl = 6
    worker, old = connect()
    running = worker.start(old, do("wait"))
    node.session_ttl = 600
    node.get_status.faults, node.hello.faults = [Loss.SILENCE], [Loss.SILENCE]
    old.shows_life = False
    node.next_session().stop(running, "CANCEL")
    assert worker.event("ended", running)["stop"] == "cancel"


def test_rule_34_jobs_start_once_while_real_nodes_are_drained_and_killed(cluster, launch, gate):
    def sessions():
        return cluster.call("WorkerService/ListWorkers", min(cluster.nodes)).get("workers", [])

    def await_move(old):
        def has_moved():
            return [(int(item["nodeId"]) != old, item.get("running"), item.get("credits")) for item in sessions()] == [
                (True, 2, 1)
            ]

        cluster.wait_until(has_moved, "one session on another node has both leases and the free slot")
        return int(sessions()[0]["nodeId"])

    def enqueue(*instructions):
        return cluster.json("job", "enqueue", "script", "--payload", json.dumps({"instructions": instructions}))["id"]

    worker = launch("work", cluster.address, tenant="default", slots=3, reconnect_grace=600)
    kept, cancelled = enqueue(do("hold", str(gate)), do("step", "pay")), enqueue(do("wait"), do("error", "stopped"))
    eventually(lambda: len(worker.printed("started")) == 2, "both jobs start")
    drained = await_move(None)
    cluster.cli("cluster", "drain", drained, "--no-wait")
    killed = await_move(drained)
    cluster.cli("cluster", "undrain", drained)
    cluster.kill(killed)
    await_move(killed)
    cluster.cli("job", "cancel", cancelled)
    gate.touch()

    def jobs():
        return {item["id"]: (item["state"], item["attempts"], item["crashes"]) for item in cluster.json("job", "list")}

    eventually(lambda: all(state != "running" for state, *_ in jobs().values()), "both jobs finish")
    assert jobs() == {kept: ("succeeded", 1, 0), cancelled: ("cancelled", 1, 0)}
    assert len(worker.printed("started")) == 2
