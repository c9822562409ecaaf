"""Step retries, failure hooks, continuation and unread signals, in the test kit and against a server."""

import asyncio
import contextlib
import hashlib
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

import muster
from muster import testing
from muster._functions import try_name
from muster._proto import admin_pb2
from muster_harness import TIMEOUT, eventually, run_cli
from test_durable import record, run, run_once


@pytest.fixture
def app():
    return muster.App()


def failing(*errors):
    remaining = list(errors)

    def function():
        if remaining:
            raise remaining.pop(0)
        return "paid"

    return function


def delays(attempt):
    return [round((step.until - step.opened_at).total_seconds()) for step in attempt.timeline if step.type == "timer"]


@pytest.mark.parametrize("asynchronous", [False, True])
def test_step_is_tried_again_after_a_durable_backoff(app, asynchronous):
    pay = failing(OSError("down"), muster.Retry("busy", after=90), OSError("down"))
    options = {"attempts": 4, "backoff": muster.Backoff.linear(10)}

    async def awaiting(job):
        return await job.astep("pay", pay, **options)

    attempt = run(app, awaiting if asynchronous else lambda job: job.step("pay", pay, **options))
    assert (attempt.result, delays(attempt)) == ("paid", [10, 90, 30])
    name = f"pay~1~{attempt._lease.id[-8:]}"
    first, wait, *_, last = attempt.timeline
    assert (first.name, first.retried, wait.name, last.name, last.retried) == (name, True, f"{name}~wait", "pay", False)


@pytest.mark.parametrize(("error", "steps"), [(OSError("down"), 3), (muster.Retry(), 3), (muster.Permanent("no"), 1)])
def test_last_try_raises_step_failed(app, error, steps):
    pay = failing(error, error)
    attempt = run(app, lambda job: job.step("pay", pay, attempts=2), check=False)
    assert (attempt.outcome, attempt.exception.type, len(attempt.timeline)) == ("dead", type(error).__name__, steps)
    assert attempt._report.failed.failed_steps == ["pay"]


def test_long_name_is_shortened_for_the_suffix():
    name = "a" + "é" * 60
    digest = hashlib.sha256(name.encode()).hexdigest()[:8]
    assert try_name(name, 99, "0000-12345678") == f"a{'é' * 43}{digest}~99~12345678"


@pytest.mark.parametrize(("attempts", "outcome", "tries"), [(None, "retrying", 1), (2, "dead", 2)])
def test_timeout_cancels_the_function_and_waits_for_its_exit(app, attempts, outcome, tries):
    events = []

    async def hang():
        events.append("started")
        try:
            await asyncio.Event().wait()
        finally:
            await asyncio.sleep(0.01)
            events.append("exited")

    async def handler(job):
        await job.astep("hang", hang, timeout="10ms", attempts=attempts)

    attempt = run(app, handler, check=False)
    assert (attempt.outcome, events) == (outcome, ["started", "exited"] * tries)
    assert getattr(attempt.exception, "type", type(attempt.exception).__name__) == "StepTimedOut"


@pytest.mark.parametrize("has_own_executor", [False, True])
def test_timeout_waits_for_the_executor_calls_of_the_try(app, has_own_executor):
    events = []

    async def handler(job):
        loop, started, released = asyncio.get_running_loop(), threading.Event(), threading.Event()

        def charge():
            started.set()
            released.wait(TIMEOUT)
            events.append("charged")

        async def call():
            task = asyncio.ensure_future(
                loop.run_in_executor(executor, charge) if has_own_executor else asyncio.to_thread(charge)
            )
            await asyncio.sleep(0)
            started.wait(TIMEOUT)
            try:
                await task
            finally:
                loop.call_later(0.05, released.set)

        with contextlib.suppress(muster.StepFailed):
            await job.astep("charge", call, timeout="100ms", attempts=1)
        events.append("failed")
        released.set()

    with ThreadPoolExecutor(1) as executor:
        run(app, handler)
    assert events == ["charged", "failed"]


def test_branch_that_a_replay_cancels_does_not_start_its_function_again(app):
    calls = []

    async def handler(job):
        hotel = asyncio.create_task(job.astep("hotel", lambda: calls.append("book") or asyncio.Event().wait()))
        try:
            await asyncio.create_task(job.astep("car", failing(OSError()), attempts=1))
        except muster.StepFailed:
            hotel.cancel()
            await job.astep("undo", lambda: calls.append("undo"))
        await job.asleep_for("pause", 1)
        await asyncio.gather(job.astep("mail", lambda: calls.append("mail")), job.asleep_for("rest", 1))

    run(app, handler)
    assert calls == ["book", "undo", "mail"]


def test_unawaited_step_between_two_tries_fails_the_attempt(app):
    tasks = []

    async def handler(job):
        tasks.append(asyncio.create_task(job.astep("mail", failing(OSError()), attempts=2)))

    with pytest.raises(muster.Retry, match="step 'mail' was waiting for its next try"):
        run(app, handler)


@pytest.mark.parametrize(
    ("handler", "message"),
    [
        (lambda job: job.step("a", int, attempts=101), "attempts: expected an integer between 1 and 100, got 101"),
        (lambda job: job.step("a", int, timeout=1), "timeout: a blocking function cannot be cancelled"),
        (lambda job: job.step("a", int, backoff=muster.Backoff.fixed(1)), "backoff: requires attempts"),
        (lambda job: job.step("a", int, retries=1), "retries: unknown option"),
        (lambda job: job.step("a", lambda: job.step("b", int, attempts=2)), "a step's function cannot wait"),
        (lambda job: job.step("a", job.continue_with), "continue_with ends the run like a wait"),
    ],
)
def test_invalid_call_fails_the_job_permanently(app, handler, message):
    attempt = run(app, handler, check=False)
    assert attempt.outcome == "dead" and message in str(attempt.exception)


@pytest.fixture
def booking(app):
    """A job that fails after its first step, and the calls of its hook."""
    calls = []

    @app.job("undo", max_attempts=1)
    def undo(city: str) -> None:
        failed = muster.current().failed_job
        states = {name: step.state for name, step in failed.steps.items()}
        calls.append((city, failed.state, failed.error.type, failed.result("flight"), failed.result("hotel"), states))

    @app.job("book", on_failure=undo)
    def book(city: str) -> None:
        job = muster.current()
        assert job.failed_job is None
        job.step("flight", lambda: "F1")
        job.step("hotel", failing(OSError("full")), attempts=1)

    return book, undo, calls


UNDONE = ("Rome", "dead", "StepFailed", "F1", None, {"flight": "succeeded", "hotel": "failed"})


def test_kit_runs_a_failure_hook(app, booking):
    book, undo, calls = booking
    testing.run(app, undo.prepare("Rome"), failed_job=testing.run(app, book.prepare("Rome"), check=False))
    with testing.record(app) as sent:
        book.using(on_failure="undo").enqueue("Rome")
        with pytest.raises(muster.StepFailed):
            sent.run_all()
        sent.run_all()
    assert calls == [UNDONE] * 2
    with pytest.raises(muster.InvalidArgument, match="on_failure: undo cannot take these arguments"):
        app.job("other", on_failure=undo)(lambda town: None).prepare("Rome")


def test_encrypted_hook_reads_the_failed_job(muster_server, tmp_path, app, booking):
    book, _, calls = booking
    run_cli(tmp_path, "keyring", "create", "keyring.json")
    app.configure(keyring=tmp_path / "keyring.json")
    muster_server.work(app)
    handle = book.enqueue("Rome")
    app.handle(handle.wait(TIMEOUT).on_failure).result(TIMEOUT)
    assert calls == [UNDONE]
    with pytest.raises(muster.NotDone, match="FAILURE_HANDLED"):
        handle.redrive()
    assert "flight" in handle.redrive(keep_steps=True).get().steps


@pytest.mark.parametrize("may_read_level", [False, True])
@pytest.mark.parametrize("options", [{"on_failure": muster.NewJob("undo")}, {"fail_on_timeout": True}])
def test_option_is_not_sent_to_a_cluster_that_would_ignore_it(app, monkeypatch, options, may_read_level):
    def call(request, *_):
        yield 0
        if isinstance(request, admin_pb2.GetStatusRequest):
            return admin_pb2.GetStatusResponse(version="0.5.0", feature_level=5)
        assert isinstance(request, admin_pb2.GetUpgradeRequest)
        if not may_read_level:
            raise muster.NotDone("denied", "PERMISSION_DENIED")
        return admin_pb2.GetUpgradeResponse(level=5)

    monkeypatch.setattr(app._connection, "call", call)
    job, flow = muster.NewJob("book", **options), muster.Workflow()
    flow.add("book", job)
    for send in (
        lambda: app.enqueue(job),
        lambda: app.enqueue(muster.NewJob("book", on_cancel=muster.NewJob("undo", fail_on_timeout=True))),
        lambda: app.enqueue_many([job]),
        lambda: app.run_workflow(flow),
        lambda: app.set_schedule("daily", job, every="1d"),
        lambda: app.open_batch(on_success=job),
        lambda: app.set_event_rule("booked", event="asked", kind="book", **options),
    ):
        with pytest.raises(muster.NotDone, match="muster cluster upgrade"):
            send()


@pytest.mark.parametrize(
    "handler",
    [
        lambda job: job.start("a", muster.NewJob("child", on_failure="undo")),
        lambda job: job.on_success(muster.NewJob("child", on_failure="undo")),
        lambda job: job.on_success(muster.NewJob("child", fail_on_timeout=True)),
        lambda job: job.continue_with(muster.NewJob("parent")),
    ],
)
def test_new_feature_fails_the_attempt_below_level_6(app, handler):
    failed = run_once(app, handler).failed
    assert "muster cluster upgrade" in failed.error.message and not failed.not_retryable


@pytest.fixture
def counter(app):
    @app.job("counter", unique=muster.Unique("only"))
    def counter(seen: list[int]) -> list[int]:
        job = muster.current()
        for _ in range(2):
            if not (signal := job.receive("add", timeout="1h")):
                return [*seen, -job.generation]
            seen.append(signal.json())
        job.continue_with(seen)

    return counter


def test_continuation_carries_unread_signals(app, counter):
    first = testing.run(app, counter.prepare([]), signals={"add": [1, 2, 3]})
    assert (first.outcome, first.continuation.arguments) == ("continued", {"seen": [1, 2]})
    assert first.unread_signals == {"add": [3]}
    assert testing.run(app, counter.prepare([]), previous=first).result == [1, 2, 3, -1]
    with testing.record(app) as sent:
        handles = [app.signal_with_start(counter.prepare([]), "add", number) for number in range(5)]
        sent.run_all()
        assert [handle.started for handle in handles] == [True, False, False, False, False]
        assert handles[-1].result(1) == [0, 1, 2, 3, 4, -2]


def test_continuation_cannot_be_swallowed_and_waits_for_steps(app):
    tasks = []

    async def handler(job):
        tasks.extend(map(asyncio.create_task, [job.astep("mail", lambda: asyncio.sleep(0.01)), job.areceive("go")]))
        job.on_success(muster.NewJob("follow-up"))
        with contextlib.suppress(BaseException):
            job.continue_with(muster.NewJob("parent", 7))
        with contextlib.suppress(BaseException):
            await job.astep("late", int)
        raise ValueError

    attempt = run(app, handler)
    assert (attempt.continuation.arguments, list(attempt.steps), len(attempt.children)) == (7, ["mail"], 1)


@pytest.mark.parametrize("other", ["timer", "child", "function", "retry", "signal", "cancelled"])
def test_continuation_fails_while_another_branch_is_unfinished(app, other):
    async def handler(job):
        released = asyncio.Event()
        await job.astart("unawaited", muster.NewJob("child"))
        calls = {
            "child": lambda: job.acall(other, muster.NewJob("child")),
            "function": lambda: job.astep(other, released.wait),
            "retry": lambda: job.astep(other, failing(OSError()), attempts=2),
            "signal": lambda: job.areceive(other, timeout=1),
        }
        task = asyncio.create_task(calls.get(other, lambda: job.asleep_for(other, 1))())
        await job.astep("first", int)
        released.set()
        if other == "cancelled":
            task.cancel()
        with contextlib.suppress(BaseException):
            job.continue_with(muster.NewJob("parent"))

    attempt = run(app, handler, check=False)
    if other in ("signal", "cancelled"):
        assert attempt.outcome == "continued"
    else:
        assert (attempt.outcome, type(attempt.exception).__name__) == ("dead", "UnfinishedBranch")
        assert f"{other!r}; join the branches first" in str(attempt.exception)


def test_next_generation_receives_only_the_unread_events(app):
    @app.job("order")
    def order() -> list[bool]:
        job = muster.current()
        paid, sent = (job.expect(name, event=name, timeout=1) for name in ("paid", "sent"))
        is_paid = bool(paid.result())
        return [is_paid, bool(sent.result())] if job.generation else job.continue_with()

    first = testing.run(app, order.prepare(), events={"paid": 1, "sent": 2})
    assert first._report.continued.unread_events == ["sent"]
    assert testing.run(app, order.prepare(), previous=first).result == [False, True]


def test_hook_receives_the_arguments_of_the_last_generation(app):
    months = []

    @app.job("refund")
    def refund(month: int) -> None:
        months.append(month)

    @app.job("bill", on_failure=refund)
    def bill(month: int) -> None:
        if month == 2:
            raise muster.Permanent
        muster.current().continue_with(month + 1)

    with testing.record(app) as sent:
        bill.enqueue(0)
        with pytest.raises(muster.Permanent):
            sent.run_all()
        sent.run_all()
    assert months == [2]


@pytest.mark.parametrize(
    ("loser", "later", "ends"), [(None, 2, [3, 5]), (2, 4, [5, 9]), (9, 2, [3, 5]), (3, "3s", [3, 6]), (2, None, [])]
)
def test_wait_that_continues_a_loser_has_its_own_timeout(app, loser, later, ends):
    def handler(job):
        job.race([job.listen("ok", timeout=loser), job.timer("nudge", 1)])
        timers = {second: job.timer(f"after-{second}", second - 0.5) for second in range(2, 12)}
        found, wait = [], job.listen("ok", timeout=later)
        for second, timer in timers.items():
            if len(found) < 2 and job.race([wait, timer]) is wait and wait.result() is None:
                found.append(second)
                wait = job.listen("ok", timeout=later)
        return found

    assert run(app, handler).result == ends


@pytest.mark.parametrize("ordered", [True, False])
def test_timeout_of_a_loser_is_skipped_unless_release_0_4_opened_it(app, ordered):
    def handler(job):
        job.race([job.listen("ok", timeout=2), job.timer("nudge", 1)])
        job.receive("ok")

    report = run_once(
        app,
        handler,
        record("nudge", "timer", "succeeded", position=2),
        record("ok", "signal", "timed_out", signal_number=1, position=3, opened_at={"seconds": 1}, ordered=ordered),
        record("ok", "signal", "succeeded", signal_number=2, position=4, opened_at={"seconds": 1}),
    )
    assert [read.signal_number for read in report.succeeded.read_signals.signals] == ([2] if ordered else [])


def test_stop_that_reaches_a_step_replaces_a_continuation(app):
    def handler(job):
        with contextlib.suppress(muster.Stopped):
            job.step("ship", int)
        job.continue_with(muster.NewJob("parent"))

    assert run(app, handler, stop_reason="shutdown", check=False).outcome == "handed_back"


def test_signal_that_lost_a_race_is_unread(app):
    def signal(name, position):
        return record(name, "signal", "succeeded", signal_number=1, position=position, opened_at={"seconds": 1})

    report = run_once(app, lambda job: job.race(map(job.listen, "ab")).name, signal("a", 2), signal("b", 1))
    assert [read.name for read in report.succeeded.read_signals.signals] == ["b"]


def test_progress_does_not_move_backwards_in_a_replay(app):
    def handler(job):
        for number in range(3):
            job.progress(number)
            job.sleep_for(f"rest-{number}", 1)

    assert [progress.done for progress in run(app, handler).progress] == [0, 0, 1, 1, 2, 2]


def test_report_without_signals_lists_none(app):
    assert not run(app, lambda job: job.sleep_for("rest", 1))._report.succeeded.HasField("read_signals")


def test_entity_continues_and_exits_when_idle(muster_server, app, counter):
    muster_server.work(app)
    handles = [app.signal_with_start(counter.prepare([]), "add", n, signal_id=str(n)) for n in (0, 1, 2, 2, 3, 4)]
    assert [handle.started for handle in handles] == [True] + [False] * 5
    muster_server.advance("2h")
    assert (handles[0].result(TIMEOUT), handles[0].get().generation) == ([0, 1, 2, 3, 4, -2], 2)


@pytest.mark.parametrize("with_start", [False, True])
def test_signal_during_the_last_step_is_not_lost(muster_server, app, with_start):
    @app.job("inbox", unique=muster.Unique("only"))
    def inbox() -> str:
        job = muster.current()
        text = job.receive("mail").json()
        job.step("last", lambda: text == "first" and bool(app.handle(job.id).signal("mail", "late")))
        return text

    muster_server.work(app)
    if with_start:
        handle = app.signal_with_start(inbox.prepare(), "mail", "first")
        assert app.handle(handle.wait(TIMEOUT).successor).result(TIMEOUT) == "late"
    else:
        handle = inbox.enqueue()
        handle.signal("mail", "first")
        assert [step.unread for step in handle.wait(TIMEOUT).timeline if step.type == "signal"] == [False, True]
        assert eventually(lambda: app.list_jobs(unread_signals=True))[0].unread_signals == 1


def test_requests_behind_a_shared_limiter_are_all_sent(muster_server, app):
    limiter, released = asyncio.Semaphore(1), asyncio.Event()

    @app.job("approval")
    async def approval() -> None:
        job = muster.current()

        async def ask():
            async with limiter:
                await job.astep("ask", lambda: released.wait())
            await job.astep("answer", lambda: app.handle(job.id).asignal("go"))

        await asyncio.gather(job.areceive("go"), ask())

    @app.job("release")
    async def release() -> None:
        released.set()

    muster_server.work(app)
    handles = [approval.enqueue() for _ in range(3)]
    eventually(lambda: sum(handle.get().suspended for handle in handles) == 2)
    release.enqueue()
    muster_server.advance("1m")
    assert ([handle.get().state for handle in handles], limiter.locked()) == (["succeeded"] * 3, False)


@pytest.mark.parametrize("asynchronous", [False, True])
def test_parent_stays_on_its_worker_for_a_quick_child(muster_server, app, monkeypatch, asynchronous):
    monkeypatch.setattr("muster._linger._CHILD_SECONDS", TIMEOUT)
    double = app.job("double")(lambda number: 2 * number)

    async def awaiting(job):
        return [await job.acall(str(n), double.prepare(n)) for n in range(5)]

    def blocking(job):
        return [job.call(str(n), double.prepare(n)) for n in range(5)]

    app.raw_handler("parent")(awaiting if asynchronous else blocking)
    muster_server.work(app, concurrency=2)
    handle = app.enqueue(muster.NewJob("parent", timeout="1d"))
    assert (handle.result(TIMEOUT), len(handle.get().history)) == ([0, 2, 4, 6, 8], 1)
