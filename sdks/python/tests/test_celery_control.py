"""Celery's remote control and events, with real workers."""

import contextlib
import json
import sys
import time
import uuid
from types import SimpleNamespace

import pytest
from celery.exceptions import TaskRevokedError
from kombu.exceptions import OperationalError

import celery_app
import muster
from celery_site import PATIENT, WAIT, Site, outcomes, runs, started
from harness import environment, is_alive
from muster.celery import Unsupported, _control, _legacy_ping, _outages, _records, _revocations
from muster_harness import TIMEOUT, Cluster, eventually, run, run_cli

NODE = "worker@test"
ASK = {"destination": [NODE], "timeout": TIMEOUT}
PONG = [{NODE: {"ok": "pong"}}]


def create_site(cluster, directory, tenant=None, role="application"):
    if not tenant:
        cluster.cli("tenant", "create", tenant := f"control-{uuid.uuid4()}")
    key = cluster.cli("key", "create", "--tenant", tenant, "--role", role, "--name", role).strip()
    return Site(directory, address=cluster.address, tenant=tenant, key=key, **PATIENT)


@contextlib.contextmanager
def ready(site, *arguments, **options):
    with site.worker("--hostname", NODE, *arguments, **options) as worker:
        worker.wait_for_log("ready.")
        yield worker


def remember(site, line, **options):
    arguments = {"path": str(site.directory / "commands"), "line": line}
    return site.app.control.broadcast("remember", arguments, **options)


def revocations(site):
    return [job for job in site.client.list_jobs(kind="celery.state") if "revoked_at" in job.metadata and job.finished]


@pytest.fixture(scope="module")
def site(cluster, tmp_path_factory):
    site = create_site(cluster, tmp_path_factory.mktemp("control"))
    with ready(site):
        yield site


def test_inspection_and_custom_commands(site, tmp_path):
    result = site.block.delay(str(tmp_path))
    eventually(lambda: started(tmp_path))
    inspect = site.app.control.inspect(**ASK)
    eventually(lambda: [task["id"] for task in inspect.active()[NODE]] == [result.id])
    (tmp_path / "release").touch()
    assert {"celery", "mail"} < {queue["name"] for queue in inspect.active_queues()[NODE]}
    assert site.options["key"] not in repr([inspect.stats(), inspect.conf(), inspect.report()])
    assert remember(site, "custom", reply=True, **ASK) == [{NODE: {"ok": "custom"}}]
    assert site.app.control.ping(["celery@absent"], timeout=0.1) == []
    command = [sys.executable, "-m", "celery", "-A", "celery_app", "inspect", "ping", "-d", NODE, "-t", TIMEOUT]
    assert "1 node online" in run(*command, env=environment(TRANSPORT_OPTIONS=json.dumps(site.options)))
    assert {job.kind for job in site.client.list_jobs()} <= {"celery_app.block", "celery.state"}
    assert site.client.list_jobs(kind="celery.control")


def test_worker_rejects_a_new_queue_with_an_invalid_name(site):
    [reply] = site.app.control.add_consumer("user:17", reply=True, **ASK)
    assert "InvalidArgument" in reply[NODE]["error"]
    assert site.add.delay(1, 2).get(**WAIT) == 3


def test_oversized_reply_becomes_an_error(site):
    [reply] = site.app.control.broadcast("long_reply", {"length": 2 << 20}, reply=True, **ASK)
    assert "too large" in reply[NODE]["error"]


def test_worker_lists_the_delayed_tasks_of_its_queues(site):
    own, _ = (site.add.apply_async((1, 2), countdown=3_600, queue=queue) for queue in ("mail", "unserved"))
    site.app.send_task("missing", countdown=3_600, queue="mail")
    [entry] = site.app.control.inspect(**ASK).scheduled()[NODE]
    assert (entry["request"]["id"], entry["request"]["args"]) == (own.id, [1, 2])


def test_terminated_task_is_cancelled_and_does_not_run_again(site, tmp_path):
    result = site.block.delay(str(tmp_path))
    [pid] = eventually(lambda: started(tmp_path))
    eventually(lambda: result.id in repr(site.app.control.inspect(**ASK).active()))
    result.revoke(terminate=True)
    with pytest.raises(TaskRevokedError):
        result.get(**WAIT)
    handle = site.handle(result)
    assert (handle.wait(TIMEOUT).state, outcomes(handle)) == ("cancelled", ["cancelled"])
    eventually(lambda: not is_alive(pid))


def test_later_step_of_a_chain_can_be_revoked(site, tmp_path):
    result = (site.on_release.si(str(tmp_path), "first") | site.touch.s(path=str(tmp_path / "second"))).delay()
    result.revoke(wait=True, timeout=0)
    assert result.id in site.app.control.inspect(**ASK).revoked()[NODE]
    (tmp_path / "release").touch()
    eventually(lambda: [job.state for job in site.jobs(result)] == ["cancelled"])


def test_worker_obeys_the_revocations_that_preceded_its_start(cluster, tmp_path):
    site = create_site(cluster, tmp_path)
    producer, operator = (
        create_site(cluster, tmp_path, site.options["tenant"], role) for role in ("producer", "operator")
    )
    chains = [(site.add.si(1, 2).set(countdown=1) | site.add.si(3, 4)).delay() for _ in range(3)]
    stored, by_operator, saved = chains
    again = site.add.apply_async((1, 2), countdown=3_600)
    arguments = ("--pool=solo", "--statedb", str(tmp_path / "state"))
    with ready(site, "--queues=mail", *arguments) as worker:
        producer.app.control.revoke([saved.id, again.id], reply=True, limit=1, timeout=TIMEOUT)
        # Only the state file has these revocations now.
        cluster.cli("job", "delete", *(job.id for job in revocations(site)), "--tenant", site.options["tenant"])
        assert worker.stop() == 0
    with ready(site, "--queues=mail", "--pool=solo"):
        operator.app.control.revoke(by_operator.id)
        eventually(lambda: revocations(site))
    producer.app.control.revoke(stored.id)
    site.add.apply_async((5, 6), task_id=again.id)
    with site.worker(*arguments):
        eventually(lambda: all(site.jobs(chain) for chain in chains))
        assert [site.handle(chain).wait(TIMEOUT).state for chain in chains] == ["cancelled"] * 3
        assert site.handle(again).wait(TIMEOUT).state == "succeeded"


def test_final_states_outlast_the_cancelled_jobs(cluster, tmp_path):
    site = create_site(cluster, tmp_path)
    tenant = site.options["tenant"]
    producer = create_site(cluster, tmp_path, tenant, "producer")
    cluster.cli("tenant", "keep", tenant, "cancelled=1ms")
    with ready(site, "--pool=solo"):
        failed, forgotten = site.decline.delay(), site.add.delay(1, 2)
        assert [site.handle(result).wait(TIMEOUT).state for result in (failed, forgotten)] == ["dead", "succeeded"]
    # The following records have a shorter retention than the result.
    cluster.cli("tenant", "keep", tenant, "cancelled=1ms", "celery.state:any=1ms")
    producer.app.AsyncResult(forgotten.id).forget()
    chain = (site.add.si(1, 2) | site.add.si(3, 4)).delay()
    producer.app.control.revoke(chain.id)
    # Retention deletes this job no earlier than the records.
    marker = site.client.enqueue(muster.NewJob("celery.state", delay="1h"))
    marker.cancel()
    eventually(lambda: marker.id not in {job.id for job in site.client.list_jobs()})

    error = site.app.AsyncResult(failed.id).result
    assert (type(error), error.args) == (celery_app.Declined, ("card declined", 402))
    assert site.app.AsyncResult(forgotten.id).state == "PENDING"
    cluster.cli("tenant", "keep", tenant)
    assert site.add.apply_async((5, 6), task_id=failed.id).state == "PENDING"
    with ready(site, "--pool=solo"):
        eventually(lambda: site.jobs(chain))
        assert site.handle(chain).wait(TIMEOUT).state == "cancelled"
        assert site.app.AsyncResult(failed.id).get(**WAIT) == 11


def test_revocation_is_stored_once(site):
    assert all(_revocations.store(site.client._connection, ["twice"], 17) for _ in range(2))
    assert [job.metadata["task"] for job in revocations(site)].count("twice") == 1


def test_revoking_a_finished_task_keeps_its_result(site):
    result = site.add.delay(1, 2)
    assert result.get(**WAIT) == 3
    # The workers of Celery 5.6.3 make this call.
    site.app.backend.mark_as_revoked(result.id, reason="revoked", store_result=True)
    assert site.app.backend.get_state(result.id) == "SUCCESS"


def test_task_that_is_sent_after_its_revocation_runs(site):
    id = site.add.apply_async((1, 2), countdown=3_600).id
    site.app.control.revoke(id, reply=True, limit=1, timeout=TIMEOUT)
    assert site.flaky.apply_async((1,), task_id=id).get(**WAIT) == 1


def test_worker_that_receives_a_revocation_late_keeps_the_state_of_the_new_task(site):
    result = site.add.apply_async((1, 2), countdown=3_600)
    with _outages.handling_task():
        site.app.backend.mark_as_revoked(result.id, reason="revoked", store_result=True)
    assert result.state == "PENDING"


@pytest.mark.parametrize(
    ("method", "options", "state"),
    [
        ("terminate", {}, "cancelled"),
        ("revoke", {"pattern": "absent*", "matcher": "glob"}, "scheduled"),
    ],
)
def test_revocation_for_all_workers_cancels_the_job(site, method, options, state):
    waiting = site.add.apply_async((1, 2), countdown=3_600, queue="unserved")
    site.app.control.broadcast(method, {"signal": "TERM", "task_id": [waiting.id]}, **options)
    assert site.handle(waiting).get().state == state


def test_commands_stay_within_their_tenant(cluster, site):
    remember(create_site(cluster, site.directory), "foreign")
    remember(site, "own", reply=True, **ASK)
    assert "foreign" not in runs(site.directory / "commands")


def test_producer_can_only_ping_and_revoke(cluster, site, monkeypatch):
    producer, operator = (
        create_site(cluster, site.directory, site.options["tenant"], role) for role in ("producer", "operator")
    )
    waiting = producer.add.apply_async((1, 2), countdown=3_600)
    with pytest.raises(OperationalError, match="operate"):
        waiting.revoke(terminate=True)
    assert producer.handle(waiting).get().state == "scheduled"
    waiting.revoke()
    assert waiting.id in operator.app.control.inspect(**ASK).revoked()[NODE]
    with pytest.raises(OperationalError, match="operate"):
        remember(producer, "rejected")
    with monkeypatch.context() as patch:
        patch.setattr(_control, "is_unrestricted", lambda _: True)
        remember(producer, "unmarked")
    assert producer.app.control.ping(**ASK) == PONG
    assert not {"rejected", "unmarked"} & set(runs(site.directory / "commands"))


def test_worker_replies_to_the_ping_of_release_0_4(site):
    config = site.app.connection().transport.config
    command = {"ticket": str(uuid.uuid4()), "reply_to": {"exchange": "reply.celery.pidbox"}}
    ping = _legacy_ping.send(config, command, "celery.pidbox", "application/json")
    assert json.loads(eventually(lambda: ping.next(0))["body"]) == PONG[0]


def test_ping_also_reaches_workers_of_release_0_4(site):
    config, replies = site.app.connection().transport.config, []

    def reply_as_old_worker(reply):
        replies.append(reply)
        if len(replies) == 1:
            ping = next(job for job in site.client.list_jobs(kind="celery.state") if "ticket" in job.metadata)
            _records.write(config, _records.new_record(ping.metadata["ticket"], node="old@test"))

    site.app.control.ping(limit=2, timeout=TIMEOUT, callback=reply_as_old_worker)
    assert replies == [*PONG, {"old@test": {"ok": "pong"}}]
    ping = next(job for job in site.client.list_jobs(kind="celery.state") if "ticket" in job.metadata)
    responder = _legacy_ping.Responder(config, SimpleNamespace(hostname=NODE, app=site.app), None)
    assert not responder._is_addressed(ping._message)


def test_commands_are_not_lost_if_the_first_read_fails(cluster, tmp_path, monkeypatch):
    site = create_site(cluster, tmp_path)
    config = site.app.connection().transport.config

    def fail(*_, **__):
        raise muster.NotDone("no leader", "UNAVAILABLE", "NO_LEADER")

    def create_commands():
        with monkeypatch.context() as patch:
            patch.setattr(_control.Reader, "read", fail)
            return _control.Commands(config, "celery.pidbox", lambda _: {})

    early = create_commands()
    remember(site, "missed")
    late = create_commands()
    assert "missed" in early.next(0)["body"]
    assert late.next(0) is None


def test_restarted_worker_obeys_only_new_commands(cluster, tmp_path):
    site = create_site(cluster, tmp_path)
    site.app.control.shutdown()
    with ready(site, "--queues=celery", "--pool=threads") as worker:
        # This job keeps the quota full.
        waiting = site.add.apply_async((1, 2), queue="later")
        cluster.cli("tenant", "set", site.options["tenant"], "--jobs-max", "1")
        assert site.app.control.ping(**ASK) == PONG
        for queue in site.app.control.inspect(**ASK).active_queues()[NODE]:
            site.app.control.cancel_consumer(queue["name"])
        eventually(lambda: not site.app.control.inspect(**ASK).active_queues()[NODE])
        site.app.control.add_consumer("later")
        assert waiting.get(**WAIT) == 3
        site.app.control.shutdown()
        assert worker.wait() == 0


def test_events_are_written_only_for_a_monitor(cluster, tmp_path):
    site, events = create_site(cluster, tmp_path), []
    with ready(site, "--task-events", "--pool=threads", lease=6) as worker, site.app.connection() as connection:
        assert site.add.delay(1, 2).get(**WAIT) == 3
        assert site.app.control.ping(**ASK) == PONG
        assert site.client.list_jobs(kind="celery.event") == []

        receiver = site.app.events.Receiver(connection, {"*": events.append})
        capture = receiver.itercapture(timeout=TIMEOUT)

        def receive(type):
            # Heartbeats keep the capture from timing out.
            deadline = time.monotonic() + TIMEOUT
            while not (found := [event for event in events if event["type"] == type]):
                assert time.monotonic() < deadline, f"no event {type}"
                next(capture)
            return found[0]

        assert receive("worker-heartbeat")["hostname"] == NODE
        sent = celery_app.create_app(site.options, task_send_sent_event=True).send_task(site.add.name, (2, 3))
        assert {receive(f"task-{type}")["uuid"] for type in ("sent", "received", "succeeded")} == {sent.id}
        delayed = site.add.apply_async((1, 2), countdown=3_600)
        delayed.revoke()
        assert receive("task-revoked")["uuid"] == delayed.id
        assert worker.stop() == 0
        assert receive("worker-offline")["hostname"] == NODE


def test_encrypted_commands_survive_a_leader_kill(tmp_path):
    run_cli(tmp_path, "keyring", "create", "keyring.json")
    with Cluster(tmp_path, 3) as cluster:
        site = Site(tmp_path, address=cluster.address, timeout=TIMEOUT, keyring=str(tmp_path / "keyring.json"))
        with ready(site, "--pool=solo"):
            remember(site, "before")
            cluster.kill(cluster.leader())
            remember(site, "after", reply=True, **ASK)
        [record, *_] = site.client.list_jobs(kind="celery.control")
        assert b"remember" not in site.client.handle(record.id).get()._message.payload.data
    assert runs(tmp_path / "commands") == ["before", "after"]


def test_cluster_that_has_not_been_upgraded_supports_only_ping_and_revoke(tmp_path):
    with Cluster(tmp_path, 1, arguments=["--level-max", "5"]) as cluster:
        site = Site(tmp_path, address=cluster.address, **PATIENT)
        with ready(site, "--pool=solo", "--task-events"):
            assert site.app.control.ping(**ASK) == PONG
            for options in ({}, {"pattern": "*", "matcher": "glob"}, {"reply": True, "timeout": 0}):
                waiting = site.add.apply_async((1, 2), countdown=3_600)
                site.app.control.revoke(waiting.id, **options)
                assert waiting.state == "REVOKED"
            with pytest.raises(Unsupported, match="command 'remember' until every node runs release"):
                remember(site, "too early")
            with pytest.raises(Unsupported, match="event monitors until"), site.app.connection() as connection:
                site.app.events.Receiver(connection).capture(limit=1, wakeup=False)
