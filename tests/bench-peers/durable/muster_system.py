"""Three Muster nodes that sync each log entry on a majority."""

import asyncio
import math
import subprocess
from typing import Any

import loads
import muster
from muster_harness import Cluster, free_port
from processes import HOST, Process
from system import WORKERS, Function, System, wait_until

QUIET_SECONDS = 10


class Muster(System):
    name = "Muster"

    async def start(self) -> None:
        cluster = Cluster(self.directory, binary=self.settings.server)
        self._addresses = [cluster.url(node) for node in cluster.ids]
        self.metrics_ports = list(cluster.ports["metrics"].values())
        # The loads measure and restart these processes in the same way as those of the other systems.
        for node in cluster.ids:
            self.add_server(Process(cluster.command(node), cluster.log_file(node)))
        health = [free_port() for _ in range(WORKERS)]
        concurrency = math.ceil(self.settings.callers / WORKERS)
        options = ["-m", "muster", "work", "muster_app:app", f"--concurrency={concurrency}", "--reconnect-grace=0s"]
        for port in health:
            self.add_worker([*options, f"--health-address={HOST}:{port}"], {"MUSTER_ADDRESS": cluster.address})
        ready = [f"http://{HOST}:{port}/ready" for port in self.metrics_ports + health]
        await wait_until("the nodes and workers", lambda: asyncio.gather(*map(self.get, ready)))
        self._client = muster.Client(address=self._addresses)
        self.resources.callback(self._client.close)

    def version(self) -> str:
        server = subprocess.check_output([self.settings.server, "--version"], text=True).strip()
        return f"{server}, muster-jobs {muster.__version__}"

    async def call(self, function: Function, number: int) -> Any:
        return await self.result(await self.submit(function, number))

    async def submit(self, function: Function, number: int) -> str:
        return (await self._client.aenqueue(muster.NewJob(function, {"number": number}))).id

    async def submit_many(self, function: Function, numbers: list[int]) -> list[str]:
        handles = await self._client.aenqueue_many([muster.NewJob(function, {"number": number}) for number in numbers])
        return [handle.id for handle in handles]

    async def result(self, function_id: str) -> Any:
        return await self._client.handle(function_id).aresult(loads.TIMEOUT)

    async def signal(self, address: str, value: int) -> None:
        await self._client.handle(address).asignal("approval", value)

    async def count_sleeping(self) -> int:
        response = await self.post(f"{self._addresses[0]}/muster.v1.QueueService/ListQueues", {})
        return sum(int(queue.get("blocked", 0)) for queue in response["queues"])

    async def leader(self) -> Process:
        return self.servers[(await self.gauge("muster_raft_is_leader")).index(1)]


async def quiet(system: Muster) -> loads.Figures:
    """Counts the entries that are appended to the Raft log while all jobs are sleeping."""
    earlier, memory = len(system.trace.read("sleeping")), loads.memory_kib(system.servers)
    await loads.fill_with_sleepers(system, system.settings.quiet_sleepers)
    await loads.check_sleepers(system)
    # Renewals of the workers' sessions are log entries too.
    figures = {"quiet_entries_with_workers": await _count_entries(system)}
    for worker in system.workers:
        worker.terminate()
    figures["quiet_entries_without_workers"] = await _count_entries(system)
    if added := len(system.trace.read("sleeping")) - earlier:
        figures["quiet_server_kib_per_sleeper"] = (loads.memory_kib(system.servers) - memory) / added
    return figures


async def _count_entries(system: Muster) -> float:
    await asyncio.sleep(loads.MEMORY_SETTLE_SECONDS)
    before = max(await system.gauge("muster_raft_last_log_index"))
    await asyncio.sleep(QUIET_SECONDS)
    return max(await system.gauge("muster_raft_last_log_index")) - before
