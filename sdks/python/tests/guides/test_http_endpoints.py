"""Runs the Flask endpoint of the guide to HTTP workers, with its configuration."""

import re

import muster
from harness import TESTS, WorkerProcess
from muster_harness import TIMEOUT, Cluster, free_port


def test_flask_endpoint_verifies_and_runs_a_job(tmp_path):
    port = free_port()
    page = (TESTS.parents[2] / "docs/guides/http-workers.md").read_text()
    settings, program = (
        re.search(f"```{language}\n(.*?)```", page, re.DOTALL)[1].replace(
            "3000", str(port)
        )
        for language in ("toml", "python")
    )
    with WorkerProcess(tmp_path, program=["-c", program]) as endpoint:
        endpoint.wait_for_log("Running on")
        with Cluster(tmp_path, 1, settings) as cluster:
            client = muster.Client(address=cluster.address, timeout=TIMEOUT)
            handle = client.enqueue(muster.NewJob("send-receipt", {"order": 17}))
            assert handle.result(TIMEOUT) == {"sent": 17}
