"""A real PostgreSQL server."""

import contextlib
import os
import signal
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from .network import free_port
from .processes import environment
from .waiting import TIMEOUT, eventually

_NOBODY = 65534


@contextlib.contextmanager
def running_postgres() -> Iterator[str]:
    """Runs the server in MUSTER_POSTGRES_BIN with an empty database, and yields its URL."""
    programs, port = Path(os.environ["MUSTER_POSTGRES_BIN"]), free_port()
    # PostgreSQL does not run as root, and another user cannot enter pytest's temporary directories.
    with tempfile.TemporaryDirectory(prefix="muster-postgres-") as directory:
        # On macOS, PostgreSQL does not start without a valid locale.
        options: dict[str, Any] = {"cwd": directory, "env": environment(LC_ALL="C"), "stdout": subprocess.DEVNULL}
        if os.getuid() == 0:
            os.chown(directory, _NOBODY, _NOBODY)
            options |= {"user": _NOBODY, "group": _NOBODY, "extra_groups": []}
        initdb = [f"{programs}/initdb", "-Ddata", "-Upostgres", "-Atrust", "-EUTF8", "--no-locale", "--no-sync"]
        subprocess.run(initdb, check=True, timeout=TIMEOUT, **options)
        server = subprocess.Popen(
            [programs / "postgres", "-Ddata", "-F", "-h127.0.0.1", f"-p{port}", "-k", ""], **options
        )
        url = f"postgresql://postgres@127.0.0.1:{port}/postgres"

        def is_ready() -> bool:
            assert server.poll() is None, "PostgreSQL exited"
            return not subprocess.run([programs / "pg_isready", f"-d{url}"], timeout=TIMEOUT, **options).returncode

        try:
            eventually(is_ready, "PostgreSQL accepts connections")
            yield url
        finally:
            server.send_signal(signal.SIGQUIT)
            server.wait(TIMEOUT)
