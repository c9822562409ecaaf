"""A test database with an outbox and its relay."""

import contextlib
import os
import subprocess
from urllib.parse import urlsplit

import psycopg

from harness import environment
from muster_harness import run_cli


class Postgres:
    def __init__(self, url, directory):
        self.url, self.port, self._directory = url, urlsplit(url).port, directory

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
