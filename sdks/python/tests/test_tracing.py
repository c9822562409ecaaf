"""Traces across real processes. A tracer provider is global, so the test process never has one."""

import json
import subprocess
import sys

import pytest
from harness import TESTS, TIMEOUT, WorkerProcess, environment, run_cli


def run_python(*arguments, **variables):
    subprocess.run([sys.executable, *arguments], env=environment(**variables), timeout=TIMEOUT, check=True)


def read_spans(directory):
    return [json.loads(line) for file in directory.glob("spans-*") for line in file.read_text().splitlines()]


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


def paths(spans, name):
    """Returns the names from the root to each span with this name."""
    by_id = {(span["context"]["trace_id"], span["context"]["span_id"]): span for span in spans}

    def path(span):
        parent = by_id.get((span["context"]["trace_id"], span["parent_id"]))
        return [*(path(parent) if parent else ()), span["name"]]

    return [" > ".join(path(span)) for span in spans if span["name"] == name]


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
    assert "4711" not in json.dumps(span)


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
