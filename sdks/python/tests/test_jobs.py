"""Jobs from enqueue to result, through a real node and worker."""

import asyncio
from datetime import datetime, timedelta, timezone

import pytest
import zstandard

import jobs
import muster
from muster._proto import jobs_pb2
from muster_harness import TIMEOUT, eventually

pytestmark = pytest.mark.usefixtures("app", "shared_worker")


def test_arguments_and_results_keep_their_types():
    parcel = jobs.Parcel(jobs.Size.SMALL, datetime(2030, 1, 2, tzinfo=timezone.utc), [1.5])
    assert jobs.ship.enqueue(parcel).result(TIMEOUT) == parcel
    assert jobs.add.enqueue(2, b=3).result(TIMEOUT) == 5


def test_async_api(app):
    async def scenario():
        handles = await asyncio.gather(*(jobs.add.aenqueue(a=number) for number in range(20)))
        assert [await handle.aresult(TIMEOUT) for handle in handles] == list(range(1, 21))
        waiting = await jobs.add.using(delay="1h").aenqueue(a=1)
        states = []
        async for job in waiting.awatch():
            states.append(job.state)
            await waiting.acancel()
        assert states == ["scheduled", "cancelled"]

    asyncio.run(scenario())
    asyncio.run(scenario())


def test_options_reach_the_cluster(queue):
    run_at = datetime.now(timezone.utc).replace(microsecond=0) + timedelta(hours=1)
    job = jobs.add.using(
        queue=queue,
        key=queue,
        version=3,
        priority="high",
        run_at=run_at,
        max_attempts=4,
        max_crashes=2,
        backoff=muster.Backoff.exponential("1s", "1m"),
        timeout="1m30s",
        heartbeat_timeout=5,
        expires_in=timedelta(days=1),
        deadline="2d",
        labels={"gpu": "yes"},
        preferred_labels={"zone": "a"},
        slots=2,
        metadata={"a": "b"},
        tags=["x"],
        limit_keys={"api": 2},
        cost=3,
        ordering_key="o",
        strict_order=True,
        on_cancel=jobs.add.prepare(a=41),
    )
    handle = job.enqueue(a=1)
    info = handle.get()
    assert (info.queue, info.version, info.priority, info.max_attempts) == (queue, 3, "high", 4)
    assert (info.state, info.available_at, info.tags, info.metadata["a"]) == ("scheduled", run_at, ["x"], "b")
    stored = info._message
    assert (stored.attempt_timeout.seconds, stored.slots, stored.cost, stored.limit_keys[0].cost) == (90, 2, 3, 2)
    duplicate = job.enqueue(a=1)
    assert (duplicate.id, duplicate.existed, handle.existed) == (handle.id, True, False)
    with pytest.raises(muster.WaitTimeout):
        handle.result(0)
    assert handle.cancel() == "cancelled"
    with pytest.raises(muster.JobFailed, match="cancelled"):
        handle.result(TIMEOUT)
    assert jobs.app.handle(handle.get()._message.on_cancel).result(TIMEOUT) == 42
    assert handle.redrive().id != handle.id


def test_rejections_are_typed(app, queue):
    unique = jobs.add.using(queue=queue, unique=muster.Unique(queue))
    unique.enqueue(a=1)
    with pytest.raises(muster.NotDone) as rejected:
        unique.enqueue(a=2)
    assert rejected.value.reason == "UNIQUE_CONFLICT"
    with pytest.raises(muster.NotFound):
        app.handle(rejected.value.job_id).get()

    mixed = [jobs.add.using(queue=queue).prepare(a=3), unique.prepare(a=4)]
    with pytest.raises(muster.NotDone, match="UNIQUE_CONFLICT"):
        app.enqueue_many(mixed, atomic=True)
    assert len(app.list_jobs(queue=queue)) == 1
    with pytest.raises(muster.BulkEnqueueError) as partial:
        app.enqueue_many(mixed)
    assert [type(result) for result in partial.value.results] == [muster.JobHandle, muster.NotDone]
    assert len(app.list_jobs(queue=queue)) == 2


def test_bulk_enqueue_list_and_cancel_span_several_calls(app, queue):
    job = jobs.add.using(queue=queue)
    ids = [handle.id for handle in app.enqueue_many(job.prepare(a=number) for number in range(1_100))]
    assert {info.id for info in app.list_jobs(queue=queue, states=["available"], limit=2_000)} == set(ids)
    assert app.handle(ids[1_050]).get().payload == b'{"a":1050}'
    assert app.cancel_jobs(ids) == 1_100


@pytest.mark.parametrize(
    ("how", "error", "attempts"),
    [
        ("plain", "KeyError", 2),
        ("exit", "SystemExit", 2),
        ("permanent", "Declined", 1),
        ("large result", "ResultTooLarge", 1),
        ("odd result", "ResultInvalid", 1),
    ],
)
def test_failures(how, error, attempts):
    job = jobs.fail.enqueue(how).wait(TIMEOUT)
    assert (job.state, job.error.type, job.attempts) == ("dead", error, attempts)


def test_stack_trace_starts_at_the_handler_and_is_truncated_in_the_middle():
    error = jobs.fail.enqueue("long trace").wait(TIMEOUT).error
    assert error.details.splitlines()[1].endswith("in fail")
    assert "bytes truncated" in error.details
    assert error.details.endswith("é end\n")
    assert len(error.details.encode()) <= 16 << 10


@pytest.mark.parametrize(("how", "outcome"), [("snooze", "snoozed"), ("throttle", "throttled"), ("retry", "failed")])
def test_postponed_jobs(how, outcome):
    handle = jobs.fail.using(limit_key=how).enqueue(how)
    job = eventually(lambda: (job := handle.get()).history and job.history[0].ended_at and job)
    assert [attempt.outcome for attempt in job.history] == [outcome]
    assert job.attempts == (how == "retry")
    assert not job.finished


@pytest.mark.parametrize(
    ("payload", "message"),
    [
        ({"a": "1"}, "a: expected int, got '1'"),
        ({}, "missing argument a"),
        ({"a": 1, "c": 2}, "unexpected argument c"),
        ([1], "expected a JSON object"),
        (b"\xff{", "not valid JSON"),
    ],
)
def test_invalid_payload_fails_its_job_permanently(app, payload, message):
    job = app.enqueue(muster.NewJob("add", payload)).wait(TIMEOUT)
    assert (job.state, job.attempts, job.error.type) == ("dead", 1, "InvalidPayload")
    assert message in job.error.message


@pytest.mark.parametrize(
    ("plain", "padding", "outcome"),
    [(b'{"a":1}', 100, "2"), (None, 0, "not valid Zstandard"), (b"{}", 64 << 20, "larger than")],
)
def test_compressed_payload(app, plain, padding, outcome):
    job = muster.NewJob("add", zstandard.compress(plain + b" " * padding) if plain else b"not compressed")
    job._spec.payload.encoding = jobs_pb2.ENCODING_ZSTD
    finished = app.enqueue(job).wait(TIMEOUT)
    assert finished.attempts == 1
    assert outcome in str(finished.error or finished.result)


def test_steps_checkpoints_progress_logs_and_children(app):
    handle = jobs.stages.enqueue("word")
    assert handle.result(TIMEOUT) == [1, {"word": "word"}]
    job = handle.get()
    assert job.progress == muster.Progress(1, 2, "pages", "word")
    assert [attempt.log for attempt in job.history] == [["WARNING jobs: processing word"]] * 2
    assert [app.handle(child.id).result(TIMEOUT) for child in app.list_jobs(parent=handle.id)] == [3]
    assert jobs.async_stages.enqueue().result(TIMEOUT) == 1


def test_enqueue_hook_and_middleware(cluster):
    client = muster.Client(address=cluster.address, timeout=TIMEOUT)
    client.before_enqueue(lambda kind, metadata: metadata.update(trace=kind))
    job = client.enqueue(muster.NewJob("reverse", b"\x00ab")).wait(TIMEOUT)
    assert (job.result_bytes, job.history[0].log) == (b"ba\x00", ["before reverse", "after"])


@pytest.mark.parametrize("handler", ["sync", "async"])
def test_cancel_stops_a_running_handler(handler, tmp_path):
    handle = jobs.block.enqueue(str(tmp_path), True) if handler == "sync" else jobs.sleep.enqueue(str(tmp_path))
    eventually(lambda: list(tmp_path.glob("started-*")))
    assert handle.cancel() == "running"
    assert [attempt.outcome for attempt in handle.wait(TIMEOUT).history] == ["cancelled"]


def test_result_after_cancel_is_a_success(tmp_path):
    handle = jobs.block.enqueue(str(tmp_path))
    states = []
    for job in handle.watch():
        states.append(job.state)
        if job.state == "running":
            eventually(lambda: list(tmp_path.glob("started-*")))
            handle.cancel()
            (tmp_path / "release").touch()
    assert states[-2:] == ["running", "succeeded"]


def test_workflow(app):
    flow = muster.Workflow("sums")
    first = flow.add("first", jobs.add.prepare(a=1))
    flow.add("second", jobs.inputs.prepare(), after=[first])
    flow.add("cleanup", jobs.add.prepare(a=1), after={first: "failed"})
    info = app.run_workflow(flow).wait(TIMEOUT)
    assert (info.state, info.jobs["cleanup"].state) == ("succeeded", "cancelled")
    assert app.handle(info.jobs["second"].job_id).result(TIMEOUT)["parents"] == {"first": 2}


def test_batch(app):
    batch = app.open_batch("import", on_success=jobs.add.prepare(a=6))
    jobs.fan_out.using(batch=batch.id).enqueue(3)
    batch.seal()
    info = batch.wait(TIMEOUT)
    assert (info.state, info.succeeded) == ("succeeded", 4)
    assert app.handle(info.callbacks["on_success"]).result(TIMEOUT) == 7


def test_events(app):
    app.set_event_rule("sum", event="paid", kind="add")
    waiting = jobs.inputs.using(wait_for=muster.WaitFor("paid", "order-1")).enqueue()
    published = app.publish("paid", {"a": 4}, key="order-1")
    app.delete_event_rule("sum")
    assert waiting.result(TIMEOUT)["event"] == {"a": 4}
    assert app.handle(published.jobs["sum"]).result(TIMEOUT) == 5


def test_event_rule_warns_of_the_options_that_only_the_definition_has(cluster, caplog):
    with muster.App(address=cluster.address, timeout=TIMEOUT, attempt_timeout=TIMEOUT) as own:
        own.job("mail", queue="mail", max_attempts=3, compress=True)(lambda: None)
        own.set_event_rule("mail", event="sent", kind="mail", queue="mail", max_attempts=None)
        assert not caplog.messages
        own.set_event_rule("mail", event="sent", kind="mail", max_attempts=5)
        own.delete_event_rule("mail")
    assert ["definition of 'mail': queue." in message for message in caplog.messages] == [True]


def test_schedules(app):
    declared = eventually(lambda: [schedule for schedule in app.list_schedules() if schedule.name == "declared"])
    assert (declared[0].cron, declared[0].zone) == ("0 2 * * *", "Europe/Berlin")
    assert app.set_schedule("yearly", jobs.add.prepare(a=8), every="365d", catch_up=3).every == 365 * 86_400
    app.pause_schedule("yearly")
    assert app.get_schedule("yearly").paused
    assert app.trigger_schedule("yearly").result(TIMEOUT) == 9
    app.resume_schedule("yearly")
    assert not app.get_schedule("yearly").paused
    app.delete_schedule("yearly")
    with pytest.raises(muster.NotFound):
        app.get_schedule("yearly")


def test_fail_on_timeout_overrides_the_default_of_the_kind(app, cluster, queue):
    cluster.cli("kind", "set", "strict", "--fail-on-timeout", "true")
    handles = app.enqueue_many(muster.NewJob("strict", queue=queue, fail_on_timeout=value) for value in (None, False))
    assert [handle.get().fail_on_timeout for handle in handles] == [True, False]
