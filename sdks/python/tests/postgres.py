"""Starts a real PostgreSQL server and the outbox relay."""

import contextlib
import os
import shutil
import signal
import subprocess
import tempfile
from pathlib import Path

import psycopg

from harness import environment
from muster_harness import TIMEOUT, eventually, free_port, run_cli

NOBODY = 65534


class Postgres:
    """A PostgreSQL server from MUSTER_POSTGRES_BIN."""

    def __enter__(self):
        programs = Path(os.environ["MUSTER_POSTGRES_BIN"])
        # PostgreSQL does not run as root, and another user cannot enter pytest's temporary directories.
        self._directory = Path(tempfile.mkdtemp(prefix="muster-postgres-"))
        # On macOS, PostgreSQL does not start without a valid locale.
        options = {"cwd": self._directory, "env": environment(LC_ALL="C"), "stdout": subprocess.DEVNULL}
        if os.getuid() == 0:
            os.chown(self._directory, NOBODY, NOBODY)
            options |= {"user": NOBODY, "group": NOBODY, "extra_groups": []}
        initdb = [programs / "initdb", "-Ddata", "-Upostgres", "-Atrust", "-EUTF8", "--no-locale", "--no-sync"]
        subprocess.run(initdb, check=True, timeout=TIMEOUT, **options)
        self.port = free_port()
        self.url = f"postgresql://postgres@127.0.0.1:{self.port}/postgres"
        command = [programs / "postgres", "-Ddata", "-F", "-h127.0.0.1", f"-p{self.port}", "-k", ""]
        self._process = subprocess.Popen(command, **options)

        def ready():
            assert self._process.poll() is None, "PostgreSQL exited"
            return self.execute("SELECT 1")

        eventually(ready, ignore=(psycopg.OperationalError,))
        return self

    def __exit__(self, *_):
        self._process.send_signal(signal.SIGQUIT)
        self._process.wait(TIMEOUT)
        shutil.rmtree(self._directory)

    def execute(self, statement):
        with psycopg.connect(self.url) as connection:
            cursor = connection.execute(statement)
            return cursor.fetchall() if cursor.description else None

    def create_outbox(self, *arguments):
        self.execute(run_cli(self._directory, "outbox", "schema", *arguments))

    @contextlib.contextmanager
    def relay(self, cluster, *arguments):
        command = [os.environ["MUSTER_BIN"], "outbox", "relay", "--database", self.url, *arguments]
        variables = environment(MUSTER_ADDRESS=cluster.address, XDG_CONFIG_HOME=str(self._directory))
        with subprocess.Popen(command, env=variables) as process:
            try:
                yield
            finally:
                process.kill()
