"""Three Restate nodes that sync each log record on two of them."""

import asyncio
import functools
import importlib.metadata
import itertools
import json
import subprocess
from typing import Any

import aiohttp

from muster_harness import free_port
from processes import HOST, Process
from system import POLL_INTERVAL, WORKERS, Function, System, wait_until

NODES = 3
CONFIG = """\
cluster-name = "bench"
node-name = "node-{node}"
force-node-id = {node}
auto-provision = {provision}
default-replication = 2
default-num-partitions = {partitions}
disable-telemetry = true
log-filter = "warn"
log-disable-ansi-codes = true
listen-mode = "tcp"
bind-ip = "{host}"
advertised-host = "{host}"
bind-port = {fabric}
metadata-client.addresses = {peers}
admin.bind-port = {admin}
ingress.bind-port = {ingress}
"""


class Restate(System):
    name = "Restate"

    async def start(self) -> None:
        ports = [free_port() for _ in range(3 * NODES + WORKERS)]
        fabric, admin, ingress, workers = (ports[index : index + NODES] for index in range(0, len(ports), NODES))
        self.metrics_ports = fabric
        self._admin = f"http://{HOST}:{admin[0]}"
        self._ingresses = itertools.cycle(f"http://{HOST}:{port}" for port in ingress)
        for index in range(NODES):
            config = self.directory / f"node-{index + 1}.toml"
            config.write_text(
                CONFIG.format(
                    node=index + 1,
                    provision=json.dumps(index == 0),
                    partitions=self.settings.restate_partitions,
                    host=HOST,
                    fabric=fabric[index],
                    peers=json.dumps([f"http://{HOST}:{port}" for port in fabric]),
                    admin=admin[index],
                    ingress=ingress[index],
                )
            )
            command = [self.settings.restate, "--no-logo", "--config-file", str(config)]
            self.add_server(Process(command, config.with_suffix(".log")))
        # Each worker serves its own copy of the service, which balances the load without a proxy.
        for index, port in enumerate(workers):
            self.add_worker(["-m", "restate_app", f"Bench{index}", str(port)], {})
        await wait_until("a leader and a follower of each partition", self._is_replicated)
        for port in workers:
            register = functools.partial(self.post, f"{self._admin}/deployments", {"uri": f"http://{HOST}:{port}"})
            await wait_until("the registration of a worker", register)
        for number in range(NODES * WORKERS):
            await wait_until("each node to route to each worker", functools.partial(self.call, "ten_steps", number))

    def version(self) -> str:
        server = subprocess.check_output([self.settings.restate, "--version"], text=True).strip()
        return f"{server}, restate-sdk {importlib.metadata.version('restate-sdk')}"

    async def call(self, function: Function, number: int) -> Any:
        return await self.post(self._url(function, number), number)

    async def submit(self, function: Function, number: int) -> str:
        # Restate retains the result only if the request has an idempotency key.
        response = await self.post(f"{self._url(function, number)}/send", number, {"idempotency-key": str(number)})
        return str(response["invocationId"])

    async def result(self, function_id: str) -> Any:
        while True:
            try:
                return json.loads(await self.get(f"{next(self._ingresses)}/restate/invocation/{function_id}/attach"))
            except aiohttp.ClientResponseError as error:
                if error.status < 500:
                    raise
            except aiohttp.ClientConnectionError:
                pass
            await asyncio.sleep(POLL_INTERVAL)

    async def signal(self, address: str, value: int) -> None:
        await self.post(f"{next(self._ingresses)}/restate/awakeables/{address}/resolve", value)

    async def count_sleeping(self) -> int:
        query = "select count(*) as n from sys_invocation_status where status = 'suspended'"
        response = await self.post(f"{self._admin}/query", {"query": query}, {"accept": "application/json"})
        return int(response["rows"][0]["n"])

    async def leader(self) -> Process:
        leaders = await self.gauge("restate_num_active_partition_leaders")
        return self.servers[leaders.index(max(leaders))]

    def _url(self, function: Function, number: int) -> str:
        return f"{next(self._ingresses)}/Bench{number % WORKERS}/{function}"

    async def _is_replicated(self) -> bool:
        leaders = await self.gauge("restate_num_active_partition_leaders")
        replicas = await self.gauge("restate_num_active_partitions")
        partitions = self.settings.restate_partitions
        return sum(leaders) == partitions and sum(replicas) == 2 * partitions
