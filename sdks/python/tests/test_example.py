"""Runs the documented examples. MUSTER_INSTALLED_PYTHON names an interpreter in which the SDK is installed."""

import gzip
import os
import re
import runpy
import shutil
import subprocess
import sys

import pytest

import muster
from harness import TESTS, WorkerProcess, environment
from muster_harness import TIMEOUT


def test_example(cluster, tmp_path):
    cluster.cli("tenant", "create", "shop")
    shutil.copy(TESTS.parent / "examples" / "shop.py", tmp_path)
    variables = {"MUSTER_ADDRESS": cluster.address, "MUSTER_TENANT": "shop"}
    python = os.environ.get("MUSTER_INSTALLED_PYTHON", sys.executable)
    if python != sys.executable:
        variables["PYTHONPATH"] = ""
    with WorkerProcess(tmp_path, target="shop:app", python=python, **variables) as worker:
        worker.wait_for_log("Connected")
        output = subprocess.check_output(
            [python, "shop.py"], cwd=tmp_path, env=environment(**variables), timeout=TIMEOUT
        )
    assert output == b"Charged 950 cents\nWrote receipt-17.txt\n"
    assert (tmp_path / "receipt-17.txt").read_text() == "Order 17: $9.50\n"


@pytest.mark.parametrize("name", ["archive_files", "archive_many_files"])
def test_only_the_failed_items_are_retried(muster_server, tmp_path, name):
    example = runpy.run_path(str(TESTS.parent / "examples" / "multi_item.py"))
    files = [tmp_path / letter for letter in "abc"]
    for file in (files[0], files[2]):
        file.write_text("first")
    muster_server.work(example["app"])
    handle = example[name].using(backoff=muster.Backoff.fixed("1m")).enqueue(paths=[str(file) for file in files])
    muster_server.advance("1m")
    job = handle.get()
    assert (job.state, job.attempts, job.error.message) == ("retrying", 2, "1 of 3 files failed")
    assert "FileNotFoundError" in job.error.details
    for file in files:
        file.write_text("second")
    muster_server.advance("1m")
    assert handle.get().state == "succeeded"
    archived = [gzip.decompress(file.with_suffix(".gz").read_bytes()) for file in files]
    assert archived == [b"first", b"second", b"first"]


def test_quick_start(cluster, tmp_path):
    cluster.cli("tenant", "create", "quick-start")
    page = (TESTS.parents[2] / "docs/start/python.md").read_text()
    for name, code in re.findall(r"Save this as `(\S+)`.*?```python\n(.*?)```", page, re.DOTALL):
        (tmp_path / name).write_text(code)
    variables = {"MUSTER_ADDRESS": cluster.address, "MUSTER_TENANT": "quick-start"}
    options = {"cwd": tmp_path, "env": environment(**variables), "timeout": TIMEOUT}
    with WorkerProcess(tmp_path, **variables) as worker:
        worker.wait_for_log("Connected")
        assert subprocess.check_output([sys.executable, "main.py"], **options) == b"Hello, Ada!\n"
    command = [sys.executable, "-m", "pytest", "-p", "pytest_muster"]
    options["env"]["MUSTER_BIN"] = os.environ["MUSTER_BIN"]
    if python := os.environ.get("MUSTER_INSTALLED_PYTHON"):
        # An installed package registers its plugin itself.
        command, options["env"]["PYTHONPATH"] = [python, "-m", "pytest"], ""
    assert b"3 passed" in subprocess.check_output(command, **options)
