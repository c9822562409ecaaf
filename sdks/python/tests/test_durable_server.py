"""Durable functions and their examples, against the test server and real workers."""

import asyncio
import runpy
import shutil
import subprocess
import sys

import pytest

import jobs
import muster
from harness import TESTS, WorkerProcess, environment, outcomes
from muster import testing
from muster_harness import TIMEOUT, eventually, run_cli

EXAMPLES = TESTS.parent / "examples" / "durable"


def load(name):
    return runpy.run_path(str(EXAMPLES / f"{name}.py"))


@pytest.mark.parametrize(
    ("name", "arguments", "output"),
    [
        ("approval", [], "Expense 17 was approved by Ada"),
        ("saga", ["Lisbon"], "Booked flight-lisbon, hotel-lisbon, car-lisbon"),
        ("fan_out", [], "9 words; the longest is 'continue'"),
    ],
)
def test_example_runs_with_one_slot(cluster, tmp_path, name, arguments, output):
    cluster.cli("tenant", "create", name)
    shutil.copy(EXAMPLES / f"{name}.py", tmp_path)
    variables = {"MUSTER_ADDRESS": cluster.address, "MUSTER_TENANT": name}
    with WorkerProcess(tmp_path, "--concurrency=1", "--session-ttl=2m", target=f"{name}:app", **variables) as worker:
        worker.wait_for_log("Connected")
        command = [sys.executable, f"{name}.py", *arguments]
        printed = subprocess.check_output(command, cwd=tmp_path, env=environment(**variables), timeout=TIMEOUT)
        assert (printed.decode().strip(), "failed" in worker.log()) == (output, False)


def test_approval_example_reminds_and_times_out(muster_server, capsys):
    example = load("approval")
    muster_server.work(example["app"])
    decided, ignored = (example["review"].enqueue(expense=number) for number in (1, 2))
    muster_server.advance("36h")
    job = decided.get()
    assert (job.state, job.suspended, outcomes(decided)[-1]) == ("blocked", True, "suspended")
    assert [(step.name, step.state, step.awaited) for step in job.timeline] == [
        ("ask", "succeeded", False),
        ("decision", "timed_out", False),
        ("remind-1", "succeeded", False),
        ("decision", "pending", True),
    ]
    example["decide"](decided.id, example["Decision"](False, "Ada"))
    assert decided.result(TIMEOUT) == "rejected by Ada"
    with pytest.raises(muster.NotDone, match="JOB_FINISHED"):
        decided.signal("decision")
    muster_server.advance("36h")
    assert ignored.result(TIMEOUT) == "not reviewed in time"
    mails = capsys.readouterr().out
    assert (mails.count("expense 1"), mails.count("expense 2")) == (2, 3)


def test_saga_example_compensates_once_and_restarts_from_a_step(muster_server, capsys):
    example = load("saga")
    muster_server.work(example["app"])
    handle = example["plan"].enqueue(city="Atlantis")
    with pytest.raises(muster.JobFailed, match="SoldOut: no car is available"):
        handle.result(TIMEOUT)
    actions = capsys.readouterr().out.splitlines()
    assert actions[2:] == ["Cancelled hotel-atlantis", "Cancelled flight-atlantis"]
    failed = handle.get().timeline[2]
    assert (failed.error.type, example["app"].handle(failed.child_id).get().parent_step) == ("SoldOut", "book-car")

    redriven = handle.redrive()
    assert (redriven.wait(TIMEOUT).state, capsys.readouterr().out) == ("dead", "")
    redriven.redrive(from_step="book-flight").wait(TIMEOUT)
    assert capsys.readouterr().out.splitlines() == actions


def test_examples_in_unit_tests():
    approval, saga = load("approval"), load("saga")
    job = approval["review"].prepare(expense=1)
    signals = {"decision": [{"approved": True, "by": "Ada"}]}
    assert testing.run(approval["app"], job, signals=signals).result == "approved by Ada"
    assert list(testing.run(approval["app"], job).steps) == ["ask", "remind-1", "remind-2"]

    children = {"book-flight": "F1", "book-hotel": saga["SoldOut"]("full"), "cancel-F1": None}
    attempt = testing.run(saga["app"], saga["plan"].prepare(city="Rome"), children=children, check=False)
    assert (attempt.outcome, attempt.exception.type) == ("dead", "SoldOut")
    assert attempt.started["cancel-F1"].arguments == {"booking": "F1"}


def test_concurrent_tasks_with_encryption(muster_server, tmp_path):
    run_cli(tmp_path, "keyring", "create", "keyring.json")
    app = muster.App(keyring=tmp_path / "keyring.json")

    @app.job("child", max_attempts=1)
    async def child(text: str) -> str:
        if not text:
            raise ValueError("secret error")
        return text.upper()

    @app.job("parent")
    async def parent() -> list[str]:
        job = muster.current()

        async def forward(name, message):
            return await job.acall(name, child.prepare((await message).json()))

        results = await asyncio.gather(
            forward("signalled", job.areceive("word")), forward("published", job.await_for("event", event="said"))
        )
        try:
            await job.acall("failing", child.prepare(""))
        except muster.ChildFailed as failure:
            return [*results, failure.message]

    muster_server.work(app)
    handle = parent.enqueue()
    muster_server.drain()
    app.publish("said", "secret event")
    muster_server.drain()
    assert {step.name: step.state for step in handle.get().timeline}["published"] == "succeeded"
    sent = [handle.signal("word", "secret signal", signal_id="once") for _ in range(2)]
    assert sent == [muster.Signalled(handle.id, 1, False), muster.Signalled(handle.id, 1, True)]
    assert handle.result(TIMEOUT) == ["SECRET SIGNAL", "SECRET EVENT", "secret error"]


def test_isolated_handler_resumes_on_another_worker(app, queue, start_worker):
    first = start_worker()
    handle = jobs.relay.using(queue=queue).enqueue()
    eventually(lambda: handle.get().suspended)
    first.terminate()
    assert first.wait() == 0
    handle.signal("text", "x" * 200_000)
    start_worker()
    assert handle.result(TIMEOUT) == "x" * 200_000
