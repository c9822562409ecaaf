"""The Celery transport and result backend, with real prefork workers."""

import contextlib
import os
import pickle
import shutil
import signal
import socket
import subprocess
import sys
import threading
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timedelta, timezone

import pytest
from celery import chord, group
from celery.exceptions import ChordError, TaskRevokedError
from celery.result import GroupResult
from celery.utils.functional import regen
from celery.utils.nodenames import worker_direct
from kombu.exceptions import OperationalError

import celery_app
import muster
from celery_site import PATIENT, WAIT, Site, install_entry_points, outcomes, runs, started
from harness import TESTS, WorkerProcess, environment, is_alive
from muster._proto import jobs_pb2
from muster.celery import Unsupported, _job_errors, _outages
from muster_harness import TIMEOUT, Cluster, eventually, free_port, run_cli


@pytest.fixture(scope="module")
def shared(cluster):
    cluster.cli("tenant", "create", "celery")
    site = Site(cluster.directory, address=cluster.address, tenant="celery", **PATIENT)
    with site.worker(build="v2") as worker:
        worker.wait_for_log("ready.")
        yield site


@pytest.fixture
def site(shared):
    shared.app.set_current()
    return shared


def test_task_is_one_job_with_its_result(site):
    result = site.add.apply_async((1, 2), priority=9)
    assert result.get(**WAIT) == 3
    [job] = site.jobs(result)
    assert (job.kind, job.queue, job.priority, job.state) == ("celery_app.add", "celery", "high", "succeeded")
    assert site.client.handle(job.id).get().result["result"] == 3
    assert site.client.handle(job.id).get().history[-1].build == "v2"
    result.forget()
    assert site.app.AsyncResult(result.id).state == "PENDING"


def test_autoscaler_starts_a_process_for_a_task_that_needs_confirmation(cluster, site, queue):
    cluster.cli("queue", "set", queue, "--fail-on-timeout", "true", "--tenant", "celery")
    with site.worker("--queues", queue, "--autoscale=2,0"):
        assert site.add.apply_async((1, 2), queue=queue).get(**WAIT) == 3


@pytest.mark.parametrize("pool", ["prefork", "threads", "solo"])
def test_busy_worker_leaves_a_shared_limit_to_another_tenant(cluster, site, queue, tmp_path, pool):
    cluster.cli("limit", "set", "queue", queue, "--concurrency", "2", "--shared")
    results = [site.block.apply_async((str(tmp_path),), queue=queue) for _ in range(4)]
    with site.worker("--queues", queue, "--concurrency=1", f"--pool={pool}"):
        eventually(lambda: started(tmp_path))
        other = Site(cluster.directory, address=cluster.address, **PATIENT)
        with other.worker("--queues", queue, "--pool=solo"):
            assert other.add.apply_async((1, 2), queue=queue).get(timeout=TIMEOUT / 2) == 3
        (tmp_path / "release").touch()
        finished = [site.handle(result).wait(TIMEOUT) for result in results]
    assert [(job.state, job.attempts) for job in finished] == [("succeeded", 1)] * 4


def test_task_that_waits_for_its_rate_limit_releases_a_shared_limit(cluster, site, queue, tmp_path):
    cluster.cli("limit", "set", "queue", queue, "--concurrency", "2", "--shared")
    (tmp_path / "release").touch()
    results = [site.hourly.apply_async((str(tmp_path), str(number)), queue=queue) for number in range(4)]
    with site.worker("--queues", queue, "--concurrency=4"):
        eventually((tmp_path / "runs").exists)
        assert site.add.apply_async((1, 2), queue=queue).get(**WAIT) == 3
        expected = ["available"] * 3 + ["succeeded"]
        eventually(lambda: sorted(site.handle(each).get().state for each in results) == expected)
    assert len(runs(tmp_path / "runs")) == 1


def test_success_is_reported_once(site, queue):
    (site.directory / "calls").unlink(missing_ok=True)
    with site.worker("--queues", queue, "--concurrency=1", "--include=celery_call_log") as worker:
        assert site.add.apply_async((1, 2), queue=queue).get(**WAIT) == 3
        # The worker sends its outstanding reports before it exits.
        assert worker.stop() == 0
    assert runs(site.directory / "calls").count("ReportAttemptRequest") == 1


def test_reports_travel_with_the_next_fetch(site, queue):
    results = [site.add.apply_async((1, 2), queue=queue, ignore_result=True) for _ in range(4)]
    (site.directory / "calls").unlink(missing_ok=True)
    with site.worker("--queues", queue, "--concurrency=1", "--prefetch-multiplier=1", "--include=celery_call_log"):
        jobs = [site.handle(result).wait(TIMEOUT) for result in results]
    assert [(job.state, job.attempts) for job in jobs] == [("succeeded", 1)] * 4
    assert "ReportAttemptRequest" not in runs(site.directory / "calls")


def test_lost_fetch_response_delays_no_task(site, queue):
    result = site.add.apply_async((1, 2), queue=queue)
    with site.worker("--queues", queue, "--concurrency=1", "--include=celery_lost_fetch"):
        job = site.handle(result).wait(TIMEOUT)
    assert (job.state, job.crashes, runs(site.directory / "lost")) == ("succeeded", 0, [job.id])


def test_large_result_binary_message_and_custom_id(site):
    result = site.text.apply_async((300_000,), compression="zlib", task_id="report 17")
    assert result.get(**WAIT) == "x" * 300_000
    assert site.handle(result).wait(TIMEOUT).state == "succeeded"
    result = site.text.delay(2 << 20)
    assert "BackendStoreError" in repr(result.get(propagate=False, **WAIT))
    assert site.handle(result).wait(TIMEOUT).state == "dead"


def test_results_and_forget_outlast_the_cancelled_jobs(cluster, site):
    medium, large, forgotten = site.text.delay(100_000), site.text.delay(300_000), site.add.delay(1, 2)
    ids = [result.id for result in (medium, large, forgotten)]
    for result in (medium, large, forgotten):
        site.handle(result).wait(TIMEOUT)
    forgotten.forget()
    cluster.cli("history", "purge", "--state", "cancelled", "--tenant", "celery")
    assert [site.app.AsyncResult(id).state for id in ids] == ["SUCCESS", "SUCCESS", "PENDING"]


def test_large_result_is_stored_while_a_limit_stops_its_record(cluster, site):
    cluster.cli("queue", "pause", "celery.state", "--tenant", "celery")
    try:
        assert len(site.text.delay(300_000).get(**WAIT)) == 300_000
    finally:
        cluster.cli("queue", "resume", "celery.state", "--tenant", "celery")


def test_failure_is_a_dead_job_and_calls_the_error_callback(site, tmp_path):
    result = site.decline.apply_async(link_error=site.touch.s(path=str(tmp_path / "called")))
    with pytest.raises(celery_app.Declined) as raised:
        result.get(**WAIT)
    job = site.handle(result).wait(TIMEOUT)
    assert (job.state, job.attempts, job.error.type) == ("dead", 1, "Declined")
    assert job.error.message == "('card declined', 402)"
    assert 'raise Declined("card declined", 402)' in job.error.details
    assert raised.value.args == site.app.AsyncResult(result.id).result.args == ("card declined", 402)
    eventually((tmp_path / "called").exists)
    assert site.handle(result).redrive().wait(TIMEOUT).error.type == "Declined"


def test_exception_of_a_dead_job_can_be_pickled(site):
    # The worker rejects this serializer and stores no state, so the exception is derived from the job.
    error = site.add.apply_async((1, 2), serializer="pickle").get(propagate=False, **WAIT)
    command = [sys.executable, "-c", "import pickle, sys; print(repr(pickle.load(sys.stdin.buffer)))"]
    output = subprocess.check_output(command, input=pickle.dumps(error), env=environment(), timeout=TIMEOUT)
    assert output.decode().strip() == repr(error) and output.startswith(b"ContentDisallowed(")


def test_error_type_of_a_dead_job_can_be_a_builtin_name():
    assert all(issubclass(getattr(_job_errors, name), Exception) for name in ("AttributeError", "type", "Other"))
    assert not hasattr(_job_errors, "__path__")


def test_task_that_parks_a_copy_of_itself_still_fails(site):
    result = site.decline_and_park.delay()
    eventually(lambda: [job.state for job in site.jobs(result)] == ["dead", "scheduled"])
    assert result.state == "FAILURE"
    result.revoke()


def test_task_that_is_sent_again_does_not_have_its_earlier_outcome(site, tmp_path):
    id = str(uuid.uuid4())
    with pytest.raises(celery_app.Declined):
        site.decline.apply_async(task_id=id).get(**WAIT)
    site.handle(site.app.AsyncResult(id)).wait(TIMEOUT)
    waiting = site.add.apply_async((1, 2), task_id=id, countdown=3_600)
    assert waiting.state == "PENDING"
    waiting.revoke()
    assert waiting.state == "REVOKED"
    revoked = site.jobs(waiting)[-1].id

    def is_revocation_recorded():
        jobs = site.client.list_jobs(kind="celery.outcome.celery")
        return any(job.metadata["job"] == revoked and job.finished for job in jobs)

    for directory in (tmp_path / "after failure", tmp_path / "after success"):
        directory.mkdir()
        result = site.block.apply_async((str(directory),), task_id=id)
        [pid] = eventually(lambda directory=directory: started(directory))
        eventually(is_revocation_recorded)
        assert result.state == "PROGRESS"
        (directory / "release").touch()
        assert result.get(**WAIT) == pid


def test_retries(site):
    recovers, exhausted = site.flaky.delay(2), site.flaky.delay(3)
    assert recovers.get(**WAIT) == 2
    assert isinstance(exhausted.get(propagate=False, **WAIT), celery_app.Declined)
    eventually(lambda: [job.state for job in site.jobs(exhausted)] == ["succeeded", "succeeded", "dead"])
    assert site.app.AsyncResult(exhausted.id).state == "FAILURE"


def test_cluster_holds_delayed_tasks_and_revoke_cancels_them(site):
    eta = (datetime.now(timezone.utc) + timedelta(days=40)).replace(microsecond=0)
    later, soon = site.add.apply_async((1, 1), eta=eta), site.add.apply_async((2, 2), countdown=0.5)
    assert soon.get(**WAIT) == 4
    [job] = site.jobs(later)
    assert (job.state, job.available_at, later.state) == ("scheduled", eta, "PENDING")
    later.revoke()
    with pytest.raises(TaskRevokedError):
        later.get(**WAIT)


def test_expired_task_is_cancelled(site):
    result = site.add.apply_async((1, 1), countdown=0.3, expires=0.1)
    assert site.handle(result).wait(TIMEOUT).state == "cancelled"
    assert result.state == "REVOKED"


def test_chain_group_chord_and_replace(site):
    chained = (site.add.s(1, 1) | site.replaced.s() | site.add.s(10))()
    grouped = group(site.add.s(number, number) for number in range(5))()
    joined = chord([site.add.s(1, 2), site.flaky.s(1)], site.total.s() | site.add.s(100))()
    assert chained.get(**WAIT) == 13
    assert joined.get(**WAIT) == 104
    grouped.save()
    assert GroupResult.restore(grouped.id, app=site.app).get(**WAIT) == [0, 2, 4, 6, 8]
    grouped.delete()
    assert GroupResult.restore(grouped.id, app=site.app) is None


def test_nested_result_sets_can_be_joined(site):
    assert site.app.ResultSet([site.app.ResultSet([site.add.delay(1, 2)])]).join(**WAIT) == [[3]]


def test_chord_finishes_although_its_header_ignores_results(site):
    def ignoring(task, *arguments):
        return task.s(*arguments).set(ignore_result=True)

    assert chord([ignoring(site.add, 1, 2), site.add.s(3, 4)], site.total.s())().get(**WAIT) == 10
    for failing in (
        ignoring(site.decline),
        ignoring(site.decline) | site.add.s(1),
        ignoring(site.add, 1, 2).set(expires=-1),
    ):
        joined = chord([site.add.s(1, 2), failing], site.total.s())()
        assert isinstance(joined.get(propagate=False, **WAIT), ChordError)


def test_chord_fails_if_a_result_of_its_header_is_deleted(cluster, site, tmp_path):
    joined = chord([site.on_release.s(str(tmp_path), "slow"), site.add.s(1, 2)], site.total.s())(interval=0.01)
    fast = site.handle(joined.parent.results[1])
    fast.wait(TIMEOUT)

    def polls():
        return len(site.client.list_jobs(kind="celery.chord_unlock", limit=10_000))

    # One poll in eight checks the header.
    enough = polls() + 10
    eventually(lambda: polls() >= enough)
    cluster.cli("job", "delete", fast.id, "--tenant", "celery")
    (tmp_path / "release").touch()
    with pytest.raises(ChordError, match="was deleted before its chord finished"):
        site.app.AsyncResult(joined.id).get(**WAIT)


def test_chord_fails_if_a_large_result_is_deleted_before_its_first_poll(cluster, site):
    large = site.text.delay(300_000)
    site.handle(large).wait(TIMEOUT)
    records = site.client.list_jobs(kind="celery.state")
    [record] = (job for job in records if job.metadata.get("correlation_id") == large.id)
    cluster.cli("job", "delete", record.id, "--tenant", "celery")
    body = site.total.s()
    joined = body.freeze()
    site.app.backend.fallback_chord_unlock(GroupResult("header", [large], app=site.app), body, interval=0.01)
    with pytest.raises(ChordError, match="was deleted before its chord finished"):
        joined.get(**WAIT)


def test_first_poll_of_a_chord_is_early_unless_the_polls_are_limited(cluster):
    cluster.cli("tenant", "create", "polls")
    site = Site(cluster.directory, address=cluster.address, tenant="polls")
    for options, least, most in (({}, 0, 0.5), ({"max_retries": 3}, 1, 1)):
        before = datetime.now(timezone.utc)
        chord([site.add.s(1, 2), site.add.s(3, 4)], site.total.s()).apply_async(**options)
        after = datetime.now(timezone.utc)
        due = site.client.list_jobs(kind="celery.chord_unlock")[0]._message.run_at.ToDatetime(timezone.utc)
        # The cluster rounds the time to milliseconds.
        assert before + timedelta(seconds=least - 0.01) <= due <= after + timedelta(seconds=most + 0.01)


def test_chord_polls_in_the_queue_of_the_first_task_of_its_body(cluster):
    cluster.cli("tenant", "create", "routed")
    site = Site(cluster.directory, address=cluster.address, tenant="routed")
    site.app.conf.task_routes = {"numbers:total": {"queue": "mail"}}
    for body in (site.total.s() | site.add.s(1), group(site.total.s() | site.add.s(1), site.total.s())):
        chord([site.add.s(1, 2), site.add.s(3, 4)], body)()
    assert [job.queue for job in site.client.list_jobs(kind="celery.chord_unlock")] == ["mail", "mail"]


def test_chord_polls_in_the_default_queue_if_the_route_of_its_body_has_no_queue(cluster):
    cluster.cli("tenant", "create", "topics")
    site = Site(cluster.directory, address=cluster.address, tenant="topics")
    site.app.conf.task_routes = {"numbers:total": {"exchange": "topics", "routing_key": "mail.total"}}
    chord([site.add.s(1, 2), site.add.s(3, 4)], site.total.s() | site.add.s(1))()
    assert [job.queue for job in site.client.list_jobs(kind="celery.chord_unlock")] == ["celery"]


def test_failure_reaches_tasks_that_were_never_sent(site):
    chained = (site.decline.s() | site.add.s(1))()
    joined = chord([site.add.s(1, 2), site.decline.s()], site.total.s())()
    assert isinstance(chained.get(propagate=False, **WAIT), celery_app.Declined)
    assert isinstance(joined.get(propagate=False, **WAIT), ChordError)


def test_topic_routing_queue_length_and_purge(site):
    result = site.add.apply_async((1, 2), exchange="topics", routing_key="mail.eu")
    assert result.get(**WAIT) == 3
    assert site.jobs(result)[0].queue == "mail"
    waiting = site.add.apply_async((1, 2), queue="unserved")
    ported = site.client.enqueue(muster.NewJob("celery_app.add", {}, queue="unserved"))
    with site.app.connection_for_write() as connection:
        channel = connection.default_channel
        assert [channel.queue_declare(name, passive=True).message_count for name in ("unserved", "unused")] == [2, 0]
        assert channel.queue_purge("unserved") == 1
    assert (waiting.state, ported.get().state) == ("REVOKED", "available")


def test_worker_direct(site):
    node = f"celery@{socket.gethostname()}"
    for route in ({"queue": worker_direct(node)}, {"exchange": "C.dq2", "routing_key": node}):
        result = site.flaky.apply_async((1,), **route)
        assert result.get(**WAIT) == 1
        assert {job.queue for job in site.jobs(result)} == {f"celery-at-{socket.gethostname()}.dq2"}


def test_topic_routing_from_a_thread_without_a_current_app(site):
    # A new application has no connection that has declared its queues.
    app = celery_app.create_app({**site.options, "build": "producer"})
    with ThreadPoolExecutor() as threads:
        sent = threads.submit(app.send_task, site.add.name, (1, 2), exchange="topics", routing_key="mail.eu")
    assert site.jobs(sent.result())[0].queue == "mail"


def test_time_limit_is_a_failure(site, tmp_path):
    result = site.block.apply_async((str(tmp_path),), time_limit=0.5)
    job = site.handle(result).wait(TIMEOUT)
    assert (job.state, job.attempts, job.error.type) == ("dead", 1, "TimeLimitExceeded")


def test_killed_pool_process_runs_its_task_again(site, tmp_path):
    result = site.block.delay(str(tmp_path))
    [pid] = eventually(lambda: started(tmp_path))
    assert (result.state, result.info) == ("PROGRESS", {"done": 1})
    os.kill(pid, signal.SIGKILL)
    (tmp_path / "release").touch()
    assert result.get(**WAIT) != pid
    assert outcomes(site.handle(result)) == ["crashed", "succeeded"]


def test_requeued_task_is_marked_as_redelivered(site, tmp_path):
    result = site.requeue_late.delay(str(tmp_path / "runs"))
    assert result.get(**WAIT) == "redelivered"
    assert runs(tmp_path / "runs") == ["False", "True"]


def test_task_that_was_acknowledged_early_is_not_requeued(site, tmp_path):
    job = site.handle(site.requeue_early.delay(str(tmp_path / "runs"))).wait(TIMEOUT)
    assert (job.state, runs(tmp_path / "runs")) == ("dead", ["False"])


def test_final_rejection_calls_the_error_callback(site, tmp_path):
    site.refuse.apply_async(link_error=site.touch.s(path=str(tmp_path / "called")))
    eventually((tmp_path / "called").exists)


def test_custom_strategy_finishes_jobs_by_acknowledgement(site):
    handles = [site.handle(site.batched.delay(action)) for action in ("ack", "reject", "requeue")]
    handles.append(site.handle(site.batched.apply_async(("ack",), serializer="pickle")))
    assert [handle.wait(TIMEOUT).state for handle in handles] == ["succeeded", "dead", "succeeded", "dead"]
    assert outcomes(handles[2]) == ["handed_back", "succeeded"]


def test_oversized_argument_is_a_permanent_error(site):
    with pytest.raises(muster.InvalidArgument, match=r"task celery_app\.add is too large"):
        site.add.delay("x" * (1 << 20), "")


def test_oversized_argument_fails_the_next_step_of_a_chain(site, tmp_path):
    second = site.add.s("").on_error(site.touch.s(path=str(tmp_path / "called")))
    result = (site.text.s(1 << 20).set(ignore_result=True) | second | site.add.s(""))()
    assert site.handle(result.parent.parent).wait(TIMEOUT).state == "succeeded"
    for step in (result.parent, result):
        assert (step.state, type(step.result)) == ("FAILURE", muster.InvalidArgument)
    eventually((tmp_path / "called").exists)


def test_result_poll_lists_only_finished_jobs(site, monkeypatch):
    result = site.add.apply_async((1, 2), queue="unserved-by-any-worker")
    connection, lists = site.app.backend._connection, []
    call = connection.call
    monkeypatch.setattr(connection, "call", lambda request, *rest: lists.append(request) or call(request, *rest))
    assert result.state == "PENDING"
    assert [min(request.states, default=0) for request in lists] == [jobs_pb2.JOB_STATE_SUCCEEDED]


def test_get_returns_when_the_job_finishes_and_not_at_the_next_interval(site, tmp_path):
    # Another process has only the task id. The task runs as two jobs.
    result = site.app.AsyncResult(site.on_release.delay(str(tmp_path), "retry").id)
    started_at = time.monotonic()
    assert result.get(timeout=TIMEOUT, interval=TIMEOUT, on_interval=(tmp_path / "release").touch) == "retry"
    assert time.monotonic() - started_at < TIMEOUT


@pytest.mark.parametrize("grouped", [False, True])
def test_on_message_receives_each_state(site, tmp_path, grouped):
    messages = []

    def on_message(meta):
        messages.append((meta["status"], meta["result"]))
        (tmp_path / "release").touch()

    task = site.block.s(str(tmp_path))
    value = (group([task]) if grouped else task).delay().get(on_message=on_message, **WAIT)
    [pid] = started(tmp_path)
    assert (messages, value) == ([("PROGRESS", {"done": 1}), ("SUCCESS", pid)], [pid] if grouped else pid)


def test_get_does_not_poll_a_live_job(site, monkeypatch):
    result = site.add.apply_async((1, 2), countdown=3_600)
    reads, read = [], result.backend._get_task_meta_for
    monkeypatch.setattr(result.backend, "_get_task_meta_for", lambda task_id: reads.append(task_id) or read(task_id))
    with pytest.raises(result.TimeoutError):
        result.get(timeout=0.5, interval=0.01)
    assert len(reads) <= 3


@pytest.mark.parametrize("method", ["get", "ready"])
def test_results_of_a_group_are_read_concurrently(site, monkeypatch, method):
    members = [site.app.AsyncResult(str(uuid.uuid4())) for _ in range(5)]
    backend, together = members[0].backend, threading.Barrier(4, timeout=TIMEOUT)
    for number, member in enumerate(members):
        backend.mark_as_done(member.id, number)
    read = backend._get_task_meta_for

    def read_together(task_id):
        if task_id != members[0].id:
            together.wait()
        return read(task_id)

    monkeypatch.setattr(backend, "_get_task_meta_for", read_together)
    # A group that was created from a generator has a lazy list of results.
    grouped = site.app.GroupResult("group", regen(iter(members)))
    assert getattr(grouped, method)() == {"get": [0, 1, 2, 3, 4], "ready": True}[method]


def unsent_chord(site, size):
    header = [site.app.AsyncResult(str(uuid.uuid4())) for _ in range(size)]
    return header, site.app.AsyncResult(str(uuid.uuid4()), parent=GroupResult("header", header, app=site.app))


def test_get_does_not_read_a_large_header_at_every_poll(site, monkeypatch):
    header, body = unsent_chord(site, 50)
    reads, read = [], body.backend._get_task_meta_for
    monkeypatch.setattr(body.backend, "_get_task_meta_for", lambda task_id: reads.append(task_id) or read(task_id))
    with pytest.raises(body.TimeoutError):
        body.get(timeout=0.002, interval=0.0001)
    assert reads.count(header[0].id) < reads.count(body.id) / 2


def test_get_raises_the_header_error_if_the_body_fails_between_polls(site):
    [task], body = unsent_chord(site, 1)

    def fail(*_):
        body.backend.mark_as_failure(task.id, celery_app.Declined("card declined"))
        body.backend.mark_as_failure(body.id, ChordError("the header failed"))

    with pytest.raises(celery_app.Declined):
        body.get(on_interval=fail, **WAIT)


def test_unusable_messages_are_dead_and_other_jobs_are_left_alone(site):
    other = site.client.enqueue(muster.NewJob("celery_app.add", {}, queue="celery"))
    garbage = site.client.enqueue(muster.NewJob("celery_app.add", [], queue="celery", version=5_000))
    unknown = site.handle(site.app.send_task("missing"))
    pickled = site.handle(site.add.apply_async((1, 2), serializer="pickle"))
    classes = [handle.wait(TIMEOUT).error.type for handle in (garbage, unknown, pickled)]
    assert classes == ["DecodeError", "NotRegistered", "ContentDisallowed"]
    assert other.get().state == "available"


@pytest.mark.parametrize("key", ["worker.hired", "task.created"])
def test_other_messages_are_not_mistaken_for_events(site, key):
    with site.app.connection_for_write() as connection, pytest.raises(Unsupported, match="messages other than tasks"):
        connection.Producer().publish({"name": "Ada"}, exchange="staff", routing_key=key)


def test_unsupported_features_and_bad_settings_raise(site):
    with pytest.raises(muster.InvalidArgument, match="queue"):
        site.add.apply_async((1, 2), queue="a b")
    with pytest.warns(UserWarning, match="ignores priority 3"):
        site.add.apply_async((1, 2), priority=3)
    with pytest.raises(Unsupported, match="task_protocol 1"):
        celery_app.create_app(site.options, task_protocol=1).send_task("add")
    with pytest.raises(muster.InvalidArgument, match="tenat: unknown option; did you mean tenant"):
        celery_app.create_app({**site.options, "tenat": "shop"}).send_task("add")
    with pytest.raises(OperationalError, match="NO_NODE_REACHABLE"):
        celery_app.create_app({"address": f"127.0.0.1:{free_port()}", "timeout": 0.1}).send_task("add")


def test_backend_during_an_outage():
    app = celery_app.create_app({"address": f"127.0.0.1:{free_port()}", "timeout": 0.05})
    result = app.AsyncResult("second", parent=app.AsyncResult("first"))
    started_at = time.monotonic()
    with pytest.raises(result.TimeoutError) as raised:
        result.get(timeout=0.3)
    assert time.monotonic() - started_at >= 0.3 and isinstance(raised.value, muster.NotDone)
    for call in (result.get, result.forget, app.GroupResult("group", [result]).save, result.ready):
        with pytest.raises(OperationalError) as raised:
            call()
        assert isinstance(raised.value, muster.NotDone) and raised.value.reason == "NO_NODE_REACHABLE"


@pytest.mark.parametrize(
    ("change", "problem"),
    [
        ("celery.version_info = (5, 4, 0)", "; install Celery 5.5, 5.6 or 5.7"),
        ("del celery._state._get_active_apps", "which lacks celery._state._get_active_apps;"),
    ],
)
def test_unsuitable_celery_is_rejected_at_startup(change, problem):
    program = f"import celery, celery._state; {change}; from muster.celery import Transport"
    result = subprocess.run([sys.executable, "-c", program], env=environment(), capture_output=True, timeout=TIMEOUT)
    error = result.stderr.decode().splitlines()[-1]
    assert "the Muster transport does not support Celery 5." in error and problem in error


def test_shutdown_finishes_running_tasks_and_hands_back_reserved_ones(site, queue, tmp_path):
    running = site.block.apply_async((str(tmp_path),), queue=queue)
    with site.worker("--queues", queue, "--concurrency=1") as worker:
        eventually(lambda: started(tmp_path))
        reserved = site.handle(site.add.apply_async((1, 2), queue=queue))
        worker.wait_for_log("received", 2)
        worker.terminate()
        eventually(lambda: reserved.get().state != "running")
        (tmp_path / "release").touch()
        assert worker.wait() == 0
    assert running.state == "SUCCESS"
    assert set(outcomes(reserved)) == {"handed_back"}


def test_lease_is_renewed_until_the_worker_is_killed(site, queue, tmp_path):
    result = site.block.apply_async((str(tmp_path),), queue=queue)
    handle = site.handle(result)
    first_expiry = {}

    def renewed():
        job = handle.get()
        expiry = job._message.lease_until.ToNanoseconds()
        return expiry and expiry > first_expiry.setdefault(job.history[-1].fence, expiry)

    with site.worker("--queues", queue, "--concurrency=1", lease=6):
        pids = eventually(lambda: started(tmp_path))
        eventually(renewed)
    # Celery's pool processes exit with their parent only on Linux.
    if sys.platform != "linux":
        for pid in filter(is_alive, pids):
            os.kill(pid, signal.SIGKILL)
    eventually(lambda: not any(map(is_alive, pids)))
    (tmp_path / "release").touch()
    with site.worker("--queues", queue, "--concurrency=1"):
        assert result.get(**WAIT) not in pids
    assert outcomes(handle)[-2:] == ["crashed", "succeeded"]


def test_leader_kill_loses_no_encrypted_task_while_the_pool_forks(tmp_path):
    run_cli(tmp_path, "keyring", "create", "keyring.json")
    with Cluster(tmp_path, 3) as cluster:
        site = Site(tmp_path, address=cluster.address, timeout=TIMEOUT, keyring=str(tmp_path / "keyring.json"))
        with site.worker("--max-tasks-per-child=6", lease=10):
            running = site.block.delay(str(tmp_path))
            eventually(lambda: started(tmp_path))
            assert running.info == {"done": 1}
            chains = [(site.add.s(number, 1) | site.add.s(1))() for number in range(5)]
            cluster.kill(cluster.leader())
            chains += [(site.add.s(number, 1) | site.add.s(1))() for number in range(5, 10)]
            (tmp_path / "release").touch()
            assert [chain.get(**WAIT) for chain in chains] == list(range(2, 12))
            assert running.get(**WAIT) in started(tmp_path)
        assert all(len(site.jobs(chain.parent)) == 1 for chain in chains)
        assert site.handle(running).get()._message.result.startswith(b"\0encrypted")


def test_migration_example_on_both_systems(cluster, tmp_path):
    page = (TESTS.parents[2] / "docs/migrating/celery.md").read_text()
    for path in (TESTS.parent / "examples/from_celery").glob("*.py"):
        assert f"```python\n{path.read_text()}```" in page, f"the page does not show the current {path.name}"
        shutil.copy(path, tmp_path)
    install_entry_points(tmp_path)
    tenant = f"shop-{uuid.uuid4()}"
    cluster.cli("tenant", "create", tenant)
    variables = {"MUSTER_ADDRESS": cluster.address, "MUSTER_TENANT": tenant}
    # Both versions run side by side with the same kinds, as they do during a migration.
    with contextlib.ExitStack() as stack:
        celery = ["-m", "celery", "-A", "tasks", "worker", "--concurrency=1"]
        stack.enter_context(WorkerProcess(tmp_path, program=celery, **variables))
        stack.enter_context(WorkerProcess(tmp_path, target="ported:app", **variables))
        options = {"cwd": tmp_path, "env": environment(**variables), "stdout": subprocess.PIPE}
        runs = [
            stack.enter_context(subprocess.Popen([sys.executable, "-c", f"import {name}; {name}.main()"], **options))
            for name in ("tasks", "ported")
        ]
        assert [run.communicate(timeout=3 * TIMEOUT)[0] for run in runs] == [b"Order 17: 950 cents\n"] * 2


@pytest.mark.parametrize("reason", ["MEMORY_FULL", "BACKLOG_FULL"])
def test_full_cluster_is_not_treated_as_an_outage(reason):
    error = muster.NotDone("full", "RESOURCE_EXHAUSTED", reason, retry_after=1)
    assert (_outages.is_outage(error), _outages.is_backlog_full(error)) == (False, True)
