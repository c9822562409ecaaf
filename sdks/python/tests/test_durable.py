"""Durable functions without a server. sdks/conformance tests the rules that are common to all SDKs."""

import asyncio
import contextlib
import gc
import logging
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from datetime import datetime, timezone

import pytest

import muster
from muster import testing
from muster._proto import jobs_pb2, workers_pb2
from muster.testing._attempt import Execution
from muster_harness import TIMEOUT, eventually


@dataclass
class Box:
    weight: int


@pytest.fixture
def app():
    return muster.App()


@pytest.fixture
def pack(app):
    @app.job("pack")
    def pack(weight: int) -> Box:
        if weight < 0:
            raise ValueError("negative weight")
        return Box(weight)

    return pack


def define(app, handler):
    app.raw_handler("parent")(handler)
    return muster.NewJob("parent")


def run(app, handler, **situation):
    return testing.run(app, define(app, handler), **situation)


def run_once(app, handler, *timeline, error=None, opened=None, **lease):
    """Runs a single attempt and returns its report. `OpenSteps` returns `opened(step)`, or fails with `error`."""

    def respond(request, tenant):
        yield 0.001
        if isinstance(request, workers_pb2.KeepStepRequest) and not request.HasField("error"):
            return workers_pb2.KeepStepResponse()
        if opened:
            return workers_pb2.OpenStepsResponse(steps=[opened(step) for step in request.steps])
        raise error

    return run_with(app, handler, respond, *timeline, **lease)


def run_with(app, handler, respond, *timeline, **lease):
    define(app, handler)
    app._connection.intercept = respond
    execution = Execution(app, workers_pb2.LeasedJob(id="job", kind="parent", timeline=timeline, **lease))
    execution.run()
    return execution.report


def record(name, type="timer", state="pending", **fields):
    if (type, state) == ("child", "failed"):
        fields["child_state"] = jobs_pb2.JOB_STATE_DEAD
    return jobs_pb2.StepRecord(
        name=name, type=f"STEP_TYPE_{type.upper()}", state=f"STEP_STATE_{state.upper()}", **fields
    )


def pending(step):
    return record(step.name, step.WhichOneof("wait"), signal_number=step.signal.number, opened_at={"seconds": 1})


def awaited(report):
    return sorted(step.name for step in report.suspended.steps), report.suspended.count


@pytest.mark.parametrize("asynchronous", [False, True])
def test_every_kind_of_wait(app, pack, asynchronous):
    asked, later = [], datetime(2040, 1, 1, tzinfo=timezone.utc)

    def blocking(job):
        job.log("first")
        job.step("ask", lambda: asked.append(1))
        approval = job.receive("approval", timeout="3d")
        shipped = job.expect("shipped", event="order.shipped", key="7")
        boxes = job.gather([job.start(f"pack-{n}", pack.prepare(n)) for n in range(2)])
        job.log("second")
        job.sleep_for("rest", "14d")
        job.sleep_until("later", later)
        missed = job.wait_for("paid", event="order.paid", timeout="1d")
        last = job.call("last", pack.prepare(9))
        return [approval.json(Box).weight, shipped.result().json(), [box.weight for box in boxes], missed, last.weight]

    async def awaiting(job):
        job.log("first")
        await job.astep("ask", lambda: asyncio.to_thread(asked.append, 1))
        approval = await job.areceive("approval", timeout="3d")
        shipped = await job.aexpect("shipped", event="order.shipped", key="7")
        boxes = await job.agather([await job.astart(f"pack-{n}", pack.prepare(n)) for n in range(2)])
        job.log("second")
        await job.asleep_for("rest", "14d")
        await job.asleep_until("later", later)
        missed = await job.await_for("paid", event="order.paid", timeout="1d")
        last = await job.acall("last", pack.prepare(9))
        event = await shipped.aresult()
        return [approval.json(Box).weight, event.json(), [box.weight for box in boxes], missed, last.weight]

    attempt = run(
        app,
        awaiting if asynchronous else blocking,
        signals={"approval": [Box(5)]},
        events={"shipped": None},
        children={"pack-0": Box(1), "pack-1": Box(2), "last": Box(3)},
    )
    assert (attempt.result, asked, attempt.log) == ([5, None, [1, 2], None, 3], [1], ["first", "second"])
    assert attempt.started["pack-1"].arguments == {"weight": 1}
    steps = {step.name: step for step in attempt.timeline}
    assert (steps["later"].completed_at, steps["paid"].state, steps["shipped"].event_key) == (later, "timed_out", "7")


def test_wait_without_a_value_or_timeout_fails_the_test(app):
    with pytest.raises(AssertionError, match=r"signal step 'approval' \(number 2\); pass signals="):
        run(app, lambda job: [job.receive("approval"), job.receive("approval")], signals={"approval": [1]}, check=False)


def test_signal_that_lost_a_race_is_received_next(app):
    def handler(job):
        first = job.race([job.listen("vote"), job.timer("now", 0)])
        second = job.race([job.listen("vote"), job.timer("long", "2d"), job.timer("short", "1d")])
        return [first.name, second.name]

    define(app, handler)
    assert testing.run(app, muster.NewJob("parent"), signals={"vote": [1]}).result == ["vote", "short"]
    timeline = testing.run(app, muster.NewJob("parent")).timeline
    assert [step.signal_number for step in timeline if step.type == "signal"] == [1]


def test_later_attempt_keeps_waits_and_recorded_errors(app):
    calls = []

    def handler(job):
        with pytest.raises(muster.StepFailed) as failure:
            job.step("divide", lambda: calls.append(1) or 1 / 0, record_errors=True)
        assert (failure.value.name, failure.value.type) == ("divide", "ZeroDivisionError")
        word = job.receive("word").json()
        if job.attempt == 1:
            job.step("busy", busy, record_errors=True)
        return word

    def busy():
        raise muster.Retry("busy")

    first = run(app, handler, signals={"word": ["a"]}, check=False)
    assert first.outcome == "retrying"
    assert (testing.run(app, muster.NewJob("parent"), previous=first).result, calls) == ("a", [1])


def test_recorded_jobs_run_their_children_and_receive_signals(app, pack):
    @app.job("parent")
    def parent() -> list:
        job = muster.current()
        with pytest.raises(muster.ChildFailed, match="is dead: ValueError: negative weight"):
            job.call("bad", pack.prepare(-1))
        return [job.call("good", pack.prepare(job.receive("weight").json())).weight]

    with testing.record(app) as sent:
        handle = parent.enqueue()
        handle.signal("weight", 4)
        assert (sent.run_all(), handle.result(1)) == (3, [4])
    assert [(signal.job_id, signal.name, signal.json()) for signal in sent.signals] == [(handle.id, "weight", 4)]


@pytest.mark.parametrize(
    ("handler", "message"),
    [
        (lambda job: job.sleep_for("a", "3651d"), "step 'a' is invalid: delay: expected a duration"),
        (lambda job: job.timer("a"), "exactly one of delay and at"),
        (lambda job: job.receive(""), "name: expected a string of 1 to 128 bytes"),
        (lambda job: job.start("a", muster.NewJob("child", key="k")), "cannot have the option key"),
        (lambda job: [job.timer("a", 1), job.step("a", int)], "already used the step name 'a'"),
        (lambda job: job.step("a", lambda: job.sleep_for("b", 1)), "a step's function cannot wait"),
        (lambda job: job.gather(["a"]), "gather: expected a handle"),
        (lambda job: job.race([]), "at least one handle"),
        (lambda job: [job.timer(str(n), 1) for n in range(1_001)], "at most 1000 steps"),
    ],
)
def test_misuse_fails_the_job_permanently(app, handler, message):
    attempt = run(app, handler, check=False)
    assert (attempt.outcome, type(attempt.exception).__name__) == ("dead", "StepNotKept")
    assert message in str(attempt.exception)


def test_group_handler_cannot_wait(app, pack):
    pack.group(size=1, wait=0)(lambda jobs: jobs[0].context.sleep_for("a", 1))
    with pytest.raises(muster.Permanent, match="a group handler cannot suspend"):
        testing.run(app, pack.prepare(1))


def test_child_result_of_another_type_fails_the_attempt(app, pack):
    with pytest.raises(muster.Retry, match="step 'a': result: expected Box"):
        run(app, lambda job: job.call("a", pack.prepare(1)), children={"a": "text"})


@pytest.mark.parametrize("replacement", [None, RuntimeError("other")])
def test_handler_and_middleware_cannot_prevent_a_suspension(app, replacement):
    seen = []

    @app.middleware
    def swallow(job):
        try:
            yield
        except BaseException as error:
            seen.append(type(error))
            if replacement:
                raise replacement from None

    def handler(job):
        for call in (lambda: job.sleep_for("a", 1), lambda: job.step("b", lambda: seen.append("ran"))):
            with contextlib.suppress(BaseException):
                call()

    assert awaited(run_once(app, handler, record("a"))) == (["a"], 1)
    assert seen == [muster.Suspended]


def test_tasks_suspend_together_after_their_steps(app, caplog):
    finished = []

    async def handler(job):
        async def slow():
            await job.astep("slow", lambda: asyncio.sleep(0.05))
            finished.append("slow")
            await asyncio.gather(asyncio.gather(job.asleep_for("b", 1)))

        async def both():
            await job.agather([await job.atimer("c", 1), await job.atimer("d", 1)])

        for task in [asyncio.create_task(each) for each in (job.asleep_for("a", 1), slow(), both())]:
            await task

    assert awaited(run_once(app, handler, *map(record, "abcd"))) == (list("abcd"), 1)
    gc.collect()
    assert finished == ["slow"]
    assert not [entry for entry in caplog.records if entry.levelno >= logging.WARNING]


def test_waiting_thread_lets_a_step_of_another_thread_finish(app):
    running, finished = threading.Event(), []

    def handler(job):
        def slow():
            running.set()
            while not job._steps.driver._waiters:
                job.sleep(0.001)

        with ThreadPoolExecutor(1) as threads:
            threads.submit(lambda: finished.append(job.step("slow", slow)))
            assert running.wait(TIMEOUT)
            job.sleep_for("a", 1)

    assert (awaited(run_once(app, handler, record("a"))), finished) == ((["a"], 1), [None])


def test_blocking_wait_does_not_deadlock_the_event_loop(app):
    async def handler(job):
        task = asyncio.create_task(job.astep("slow", asyncio.Event().wait))
        await asyncio.sleep(0)
        try:
            job.sleep_for("a", 1)
        finally:
            task.cancel()

    assert "use the async variant" in run_once(app, handler, record("a")).failed.error.message


def test_blocking_wait_does_not_spin_while_a_task_can_continue(app):
    def respond(request, tenant):
        yield 0.001
        return workers_pb2.OpenStepsResponse(steps=[record("b"), record("a", state="succeeded", position=1)])

    async def handler(job):
        task = asyncio.create_task(job.asleep_for("a", 1))
        await asyncio.sleep(0)
        job.sleep_for("b", 1)
        await task

    define(app, handler)
    app._connection.intercept = respond
    execution = Execution(app, workers_pb2.LeasedJob(id="job", kind="parent", timeline=[record("a")]))
    execution.run()
    assert "use the async variant" in execution.report.failed.error.message


@pytest.mark.parametrize("in_thread", [False, True])
def test_handler_that_waits_for_its_suspended_task_is_cancelled(app, monkeypatch, in_thread):
    monkeypatch.setattr("muster._unwinding._UNWIND_SECONDS", 0)

    async def handler(job):
        rested = asyncio.Event()

        async def rest():
            await (asyncio.to_thread(job.sleep_for, "a", 1) if in_thread else job.asleep_for("a", 1))
            rested.set()

        task = asyncio.create_task(rest())
        await rested.wait()
        await task

    assert awaited(run_once(app, handler, record("a"))) == (["a"], 1)


def test_cleanup_of_a_handler_that_receives_the_suspension_is_not_cancelled(app, monkeypatch):
    monkeypatch.setattr("muster._unwinding._UNWIND_SECONDS", 0)
    cleaned = []

    async def handler(job):
        try:
            await job.asleep_for("a", 1)
        finally:
            for _ in range(10):
                await asyncio.sleep(0)
            cleaned.append(True)

    assert (awaited(run_once(app, handler, record("a"))), cleaned) == ((["a"], 1), [True])


@pytest.mark.parametrize(("compensates", "failed_steps"), [(False, ["a"]), (True, [])])
def test_only_uncompensated_failure_is_reported_as_a_failed_step(app, pack, compensates, failed_steps):
    async def handler(job):
        try:
            await asyncio.gather(job.acall("a", pack.prepare(1)), job.acall("b", pack.prepare(1)))
        except muster.ChildFailed:
            if compensates:
                await job.astep("undo", lambda: asyncio.sleep(0))
            raise

    opened = {"opened_at": {"seconds": 1}, "child_id": "child"}
    failed = record("a", "child", "failed", position=1, completed_at={"seconds": 2}, **opened)
    report = run_once(app, handler, failed, record("b", "child", **opened)).failed
    assert (report.not_retryable, report.failed_steps) == (True, failed_steps)


def test_full_quota_snoozes_the_job_even_if_the_handler_catches_errors(app, pack):
    def handler(job):
        try:
            job.call("a", pack.prepare(1))
        except Exception:
            pytest.fail("the handler must not see the rejection")

    error = muster.NotDone("full", "RESOURCE_EXHAUSTED", "QUOTA_EXCEEDED", retry_after=3)
    assert run_once(app, handler, error=error).snoozed.delay.seconds == 3


@pytest.mark.parametrize(
    ("handler", "code", "field", "message"),
    [
        (lambda job: job.sleep_for("a", 1), "UNIMPLEMENTED", None, ""),
        (lambda job: job.sleep_for("a", 1), "INVALID_ARGUMENT", "level", ""),
        (
            lambda job: job.step("a", lambda: 1 / 0, record_errors=True),
            "INVALID_ARGUMENT",
            "step.result",
            "65537 bytes",
        ),
    ],
)
def test_older_cluster_fails_the_attempt_with_advice(app, handler, code, field, message):
    failed = run_once(app, handler, error=muster.NotDone(message, code, "REASON", field)).failed
    assert "muster cluster upgrade" in failed.error.message and not failed.not_retryable


def test_redrive_from_a_step_is_not_sent_to_a_node_that_would_ignore_it(app, pack):
    with testing.record(app), pytest.raises(muster.NotDone, match=r"release 0\.4"):
        pack.enqueue(1).redrive(from_step="a")


def test_astep_accepts_a_function_that_is_not_async(app):
    async def handler(job):
        return await job.astep("mail", lambda: "sent")

    assert run(app, handler).steps == {"mail": "sent"}


@pytest.mark.parametrize(
    ("stored", "returned", "calls"), [(None, None, 1), (None, {"seconds": 3}, 1), ({"seconds": 3}, None, 0)]
)
def test_wait_for_an_early_signal_is_opened_once(app, stored, returned, calls):
    requests = []

    def signal(opened_at):
        return record("go", "signal", "succeeded", signal_number=1, position=2, message_id="early", opened_at=opened_at)

    def opened(step):
        requests.append((step.name, step.signal.number))
        return signal(returned)

    def handler(job):
        assert job.race([job.listen("go"), job.timer("first", 0)]).name == "first"
        return job.receive("go").id

    report = run_once(app, handler, record("first", state="succeeded", position=1), signal(stored), opened=opened)
    assert (report.succeeded.result, requests) == (b'"early"', [("go", 1)] * calls)


@pytest.mark.parametrize("swallows", [False, True])
def test_suspension_that_would_lose_a_follow_up_job_fails_the_job(app, pack, swallows):
    def handler(job):
        job.step("plan", lambda: job.on_success(pack.prepare(1)))
        with contextlib.suppress(*[BaseException] * swallows):
            job.sleep_for("rest", 1)

    attempt = run(app, handler, check=False)
    assert (attempt.outcome, type(attempt.exception).__name__) == ("dead", "StepNotKept")
    assert "step 'plan' called on_success" in str(attempt.exception)


@pytest.mark.parametrize(
    ("calls", "error"),
    [
        ("resume listen checkpoint", "the signal 'go' is received between resume and checkpoint"),
        ("resume on_success checkpoint sleep", "on_success was called between resume and checkpoint"),
        ("resume on_success checkpoint", None),
        ("listen on_success resume checkpoint sleep", None),
        ("resume checkpoint listen on_success sleep", None),
    ],
)
def test_checkpoint_must_not_skip_a_signal_or_a_follow_up_job(app, pack, calls, error):
    def handler(job):
        actions = {
            "resume": lambda: job.resume(0),
            "checkpoint": lambda: job.checkpoint(1),
            "listen": lambda: job.listen("go"),
            "on_success": lambda: job.on_success(pack.prepare(1)),
            "sleep": lambda: job.sleep_for("rest", 1),
        }
        for call in calls.split():
            actions[call]()

    attempt = run(app, handler, check=False)
    assert (attempt.outcome, len(attempt.children)) == (("dead", 0) if error else ("succeeded", 1))
    assert error is None or error in str(attempt.exception)


@pytest.mark.parametrize(
    ("calls", "warning"),
    [
        ("step", "step 'plan' called on_success"),
        ("resume on_success checkpoint on_success checkpoint", "a checkpoint follows"),
        ("resume on_success resume checkpoint", "a checkpoint follows"),
        ("on_success checkpoint", None),
        ("listen resume read checkpoint", "a checkpoint follows"),
        ("listen read on_success resume checkpoint on_success", None),
    ],
)
def test_call_that_a_retry_may_skip_causes_one_warning(app, pack, caplog, calls, warning):
    def handler(job):
        waits = []
        actions = {
            "step": lambda: job.step("plan", lambda: [job.on_success(pack.prepare(box)) for box in (1, 2)]),
            "resume": lambda: job.resume(0),
            "checkpoint": lambda: job.checkpoint(1),
            "listen": lambda: waits.append(job.listen("go")),
            "read": lambda: waits[0].result(),
            "on_success": lambda: job.on_success(pack.prepare(1)),
        }
        for call in calls.split():
            actions[call]()

    attempt = run(app, handler, signals={"go": [None]})
    for lines in (attempt.log, caplog.messages):
        assert [f"CallMayBeSkipped: {warning}" in line for line in lines] == ([True] if warning else [])


@pytest.mark.parametrize("suspends", [False, True])
def test_follow_up_job_that_is_not_lost_is_enqueued(app, pack, suspends):
    def handler(job):
        if suspends:
            job.on_success(pack.prepare(1))
            job.sleep_for("rest", 1)
        else:
            job.step("plan", lambda: job.on_success(pack.prepare(1)))

    assert [child.kind for child in run(app, handler).children] == ["pack"]


@pytest.mark.parametrize(("error", "outcome"), [(ValueError(), "retrying"), (muster.Snooze(1), "snoozed")])
def test_failure_lets_running_steps_finish_and_starts_no_others(app, error, outcome):
    async def handler(job):
        async def charge():
            await asyncio.sleep(0.05)
            return await job.astep("nested", lambda: 1)

        async def healthy():
            await job.astep("charge", charge)
            await job.astep("ship", lambda: 2)

        async def fail():
            raise error

        await asyncio.gather(job.asleep_for("rest", 1), healthy(), job.astep("fail", fail))

    attempt = run(app, handler, check=False)
    assert (attempt.outcome, attempt.exception, attempt.steps) == (outcome, error, {"nested": 1, "charge": 1})


@pytest.mark.parametrize("step", ["function", "child"])
def test_failure_reaches_the_handler_through_cleanup_while_another_task_waits(app, pack, step):
    async def handler(job):
        async def fail():
            try:
                await (job.astep("a", lambda: 1 / 0) if step == "function" else job.acall("a", pack.prepare(1)))
            finally:
                await asyncio.sleep(0.01)

        await asyncio.gather(fail(), job.asleep_for("rest", 1))

    failed = [child("a", "failed", 2)] if step == "child" else []
    assert run_once(app, handler, record("rest"), *failed).HasField("failed")


def test_job_suspends_if_another_task_has_handled_its_failure(app):
    async def handler(job):
        await asyncio.gather(job.astep("a", lambda: 1 / 0), job.asleep_for("rest", 1), return_exceptions=True)

    assert awaited(run_once(app, handler, record("rest"), time_left={"nanos": 200_000_000})) == (["rest"], 1)


@pytest.mark.skipif(sys.version_info < (3, 11), reason="TaskGroup needs Python 3.11")
@pytest.mark.parametrize(("error", "outcome"), [(muster.Permanent("no"), "permanent"), (muster.Snooze(1), "snoozed")])
def test_only_exception_of_a_task_group_decides_the_outcome(app, error, outcome):
    async def fail():
        raise error

    async def in_group():
        async with asyncio.TaskGroup() as group:
            group.create_task(fail())

    async def handler(job):
        await job.astep("fail", in_group, record_errors=outcome == "snoozed")

    report = run_once(app, handler)
    assert report.failed.not_retryable if outcome == "permanent" else report.HasField(outcome)


def test_failure_lets_a_step_of_another_thread_finish(app):
    running, contexts = threading.Event(), []

    def handler(job):
        contexts.append(job)
        threads.submit(job.step, "slow", lambda: running.set() or job.sleep(0.1))
        assert running.wait(TIMEOUT)
        raise ValueError

    with ThreadPoolExecutor(1) as threads:
        assert run_once(app, handler).HasField("failed")
        assert list(contexts[0]._steps.ledger.results) == ["slow"]


@pytest.mark.parametrize("stops", [False, True])
def test_failure_waits_for_a_step_only_until_the_timeout_or_a_stop(app, stops):
    async def handler(job):
        if stops:
            asyncio.get_running_loop().call_later(0.01, job._stop, "shutdown")
        await asyncio.gather(job.astep("endless", asyncio.Event().wait), job.astep("fail", lambda: 1 / 0))

    report = run_once(app, handler, time_left=None if stops else {"nanos": 100_000_000})
    assert report.failed.error.message == "division by zero"


def child(name, state, position):
    return record(name, "child", state, position=position, opened_position=1, child_id=name, result=b'{"weight":1}')


@pytest.mark.parametrize("replayed", [False, True])
def test_step_of_a_sibling_task_is_no_compensation(app, pack, replayed):
    async def handler(job):
        async def one(number):
            await job.acall(f"c{number}", pack.prepare(1))
            if replayed:
                await asyncio.sleep(0)
            await job.astep(f"s{number}", int)

        await asyncio.gather(one(0), one(1))

    steps = [{"name": "s1", "result": b"0"}] * replayed
    report = run_once(app, handler, child("c0", "failed", 3), child("c1", "succeeded", 2), steps=steps)
    assert report.failed.failed_steps == ["c0"]


@pytest.mark.parametrize("in_task", [False, True])
def test_replayed_compensation_still_counts(app, pack, in_task):
    async def handler(job):
        call = job.acall("a", pack.prepare(1))
        try:
            await (asyncio.create_task(call) if in_task else call)
        except muster.ChildFailed:
            await job.astep("undo", int)
            raise

    undo = {"name": "undo", "result": b"0", "position": 3}
    failed = run_once(app, handler, child("a", "failed", 2), steps=[undo]).failed
    assert (failed.not_retryable, failed.failed_steps) == (True, [])


@pytest.mark.parametrize("through_gather", [False, True])
def test_failure_that_is_read_again_stays_compensated(app, pack, through_gather):
    def handler(job):
        a, b = job.start("a", pack.prepare(1)), job.start("b", pack.prepare(1))
        with contextlib.suppress(muster.ChildFailed):
            a.result()
        job.step("undo", int)
        job.gather([b, a] if through_gather else [a])

    failed = run_once(app, handler, child("a", "failed", 2), child("b", "failed", 3)).failed
    assert (failed.not_retryable, failed.failed_steps) == (True, [])


def test_replayed_compensation_in_a_task_that_the_handler_awaits_counts(app, pack):
    async def handler(job):
        failed = asyncio.Event()

        async def undo():
            await failed.wait()
            await job.astep("undo", int)

        watcher = asyncio.create_task(undo())
        try:
            await job.acall("a", pack.prepare(1))
        except muster.ChildFailed:
            failed.set()
            await watcher
            raise

    undo = {"name": "undo", "result": b"0", "position": 3}
    assert run_once(app, handler, child("a", "failed", 2), steps=[undo]).failed.failed_steps == []


@pytest.mark.parametrize(("position", "failed_steps"), [(2, ["a"]), (4, [])])
def test_replayed_step_in_another_thread_is_a_compensation_if_it_follows_the_failure(app, pack, position, failed_steps):
    def handler(job):
        try:
            job.call("a", pack.prepare(1))
        finally:
            with ThreadPoolExecutor(1) as threads:
                threads.submit(job.step, "undo", int).result()

    undo = {"name": "undo", "result": b"0", "position": position}
    assert run_once(app, handler, child("a", "failed", 3), steps=[undo]).failed.failed_steps == failed_steps


@pytest.mark.parametrize(
    ("wrapper", "outcome", "failed_steps"),
    [(RuntimeError(), "failed", ["a"]), (muster.Retry(), "failed", []), (muster.Snooze(1), "snoozed", [])],
)
def test_failure_that_causes_another_error_is_reported(app, pack, wrapper, outcome, failed_steps):
    def handler(job):
        try:
            job.call("a", pack.prepare(1))
        except muster.ChildFailed as failure:
            raise wrapper from failure

    report = run_once(app, handler, child("a", "failed", 2))
    assert (report.WhichOneof("outcome"), report.failed.failed_steps) == (outcome, failed_steps)
    assert report.failed.not_retryable == bool(failed_steps)


@pytest.mark.skipif(sys.version_info < (3, 11), reason="TaskGroup needs Python 3.11")
def test_failures_in_a_task_group_are_reported(app, pack):
    async def handler(job):
        async with asyncio.TaskGroup() as group:
            for name in "abc":
                group.create_task(job.acall(name, pack.prepare(1)))

    failed = run_once(app, handler, child("a", "failed", 2), child("b", "succeeded", 3), child("c", "failed", 4)).failed
    assert (failed.not_retryable, sorted(failed.failed_steps)) == (True, ["a", "c"])


@pytest.mark.parametrize("arrived", [False, True])
@pytest.mark.parametrize("through_wait_for", [False, True])
def test_sibling_tasks_cannot_receive_the_same_signal(app, arrived, through_wait_for):
    async def handler(job):
        async def one():
            await (asyncio.wait_for(job.areceive("go"), TIMEOUT) if through_wait_for else job.areceive("go"))

        await asyncio.gather(one(), one())

    fields = {"state": "succeeded" if arrived else "pending", "opened_at": {"seconds": 1}}
    failed = run_once(app, handler, *(record("go", "signal", signal_number=n, **fields) for n in (1, 2))).failed
    assert failed.not_retryable and "signal 'go' is received by two" in failed.error.message


@pytest.mark.parametrize("signal", [{}, {"state": "succeeded", "position": 3}], ids=["pending", "arrived_later"])
def test_cancelled_receive_releases_its_signal(app, pack, signal):
    async def handler(job):
        first = asyncio.create_task(job.areceive("go"))
        with contextlib.suppress(muster.ChildFailed):
            await asyncio.gather(first, job.acall("a", pack.prepare(1)))
        first.cancel()
        await job.areceive("go")

    go = record("go", "signal", signal_number=1, opened_at={"seconds": 1}, **signal)
    report = run_once(app, handler, go, child("a", "failed", 2))
    listed = report.succeeded.read_signals.signals if signal else report.suspended.steps
    assert [(step.name, step.signal_number) for step in listed] == [("go", 1)]


def test_cancelled_wait_that_loses_a_race_is_continued(app):
    async def handler(job):
        first = await job.alisten("go")
        waiting = asyncio.create_task(first.aresult())
        await asyncio.sleep(0)
        waiting.cancel()
        await asyncio.wait([waiting])
        await job.arace([first, await job.atimer("limit", 1)])
        await job.areceive("go")

    go = record("go", "signal", signal_number=1, opened_at={"seconds": 1})
    assert awaited(run_once(app, handler, go, record("limit", state="succeeded", position=2))) == (["go"], 1)


def test_signal_can_be_received_after_a_cancelled_wait_has_been_read(app):
    async def handler(job):
        first = await job.alisten("go")
        waiting = asyncio.create_task(first.aresult())
        await asyncio.sleep(0)
        waiting.cancel()
        await asyncio.wait([waiting])
        return [(await first.aresult()).json(), (await job.areceive("go")).json()]

    assert run(app, handler, signals={"go": [1, 2]}).result == [1, 2]


def test_tasks_open_their_waits_in_call_order(app, pack):
    requests = []

    def respond(request, tenant):
        names = [step.name for step in request.steps]
        # The first request is the slowest.
        yield 0.02 if "a" in names else 0.001
        requests.append(names)
        return workers_pb2.OpenStepsResponse(steps=map(pending, request.steps))

    async def handler(job):
        await asyncio.gather(*(job.acall(name, pack.prepare(1)) for name in "abc"))

    assert awaited(run_with(app, handler, respond)) == (["a", "b", "c"], 1)
    assert requests == [["a"], ["b", "c"]]


def test_rejected_wait_does_not_fail_the_waits_in_its_request(app):
    errors = []

    def opened(step):
        if step.name == "bad":
            raise muster.NotDone("too late", "INVALID_ARGUMENT", "OUT_OF_RANGE", "timer")
        return pending(step)

    async def handler(job):
        async def one(name):
            try:
                await job.asleep_for(name, 1)
            except Exception as error:
                errors.append(str(error))

        await asyncio.gather(*map(one, ["a", "b", "bad", "c"]))

    assert awaited(run_once(app, handler, opened=opened)) == (["a", "b", "c"], 1)
    assert len(errors) == 1 and "step 'bad' cannot be opened" in errors[0]


def test_queued_waits_share_a_temporary_error(app, pack):
    requests = []

    def respond(request, tenant):
        yield 0.001
        requests.append(request)
        raise muster.NotDone("full", "RESOURCE_EXHAUSTED", "QUOTA_EXCEEDED", retry_after=3)

    async def handler(job):
        await asyncio.gather(*(job.acall(name, pack.prepare(1)) for name in "abc"))

    assert (run_with(app, handler, respond).snoozed.delay.seconds, len(requests)) == (3, 1)


def test_waits_are_opened_if_the_task_that_sends_their_request_is_cancelled(app):
    async def handler(job):
        first, second, third = (asyncio.create_task(job.atimer(name, 1)) for name in "abc")
        await first
        await asyncio.sleep(0)
        second.cancel()
        await (await third).aresult()

    assert awaited(run_once(app, handler, opened=pending)) == (["c"], 1)


def test_waiting_threads_cannot_receive_the_same_signal(app):
    running, finished = threading.Event(), threading.Event()

    def handler(job):
        with ThreadPoolExecutor(2) as threads:
            # A step in flight keeps the job from suspending.
            threads.submit(job.step, "slow", lambda: running.set() or finished.wait(TIMEOUT))
            assert running.wait(TIMEOUT)
            threads.submit(job.receive, "go")
            eventually(lambda: job._steps.driver._waiters)
            try:
                job.listen("go")
            finally:
                job._stop("shutdown")
                finished.set()

    attempt = run(app, handler, check=False)
    assert "signal 'go' is received by two" in str(attempt.exception)


@pytest.mark.parametrize("in_task", [False, True])
def test_signal_can_be_received_in_sequence(app, in_task):
    async def receive_all(job):
        signals = [
            await asyncio.wait_for(job.areceive("go"), TIMEOUT),
            await job.areceive("go"),
            await asyncio.wait_for(job.areceive("go"), TIMEOUT),
            await asyncio.wait_for(job.areceive("go"), TIMEOUT),
            *await job.agather([await job.alisten("go"), await job.alisten("go")]),
            await asyncio.create_task(job.areceive("go")),
            await asyncio.create_task(job.areceive("go")),
            await asyncio.to_thread(job.receive, "go"),
            await job.areceive("go"),
        ]
        return [signal.json() for signal in signals]

    async def handler(job):
        return await (asyncio.create_task(receive_all(job)) if in_task else receive_all(job))

    assert run(app, handler, signals={"go": list(range(10))}).result == list(range(10))


def test_step_is_resent_after_an_outage_that_exceeds_the_timeout(app):
    errors = [
        muster.NotDone("no leader", "UNAVAILABLE", "NO_LEADER"),
        muster.OutcomeUnknown("no response", "DEADLINE_EXCEEDED", "NO_ANSWER"),
    ]

    def respond(request, tenant):
        yield 0.001
        if errors:
            raise errors.pop()
        return workers_pb2.KeepStepResponse()

    assert run_with(app, lambda job: job.step("pay", lambda: None), respond).HasField("succeeded")


def test_undecodable_stored_result_is_retryable(app):
    stored = [{"name": "weigh", "result": b"{}"}]
    failed = run_once(app, lambda job: job.step("weigh", dict, type=Box), steps=stored).failed
    assert (getattr(failed.error, "class"), failed.not_retryable) == ("StepUnreadable", False)


def test_each_version_of_a_kind_can_have_its_own_handler(app):
    new = app.job("order", version=3)(lambda: "new")
    app.job("order")(lambda: "old")
    results = [testing.run(app, new.using(version=version).prepare()).result for version in (1, 2, 3)]
    assert (results, app._versions("order")) == (["old", "new", "new"], (1, 3))
    app.job("order", versions=(5, 5))(lambda: None)
    with pytest.raises(muster.InvalidArgument, match="none for version 4"):
        app._versions("order")


def test_delay_of_an_existing_child_may_turn_negative(app, pack):
    delays = iter([60, -1])

    def handler(job):
        job.call("pack", pack.using(delay=next(delays)).prepare(1))
        with pytest.raises(muster.InvalidArgument, match="delay"):
            pack.using(delay=-1)

    assert run(app, handler, children={"pack": Box(1)}).started["pack"].delay == 60
