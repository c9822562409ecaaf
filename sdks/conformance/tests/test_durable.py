"""Durable functions, against the scripted node: rules 25 to 31."""

import json
import threading
import time
from base64 import b64decode

from harness.durable import child, durable_job, generated_job, json_payload, op, record, timer
from harness.faults import NO_LEADER, Rejection
from harness.vectors import VECTORS, decrypt, encrypt
from muster._proto import workers_pb2 as pb
from muster_harness import TIMEOUT, eventually

OPENED = {"seconds": 1_700_000_000}
#: Longer than a run waits for a step that the handler has not called.
LATE_RESPONSE_SECONDS = 2.5
ENCRYPTED_RESULT = b"\0encrypted;key=2\0"


def awaited(report):
    assert report.HasField("suspended"), report
    steps = report.suspended.steps
    return sorted((step.name, step.signal_number) for step in steps), report.suspended.count or len(steps)


def result(report):
    assert report.HasField("succeeded"), report
    return json.loads(report.succeeded.result)


def failure(report):
    assert report.HasField("failed"), report
    return getattr(report.failed.error, "class"), report.failed.not_retryable


def new_steps(node):
    return [step for request in node.open_steps.requests for step in request.steps]


def test_rule_25_waits_are_opened_once_and_matched_by_name(node, connect):
    _, session = connect()
    event = op("event", "b", event="paid", key="7", ms=2_000)
    script = [op("step", "first"), op("gather", waits=[timer("a", 1_500), event, op("signal", "a"), child("c")])]
    node.open_steps.faults = [NO_LEADER]
    leased = durable_job(*script, queue="mail")
    assert awaited(session.run(leased)) == ([("a", 0), ("a", 1), ("b", 0), ("c", 0)], 4)
    assert {(request.job_id, request.fence) for request in node.open_steps.requests} == {(leased.id, leased.fence)}
    steps = {step.WhichOneof("wait"): step for step in new_steps(node)}
    assert steps["timer"].timer.delay.ToMilliseconds() == 1_500
    wait = steps["event"].event
    assert (wait.name, wait.key, wait.timeout.seconds, wait.only_new) == ("paid", "7", 2, False)
    assert not steps["signal"].signal.HasField("timeout")
    spec = steps["child"].child.job
    assert (spec.kind, spec.queue, spec.id, json.loads(spec.payload.data)) == ("durable", "mail", "", {"script": []})

    calls = len(node.open_steps.requests)
    timeline = [
        record("child", "c", 2, result=b"[]"),
        record("signal", "a", 3, signal_number=1, payload=json_payload(None), message_id="id", opened_at=OPENED),
        record("event", "b", 4, "timed_out", event="paid"),
        record("timer", "a", 5),
    ]
    replayed = durable_job(*script, steps=[{"name": "first", "result": b'"stored"'}], timeline=timeline)
    assert result(session.run(replayed)) == ["stored", [None, None, {"payload": None}, []]]
    assert (len(node.open_steps.requests), len(node.keep_step.requests)) == (calls, 1)

    for repeated in (timer("a"), op("step", "a")):
        report = session.run(durable_job(op("open", wait=timer("a")), repeated))
        assert failure(report) == ("StepNotKept", True)
    for changed in (
        durable_job(timer("a"), steps=[{"name": "a", "result": b'"stored"'}]),
        durable_job(op("step", "a"), timeline=[record("timer", "a", 1)]),
        durable_job(child("a"), timeline=[record("timer", "a")]),
    ):
        assert failure(session.run(changed)) == ("StepMismatch", False)


def test_rule_25_wait_for_an_early_signal_is_opened_once(node, connect):
    _, session = connect()
    early = record("signal", "a", 1, signal_number=1, payload=json_payload(7), message_id="id")
    assert result(session.run(durable_job(op("signal", "a"), timeline=[early]))) == [{"payload": 7}]
    assert [(step.name, step.signal.number) for step in new_steps(node)] == [("a", 1)]


def test_rule_26_suspension_lists_pending_steps_and_cannot_be_swallowed(node, connect):
    _, session = connect(slots=1)
    waits = [child("a"), timer("b"), timer("c")]
    timeline = [record("child", "a", 1, "failed"), record("timer", "b"), record("timer", "c")]
    pending = [("b", 0), ("c", 0)]
    assert awaited(session.run(durable_job(op("gather", waits=waits), timeline=timeline))) == (pending, 2)
    assert awaited(session.run(durable_job(op("race", waits=waits[1:]), timeline=timeline))) == (pending, 1)
    for rest in ([], [op("fail")], [op("swallow", body=op("step", "late")), op("swallow", body=timer("later"))]):
        swallowing = durable_job(op("swallow", body=timer("b")), *rest, timeline=timeline)
        assert awaited(session.run(swallowing)) == ([("b", 0)], 1)
    assert not node.keep_step.requests and not node.open_steps.requests
    session.expect_credits(6)


def test_rule_26_stop_interrupts_a_pending_wait(request, connect, gate):
    program, session = connect()
    gate.touch()
    branches = [timer("a"), op("step", "b", trap="finish")]
    leased = generated_job(op("all", body=branches), gate, timeline=[record("timer", "a")])
    session.lease(leased)
    program.event("trapped", leased)
    session.stop(leased, "CANCEL")
    assert session.outcome(leased) == "cancelled"
    # The TypeScript SDK abandons the waiting branch instead, as it does at a suspension.
    if request.node.callspec.id != "typescript":
        eventually(lambda: "a" in [event["name"] for event in program.printed("raised")], "the wait raises an error")


def test_rule_27_race_is_decided_by_position(node, connect):
    _, session = connect()
    race = op("race", waits=[timer("new", 0), timer("old")])
    earlier = record("signal", "other", 3, signal_number=1, payload=json_payload(1))
    # The lease shows `old` as pending. Only the response to the opening of `new` reveals that `old` completed first.
    node.completed_steps = [record("timer", "old", 4), record("timer", "new", 5)]
    for timeline in ([earlier, record("timer", "old")], [earlier, record("timer", "old", 4)], node.completed_steps):
        report = session.run(durable_job(race, timeline=timeline))
        assert result(report) == [{"name": "old", "value": None}]
    assert [request.after_position for request in node.open_steps.requests] == [3, 4]


def test_rule_27_outcome_waits_for_an_earlier_step_whose_response_is_late(node, connect, gate):
    _, session = connect()
    stored, lock, responds = {}, threading.Lock(), threading.Event()

    def store_step(request):
        with lock:
            name = request.step.name
            step = stored.setdefault(name, record("function", name, len(stored) + 1, ordered=True))
            response = pb.KeepStepResponse(position=step.position, steps=[*stored.values()][request.after_position :])
        if step.position == 1:
            responds.wait(TIMEOUT)
        return response

    node.store_step = store_step
    leased = generated_job(op("completed", body=[op("step", "a"), op("step", "b")]), gate)
    session.lease(leased)
    eventually(lambda: len(stored) == 2, "both steps are stored")
    time.sleep(LATE_RESPONSE_SECONDS)
    responds.set()
    assert result(session.report(leased)) == list(stored)


def test_rule_27_outcome_waits_for_an_opening_whose_response_is_late(node, connect, gate):
    _, session = connect()
    node.completed_steps = [record("timer", "a", 2, opened_position=1), record("function", "b", 3)]
    node.store_step = lambda _: pb.KeepStepResponse(position=3, steps=node.completed_steps)
    node.open_steps.responds.clear()
    leased = generated_job(op("completed", body=[timer("a", 0), op("step", "b")]), gate)
    session.lease(leased)
    eventually(lambda: node.open_steps.requests, "the timer is being opened")
    time.sleep(LATE_RESPONSE_SECONDS)
    node.open_steps.responds.set()
    assert result(session.report(leased)) == [None, "b"]


def test_rule_28_wait_for_an_event_continues_the_wait_that_lost_a_race(node, connect):
    _, session = connect()

    def paid(name, key="7"):
        return op("event", name, event="paid", key=key)

    def stored(name, *outcome, **fields):
        return record("event", name, *outcome, event="paid", event_key="7", **fields)

    def continued(script, *timeline):
        race = op("race", waits=[paid("loser"), timer("limit")])
        session.run(durable_job(race, *script, timeline=[record("timer", "limit", 1), *timeline]))
        return new_steps(node)[-1].event.continues

    loser = stored("loser", 2, payload=json_payload(1))
    assert continued([paid("new")], stored("loser")) == continued([paid("new")], loser) == "loser"
    assert continued([paid("new", key="8")], loser) == ""
    assert continued([paid("next"), paid("new")], loser, stored("next", 3, payload=json_payload(1))) == ""
    assert continued([paid("next"), paid("new")], stored("loser"), stored("next", 2, "timed_out")) == "loser"


def test_rule_29_child_with_an_unknown_outcome_has_not_failed(connect):
    _, session = connect()
    unknown = record("child", "a", 1, "failed", child_state=None)
    assert failure(session.run(durable_job(child("a"), timeline=[unknown]))) == ("StepFailed", True)


def test_rule_29_failed_steps_are_reported_unless_compensated(node, connect):
    _, session = connect()
    timeline = [record("child", "b", 1, "failed"), record("child", "a", 2, "failed"), record("timer", "c", 3)]
    gather = op("gather", waits=[timer("c"), child("a"), child("b")])
    report = session.run(durable_job(gather, timeline=timeline))
    assert (failure(report), report.failed.failed_steps) == (("ChildFailed", True), ["a", "b"])
    assert "broken" in report.failed.error.message
    caught = op("catch", body=gather)
    assert result(session.run(durable_job(caught, timeline=timeline))) == [{"failed": "a"}]
    assert not session.run(durable_job(caught, op("step", "undo"), op("fail"), timeline=timeline)).failed.failed_steps

    node.keep_step.requests.clear()
    assert not failure(session.run(durable_job(op("step", "pay", fail=True))))[1]
    report = session.run(durable_job(op("step", "pay", fail=True, record=True)))
    assert (failure(report), report.failed.failed_steps) == (("StepFailed", True), ["pay"])
    [request] = node.keep_step.requests
    assert (request.error.message, request.step.result) == ("broken", bytes((64 << 10) + 1))
    replayed = durable_job(
        op("catch", body=op("step", "pay", record=True)), timeline=[record("function", "pay", 1, "failed")]
    )
    assert (result(session.run(replayed)), len(node.keep_step.requests)) == ([{"failed": "pay"}], 1)


def test_rule_30_rejections_map_to_outcomes(node, connect):
    _, session = connect()

    def rejected(*rejection):
        node.open_steps.always = Rejection(*rejection)
        return session.run(durable_job(op("catch", body=child("a"))))

    for reason in ("QUOTA_EXCEEDED", "MEMORY_FULL", "BACKLOG_FULL"):
        assert rejected("RESOURCE_EXHAUSTED", reason, 600).HasField("snoozed"), reason
    assert rejected("FAILED_PRECONDITION", "TENANT_SUSPENDED").HasField("snoozed")
    assert failure(rejected("FAILED_PRECONDITION", "STEP_MISMATCH")) == ("StepMismatch", False)
    assert failure(rejected("FAILED_PRECONDITION", "DEADLOCK")) == ("StepNotKept", True)
    assert failure(rejected("INVALID_ARGUMENT", "OUT_OF_RANGE")) == ("StepNotKept", True)
    assert not failure(rejected("ALREADY_EXISTS", "UNIQUE_CONFLICT"))[1]
    low_level = "OpenSteps is given; expected no value until `muster cluster upgrade` has been run"
    for rejection in [("UNIMPLEMENTED", "CALL_UNSUPPORTED"), ("INVALID_ARGUMENT", "OUT_OF_RANGE", None, low_level)]:
        report = rejected(*rejection)
        assert not failure(report)[1] and "muster cluster upgrade" in report.failed.error.message


def test_rule_31_replayed_log_lines_are_dropped(connect):
    _, session = connect()

    def logged(*timeline):
        script = [op("log", text="start"), timer("a"), op("log", text="middle"), timer("b"), op("log", text="end")]
        leased = durable_job(*script, timeline=timeline)
        session.run(leased)
        return [line.text for note in session.notes if note.fence == leased.fence for line in note.log.lines]

    assert logged() == ["start"]
    assert logged(record("timer", "a", 1, awaited=True)) == ["middle"]
    assert logged(record("timer", "a", 1), record("timer", "b", 2, awaited=True)) == ["end"]
    # The handler no longer has the awaited step, so the first new step ends the replay.
    leased = durable_job(
        op("log", text="old"),
        op("step", "new"),
        op("log", text="new"),
        timeline=[record("timer", "a", 1, awaited=True)],
    )
    session.run(leased)
    assert [line.text for note in session.notes if note.fence == leased.fence for line in note.log.lines] == ["new"]


def test_waits_decrypt_their_results_and_children_are_encrypted(node, connect, keyring):
    _, session = connect(keyring=keyring)

    def payload(vector):
        return {"data": b64decode(vector["encrypted"]["data"]), "content_type": vector["encrypted"]["content_type"]}

    def plain(vector):
        return json.loads(b64decode(vector["data"]))

    [signal] = VECTORS["signals"]
    event = next(vector for vector in VECTORS["payloads"] if vector["kind"] == "event:order.paid")
    timeline = [
        record("signal", signal["signal"], 1, signal_number=1, payload=payload(signal), opened_at=OPENED),
        record("event", "paid", 2, event="order.paid", payload=payload(event)),
        record("child", "pay", 3, child_kind="pay", result=ENCRYPTED_RESULT + encrypt("result", "pay", b"[7]")),
    ]
    script = [op("signal", signal["signal"]), op("event", "paid", event="order.paid", key=""), child("pay")]
    report = session.run(durable_job(*script, op("open", wait=child("new")), timeline=timeline))
    assert report.HasField("succeeded"), report
    values = json.loads(decrypt("result", "durable", report.succeeded.result.removeprefix(ENCRYPTED_RESULT)))
    assert values == [{"payload": plain(signal)}, {"payload": plain(event)}, [7], None]
    [started] = new_steps(node)
    assert b'"script"' in decrypt("payload", "durable", started.child.job.payload.data)

    session.run(durable_job(op("step", "pay", fail=True, record=True)))
    message = node.keep_step.requests[0].error.message
    assert decrypt("error", "durable", b64decode(message.removeprefix("encrypted;key=2;"))) == b"broken"
