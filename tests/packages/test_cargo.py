"""Runs the binaries that `scripts/test-packages cargo` built from the Git URL."""

import os
from pathlib import Path

from sandbox import Sandbox


def test_cargo_installs_a_server_and_a_client_that_run_a_job(sandbox: Sandbox) -> None:
    binaries = Path(os.environ["MUSTER_CARGO_ROOT"]) / "bin"
    sandbox.start("dev", binaries / "muster", "dev").wait_for_log("Muster is running")
    sandbox.start("application", binaries / "application").wait_for_log("Hello, Ada!")
