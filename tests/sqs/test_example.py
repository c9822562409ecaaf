"""The program in the manual runs against `muster dev`."""

import os
import sys
from pathlib import Path

from muster_harness import Process, environment, free_port, run, run_cli

EXAMPLE = Path(__file__).with_name("example.py")


def test_example_runs_against_muster_dev(tmp_path):
    # `muster dev` uses three ports each for clients, peers, metrics and SQS.
    port = free_port([hundreds + node for hundreds in (0, 100, 200, 400) for node in range(3)])
    command = [os.environ["MUSTER_BIN"], "dev", "--port", str(port)]
    with Process(command, tmp_path / "dev.log", cwd=tmp_path, env=environment(TMPDIR=str(tmp_path))) as dev:
        dev.wait_for_log("Muster is running")
        variables = environment(AWS_ENDPOINT_URL_SQS=f"http://127.0.0.1:{port + 400}")
        assert run(sys.executable, EXAMPLE, env=variables) == '{"order": 17}\n'
        listed = run_cli(tmp_path, "job", "list", "--queue", "receipts", "--address", f"127.0.0.1:{port}")
        assert listed.count("succeeded") == 1
