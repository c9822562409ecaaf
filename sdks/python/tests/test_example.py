"""Runs the example application, from the source tree or with the interpreter in MUSTER_INSTALLED_PYTHON."""

import os
import shutil
import subprocess
import sys

from harness import TESTS, TIMEOUT, WorkerProcess, environment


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
