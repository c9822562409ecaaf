"""Traces across real processes. A tracer provider is global, so the test process never has one."""

import json
import subprocess
import sys
import uuid
from datetime import datetime

import pytest

from harness import TESTS, WorkerProcess, environment
from muster_harness import TIMEOUT, run_cli
from spans import paths, read_spans


def run_python(*arguments, **variables):
    subprocess.run([sys.executable, *arguments], env=environment(**variables), timeout=TIMEOUT, check=True)


@pytest.fixture(scope="module")
def spans(cluster, tmp_path_factory):
    directory = tmp_path_factory.mktemp("spans")
    cluster.cli("tenant", "create", "traced")
    variables = {"MUSTER_ADDRESS": cluster.address, "MUSTER_TENANT": "traced", "SPAN_DIRECTORY": str(directory)}
    with WorkerProcess(directory, "--session-ttl=2m", target="traced_jobs:app", **variables) as worker:
        run_python(TESTS / "traced_request.py", **variables)
        worker.terminate()
        assert worker.wait() == 0
    return read_spans(directory)


def test_one_trace_covers_every_job_of_a_request(spans):
    job = "send default > process default"
    for name in ("threaded", "coroutine", "isolated", "atomic", "callback", "cleanup", "keyed"):
        assert paths(spans, name) == [f"request > {job} > {name}"]
    for name in ("child", "direct", "extension"):
        assert paths(spans, name) == [f"request > {job} > {job} > {name}"]
    assert paths(spans, "workflow") == [f"request > {job} > workflow"] * 2
    assert paths(spans, "bulk-a") == ["request > send a > process a > bulk-a"] * 2
    assert paths(spans, "bulk-b") == ["request > send b > process b > bulk-b"]
    assert paths(spans, "event") == ["request > publish order.paid > process default > event"]
    [child] = [span["context"] for span in spans if span["name"] == "child"]
    assert int(child["trace_id"], 16) == 0xABC and "vendor" in child["trace_state"]


def test_job_without_a_valid_context_starts_a_trace(spans):
    for name in ("schedule", "invalid"):
        assert paths(spans, name) == [f"process default > {name}"]


def test_attributes_and_errors(spans):
    send, failed, retried = sorted(
        (span for span in spans if span["attributes"].get("muster.job.kind") == "flaky"),
        key=lambda span: span["start_time"],
    )
    assert (send["kind"], failed["kind"]) == ("SpanKind.PRODUCER", "SpanKind.CONSUMER")
    assert failed["parent_id"] == retried["parent_id"] == send["context"]["span_id"]
    assert retried["attributes"] == {
        **send["attributes"],
        "messaging.operation.name": "process",
        "messaging.operation.type": "process",
        "muster.tenant": "traced",
        "muster.job.attempt": 2,
    }
    assert (failed["status"]["status_code"], retried["status"]["status_code"]) == ("ERROR", "UNSET")
    assert "card 4711" in failed["events"][0]["attributes"]["exception.message"]
    by_name = {span["name"]: span["attributes"] for span in spans}
    assert by_name["send a"]["messaging.batch.message_count"] == 2
    assert by_name["send rejected"]["error.type"] == "NotFound"


def test_error_of_an_encrypted_job_is_not_exported(tmp_path):
    run_cli(tmp_path, "keyring", "create", "keyring.json")
    program = "import muster.testing, traced_jobs as j; muster.testing.run(j.app, j.flaky.prepare(), check=False)"
    run_python("-c", program, SPAN_DIRECTORY=str(tmp_path), MUSTER_KEYRING=str(tmp_path / "keyring.json"))
    [span] = read_spans(tmp_path)
    assert span["attributes"]["error.type"] == "KeyError"
    assert "card 4711" not in json.dumps(span)


@pytest.mark.parametrize("traceparent", [None, f"00-{0xABC:032x}-{0xDEF:016x}-00"])
def test_debug_mode_samples_the_attempt(tmp_path, traceparent):
    program = f"""
import muster.testing, traced_jobs as j
metadata = {{"traceparent": {traceparent!r}}} if {traceparent!r} else {{}}
for debug in (False, True):
    muster.testing.run(j.app, j.threaded.using(debug=debug, metadata=metadata).prepare(f"debug={{debug}}"))
"""
    run_python("-c", program, SPAN_DIRECTORY=str(tmp_path), OTEL_TRACES_SAMPLER="parentbased_always_off")
    inner, attempt = spans = read_spans(tmp_path)
    assert paths(spans, inner["name"]) == ["process default > debug=True"]
    job = uuid.UUID(attempt["attributes"]["messaging.message.id"]).int
    expected = (0xABC, 0xDEF) if traceparent else (job, job % 2**64)
    assert (int(attempt["context"]["trace_id"], 16), int(attempt["parent_id"], 16)) == expected


def test_each_wait_has_one_span_and_a_suspension_is_no_error(tmp_path):
    program = """
import muster.testing, traced_jobs as j
with j.tracer.start_as_current_span("request"), muster.testing.record(j.app, inline=True):
    j.durable.enqueue()
"""
    run_python("-c", program, SPAN_DIRECTORY=str(tmp_path))
    spans, job = read_spans(tmp_path), "send default > process default"
    assert paths(spans, "called") == [f"request > {job} > {job} > called"]
    for name in ("child first", "timer second"):
        assert paths(spans, name) == [f"request > {job} > {name}"]
    [timer] = [span for span in spans if span["name"] == "timer second"]
    start, end = (datetime.fromisoformat(timer[field].rstrip("Z")) for field in ("start_time", "end_time"))
    assert (end - start).total_seconds() == pytest.approx(3_600)
    assert {span["status"]["status_code"] for span in spans} == {"UNSET"}


def test_outbox_continues_the_trace(cluster, postgres, queue, tmp_path):
    program = f"""
import psycopg, traced_jobs as j
with j.tracer.start_as_current_span("request"), psycopg.connect({postgres.url!r}) as connection:
    handle = j.app.outbox(connection).enqueue(j.threaded.using(queue={queue!r}).prepare("relayed"))
handle.result({TIMEOUT})
"""
    variables = {"MUSTER_ADDRESS": cluster.address, "SPAN_DIRECTORY": str(tmp_path)}
    with WorkerProcess(tmp_path, "-q", queue, "--session-ttl=2m", target="traced_jobs:app", **variables) as worker:
        run_python("-c", program, **variables)
        worker.terminate()
        assert worker.wait() == 0
    spans = read_spans(tmp_path)
    assert paths(spans, "relayed") == [f"request > send {queue} > process {queue} > relayed"]
    sent, processed = (span["attributes"]["messaging.message.id"] for span in spans if span["attributes"])
    assert sent == processed


def test_nothing_happens_without_a_tracer_provider():
    program = """
import sys, jobs, muster.testing
with muster.testing.record(jobs.app, inline=True) as sent:
    jobs.add.enqueue(a=1)
    assert "opentelemetry" not in sys.modules
    import opentelemetry.trace
    jobs.add.enqueue(a=2)
assert [job.metadata for job in sent.jobs] == [{}, {}]
"""
    run_python("-c", program)
