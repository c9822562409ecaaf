"""The functions for DBOS, and an HTTP server that starts them. Usage: dbos_app.py DATABASE_URL CONNECTIONS PORT.

DBOS is a library, so an application can start a function in its own process. That is faster than a DBOS queue, which
needs another write and is polled.
"""

import asyncio
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import uvloop
from aiohttp import web
from dbos import DBOS, DBOSConfig

import work
from processes import HOST


@DBOS.step()
def step(value: int, index: int) -> int:
    return work.mix(value, index)


@DBOS.step()
def slow_step(number: int, value: int, index: int) -> int:
    work.record("step", number, index)
    time.sleep(work.SLOW_STEP_SECONDS)
    return work.mix(value, index)


@DBOS.step()
def ask(number: int) -> None:
    work.record("waiting", number, DBOS.workflow_id)


@DBOS.workflow()
def ten_steps(number: int) -> int:
    value = number
    for index in range(work.STEPS):
        value = step(value, index)
    return value


@DBOS.workflow()
def slow_steps(number: int) -> int:
    value = number
    for index in range(work.STEPS):
        value = slow_step(number, value, index)
    return value


@DBOS.workflow()
def child(number: int) -> int:
    return work.mix(number, 0)


@DBOS.workflow()
def fan_out(number: int) -> list[int]:
    children = [DBOS.start_workflow(child, number * work.CHILDREN + index) for index in range(work.CHILDREN)]
    return [handle.get_result() for handle in children]


@DBOS.workflow()
def approval(number: int) -> list[float]:
    ask(number)
    return work.received(DBOS.recv(timeout_seconds=work.SIGNAL_TIMEOUT_SECONDS))


# A blocking function would occupy a thread while it sleeps.
@DBOS.workflow()
async def sleeper(number: int) -> None:
    work.record("sleeping", number)
    await DBOS.sleep_async(work.SLEEP_SECONDS)


BLOCKING: dict[str, Callable[[int], Any]] = {each.__name__: each for each in (ten_steps, slow_steps, fan_out, approval)}
threads = ThreadPoolExecutor(1000)


async def call(request: web.Request) -> web.Response:
    function, number = BLOCKING[request.match_info["function"]], await request.json()
    return web.json_response(await asyncio.wrap_future(threads.submit(function, number)))


async def submit(request: web.Request) -> web.Response:
    name, number = request.match_info["function"], await request.json()
    if name == "sleeper":
        return web.json_response((await DBOS.start_workflow_async(sleeper, number)).get_workflow_id())
    handle = await asyncio.wrap_future(threads.submit(DBOS.start_workflow, BLOCKING[name], number))
    return web.json_response(handle.get_workflow_id())


async def serve(database_url: str, connections: int, port: int) -> None:
    config: DBOSConfig = {
        "name": "bench",
        "system_database_url": database_url,
        "sys_db_pool_size": connections,
        # A restarted worker recovers the functions that have its executor ID.
        "executor_id": str(port),
        "enable_otlp": False,
    }
    DBOS(config=config)
    DBOS.launch()
    app = web.Application()
    app.add_routes([web.post("/call/{function}", call), web.post("/submit/{function}", submit)])
    runner = web.AppRunner(app, access_log=None)
    await runner.setup()
    await web.TCPSite(runner, HOST, port).start()
    await asyncio.Event().wait()


if __name__ == "__main__":
    uvloop.run(serve(sys.argv[1], int(sys.argv[2]), int(sys.argv[3])))
