"""DBOS on a PostgreSQL primary with one standby. A commit returns when both have synced it."""

import functools
import importlib.metadata
import os
import signal
import subprocess
from typing import Any

import psycopg
from dbos import DBOSClient

from muster_harness import free_port
from processes import HOST, Process
from system import POLL_INTERVAL, START_TIMEOUT, WORKERS, Function, System, wait_until

# PostgreSQL does not run as root, so root runs it as the user `nobody`.
USER = 65_534 if os.geteuid() == 0 else None
SETTINGS = [
    f"listen_addresses={HOST}",
    "unix_socket_directories=",
    "synchronous_commit=on",
    "synchronous_standby_names=*",
    # The data fits in memory, and no checkpoint starts during a measurement.
    "shared_buffers=512MB",
    "max_wal_size=8GB",
    # Compiling short queries takes longer than running them.
    "jit=off",
]


class Dbos(System):
    name = "DBOS"

    async def start(self) -> None:
        primary, standby, *self._ports = [free_port() for _ in range(2 + WORKERS)]
        self._database = f"postgresql://postgres@{HOST}:{primary}/postgres"
        if USER is not None:
            os.chown(self.directory, USER, USER)
        self._run("initdb", "--pgdata=primary", "--username=postgres", "--auth=trust", "--encoding=UTF8", "--no-locale")
        self._start_server("primary", primary)
        await wait_until("the primary", lambda: self._query("select true"))
        options = ["--write-recovery-conf", "--checkpoint=fast", "--no-manifest"]
        self._run("pg_basebackup", "--pgdata=standby", f"--dbname={self._database}", *options)
        self._start_server("standby", standby)
        streaming = "select count(*) = 1 from pg_stat_replication where sync_state = 'sync' and state = 'streaming'"
        await wait_until("the synchronous standby", lambda: self._query(streaming))
        # One at a time, because the first worker creates the schema.
        for number, port in enumerate(self._ports):
            self.add_worker(["-m", "dbos_app", self._database, str(self.settings.dbos_connections), str(port)], {})
            await wait_until("a worker", functools.partial(self.call, "ten_steps", number))
        self._client = DBOSClient(system_database_url=self._database)
        self.resources.callback(self._client.destroy)

    def version(self) -> str:
        server = subprocess.check_output([self.settings.postgres / "postgres", "--version"], text=True).split()[2]
        return f"dbos {importlib.metadata.version('dbos')}, PostgreSQL {server}"

    async def call(self, function: Function, number: int) -> Any:
        return await self.post(f"http://{HOST}:{self._ports[number % WORKERS]}/call/{function}", number)

    async def submit(self, function: Function, number: int) -> str:
        return str(await self.post(f"http://{HOST}:{self._ports[number % WORKERS]}/submit/{function}", number))

    async def result(self, function_id: str) -> Any:
        handle: Any = await self._client.retrieve_workflow_async(function_id)
        return await handle.get_result(polling_interval_sec=POLL_INTERVAL)

    async def signal(self, address: str, value: int) -> None:
        await self._client.send_async(address, value)

    async def count_sleeping(self) -> int:
        return int(await self._query("select count(*) from dbos.operation_outputs where function_name = 'DBOS.sleep'"))

    async def leader(self) -> Process:
        return self.servers[0]

    def _run(self, program: str, *arguments: str) -> None:
        command = [str(self.settings.postgres / program), *arguments]
        with (self.directory / "setup.log").open("ab") as log:
            subprocess.run(
                command,
                cwd=self.directory,
                user=USER,
                group=USER,
                stdout=log,
                stderr=log,
                check=True,
                timeout=START_TIMEOUT,
            )

    def _start_server(self, name: str, port: int) -> None:
        command = [str(self.settings.postgres / "postgres"), "-D", name, "-p", str(port)]
        command += [f"--{setting}" for setting in SETTINGS]
        # SIGKILL would leave the server's shared memory behind.
        self.add_server(Process(command, self.directory / f"{name}.log", user=USER, stop_signal=signal.SIGQUIT))

    async def _query(self, sql: str) -> Any:
        async with await psycopg.AsyncConnection.connect(self._database, autocommit=True) as connection:
            [(value,)] = await (await connection.execute(sql.encode())).fetchall()
        return value
