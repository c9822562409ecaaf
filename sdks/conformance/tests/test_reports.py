"""Reports and notes: rules 5, 6, 13 and 14."""

import json
import time

import pytest

from harness.faults import Rejection
from harness.jobs import do, job, next_attempt
from muster_harness import eventually


def lines(session):
    return [line.text for note in session.notes for line in note.log.lines]


def checkpoints(session):
    return {note.fence: note.checkpoint for note in session.notes if note.checkpoint}


def test_rule_05_only_unacknowledged_reports_are_resent(node, connect):
    _, first = connect()
    first.acknowledges = False
    acknowledged, lost = job(), job(do("log", "hello"), do("child"), do("return", 7))
    first.lease(acknowledged, lost)
    first.acknowledge(first.report(acknowledged))
    first.report(lost)
    first.round_trip()
    node.disconnect()

    second = node.next_session()
    assert second.report(lost) == first.report(lost)
    assert lines(second) == ["hello"]
    second.round_trip()
    assert second.reported(acknowledged) is None
    node.disconnect()

    third = node.next_session()
    third.round_trip()
    assert third.reported(lost) is None


def test_rule_05_last_checkpoint_is_resent(node, connect, gate):
    _, first = connect()
    first.acknowledges = False
    running = job(do("checkpoint", 1), do("checkpoint", 2), do("hold", str(gate)))
    failed = job(do("checkpoint", 3), do("error", "failed"))
    expected = {running.fence: b"2", failed.fence: b"3"}
    first.lease(running, failed)
    first.report(failed)
    eventually(lambda: checkpoints(first) == expected, "the checkpoints arrive")
    node.disconnect()

    second = node.next_session()
    second.report(failed)
    assert checkpoints(second).get(failed.fence) == b"3"
    eventually(lambda: checkpoints(second) == expected, "the checkpoints are resent")


def test_rule_05_only_a_new_update_raises_the_number_of_a_note(node, connect, gate):
    def numbers(session):
        latest = {note.fence: note.sequence for note in session.notes}
        return len(latest) == len(jobs) and latest

    _, first = connect(slots=4)
    updates = (do("heartbeat"), do("progress", 2), do("checkpoint", 2), do("log", "next"))
    jobs = [job(do("progress", 1), do("hold", str(gate)), update) for update in updates]
    first.lease(*jobs)
    sent = eventually(lambda: numbers(first), "the progress arrives")
    node.disconnect()
    second = node.next_session()
    assert eventually(lambda: numbers(second), "the progress is resent") == sent
    gate.touch()
    for leased in jobs:
        second.report(leased)
        assert numbers(second)[leased.fence] > sent[leased.fence] > 0


def break_stream_after_large_checkpoints(node, first, count, *instructions):
    jobs = [job(do("checkpoint", "x" * 60_000), *instructions) for _ in range(count)]
    for leased in jobs:
        first.lease(leased)
    eventually(lambda: len(checkpoints(first)) == count, "the checkpoints arrive")
    node.disconnect()
    return jobs, node.next_session()


def test_rule_05_large_notes_are_resent_outside_the_stream(node, connect):
    _, first = connect(slots=81)
    # The stream carries the note of a failed call.
    node.heartbeat.faults = [Rejection("PERMISSION_DENIED", "NOT_PERMITTED")]
    _, second = break_stream_after_large_checkpoints(node, first, 80, do("wait"))

    def resent():
        return checkpoints(second) | {note.fence: note.checkpoint for note in node.heartbeat.requests}

    eventually(lambda: resent() == checkpoints(first), "the checkpoints are resent")
    second.round_trip()
    assert sum(frame.ByteSize() for frame in second.frames) < 1 << 20
    eventually(lambda: any(note.fence in checkpoints(second) for note in node.heartbeat.requests), "the note returns")
    numbers = {(note.fence, note.sequence) for note in first.notes}
    assert {(note.fence, note.sequence) for note in (*second.notes, *node.heartbeat.requests)} == numbers


def test_rule_05_report_does_not_overtake_a_resent_note(node, connect, gate):
    _, first = connect(slots=8)
    node.heartbeat.responds.clear()
    jobs, second = break_stream_after_large_checkpoints(node, first, 8, do("hold", str(gate)))
    gate.touch()
    for leased in jobs:
        second.report(leased)
        assert leased.fence in checkpoints(second)


@pytest.mark.parametrize(
    ("count", "instruction"),
    [(350, do("return", "x", repeat=64_000)), (1_100, do("error", "x", repeat=20_000))],
    ids=["results", "errors"],
)
def test_rule_06_pending_reports_are_split_into_frames(node, connect, count, instruction):
    _, first = connect(slots=16, prefetch=count)
    first.acknowledges = False
    jobs = [job(instruction) for _ in range(count)]
    first.lease(*jobs)
    for leased in jobs[::50]:
        first.report(leased)
    eventually(lambda: len(first.reports) == count, "all jobs are reported")
    # The next session has all reports to send at once, and they exceed what a node accepts in one frame.
    node.disconnect()
    second = node.next_session()
    eventually(lambda: len(second.reports) == count or node.sessions[-1] is not second, "all reports are resent")
    assert len({report.fence for report in second.reports}) == count, "the worker lost its session"
    sizes = [frame.ByteSize() for frame in second.frames]
    assert sum(sizes) > 20 << 20
    assert max(sizes) < 16 << 20


def test_rule_13_updates_are_merged_into_one_round_per_second(connect, gate):
    _, session = connect()
    updates = [[do("heartbeat"), do("progress", n), do("log", str(n)), do("sleep", 10)] for n in range(1, 101)]
    leased_at = time.monotonic()
    session.lease(job(*(step for update in updates for step in update), do("hold", str(gate))))
    eventually(lambda: "100" in lines(session), "the last line arrives")
    assert len(session.notes) <= 2 + (time.monotonic() - leased_at)
    assert lines(session) == [str(n) for n in range(1, 101)]
    assert max(note.progress.done for note in session.notes) == 100


def test_rule_13_no_job_is_starved_by_the_updates_of_others(connect):
    # Together these checkpoints exceed what a client sends in one frame, and new ones keep arriving.
    _, session = connect(slots=100)
    jobs = [job(*[do("checkpoint", "x", repeat=60_000), do("sleep", 500)] * 240) for _ in range(100)]
    session.lease(*jobs)
    fences = {leased.fence for leased in jobs}
    eventually(lambda: {note.fence for note in session.notes} == fences, "every job has sent a checkpoint")
    assert not session.reports


def test_rule_13_last_updates_do_not_arrive_after_the_report(connect):
    worker, session = connect()
    # After the first round, the next one is not due until the attempt has finished.
    updates = [do("progress", 1), do("sleep", 100), do("progress", 2), do("checkpoint", {"page": 2}), do("log", "last")]
    failing = job(*updates, do("error", "failed"))
    report = session.run(failing)
    end = next(at for at, frame in enumerate(session.frames, 1) if report in frame.reports)
    notes = [note for frame in session.frames[:end] for note in frame.notes]
    assert max(note.progress.done for note in notes) == 2
    assert [line.text for note in notes for line in note.log.lines] == ["last"]

    resumed = job(id=failing.id, checkpoint=next(note.checkpoint for note in notes if note.checkpoint))
    session.lease(resumed)
    assert worker.event("started", resumed)["checkpoint"] == {"page": 2}


def test_rule_13_fractional_progress_does_not_fail_the_job(connect):
    _, session = connect()
    assert session.run(job(do("progress", 0.5))).HasField("succeeded")


def test_rule_14_undecodable_payload_fails_the_job_permanently(connect):
    _, session = connect()
    payload = {"data": b"{not json", "content_type": "application/json"}
    failed = session.run(job(kind="noop", payload=payload)).failed
    assert (getattr(failed.error, "class"), failed.not_retryable) == ("InvalidPayload", True)


def test_rule_14_errors_map_to_outcomes(connect):
    _, session = connect()
    assert json.loads(session.run(job(do("return", {"total": 7}))).succeeded.result) == {"total": 7}

    failed = session.run(job(do("error", "disk full"))).failed
    assert (failed.error.message, failed.not_retryable, failed.HasField("retry_after")) == ("disk full", False, False)
    assert "disk full" in failed.error.details

    failed = session.run(job(do("permanent", "no such order"))).failed
    assert (failed.error.message, failed.not_retryable) == ("no such order", True)

    failed = session.run(job(do("retry", 1500))).failed
    assert (failed.retry_after.ToMilliseconds(), failed.not_retryable) == (1500, False)

    assert session.run(job(do("snooze", 2500))).snoozed.delay.ToMilliseconds() == 2500

    for keys, reported in [(["other", "service"], "service"), (["other"], "")]:
        throttled = session.run(job(do("throttle", 3500), limit_keys=keys)).throttled
        assert (throttled.key, throttled.retry_after.ToMilliseconds()) == (reported, 3500)


def test_rule_14_reports_stay_within_the_limits(connect):
    _, session = connect()
    for op, limit, error_class in [("return", 256, "ResultTooLarge"), ("checkpoint", 64, "CheckpointTooLarge")]:
        # The quotation marks of a JSON string take two bytes.
        largest = (limit << 10) - 2
        assert session.run(job(do(op, "x", repeat=largest))).HasField("succeeded")
        failed = session.run(job(do(op, "x", repeat=largest + 1))).failed
        assert (getattr(failed.error, "class"), failed.not_retryable) == (error_class, True)

    error = session.run(job(do("error", "€", repeat=20_000))).failed.error
    assert 4_000 < len(error.message.encode()) <= 4 << 10
    assert 16_000 < len(error.details.encode()) <= 16 << 10

    year, month = 365 * 86_400_000, 31 * 86_400_000
    assert session.run(job(do("snooze", year))).snoozed.delay.ToMilliseconds() == month


def test_rule_14_crash_fails_only_its_own_job(connect, gate):
    worker, session = connect()
    bystander, culprit = job(do("hold", str(gate))), job(do("crash"))
    session.lease(bystander)
    worker.event("started", bystander)
    session.run(culprit)
    gate.touch()
    # A worker that cannot tell which job ended a shared process reports both as crashed, or hands both back.
    for attempt, expected in [(bystander, "succeeded"), (culprit, "failed")]:
        if session.outcome(attempt) == "preempted" or session.report(attempt).failed.crashed:
            attempt = next_attempt(attempt, suspect=True, isolation="ISOLATION_PROCESS")
            session.lease(attempt)
        assert session.outcome(attempt) == expected
