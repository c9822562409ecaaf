"""The functions for Restate. Usage: restate_app.py SERVICE PORT."""

import asyncio
import sys
from datetime import timedelta

import restate
import uvloop

import work
from processes import HOST

service = restate.Service(sys.argv[1])
# Without a type hint, the SDK inspects the step's signature on every call.
RETURNS_INT = restate.RunOptions(type_hint=int)


async def step(value: int, index: int) -> int:
    return work.mix(value, index)


async def slow_step(number: int, value: int, index: int) -> int:
    work.record("step", number, index)
    await asyncio.sleep(work.SLOW_STEP_SECONDS)
    return work.mix(value, index)


@service.handler()
async def ten_steps(context: restate.Context, number: int) -> int:
    value = number
    for index in range(work.STEPS):
        value = await context.run_typed(f"step-{index}", step, RETURNS_INT, value, index)
    return value


@service.handler()
async def slow_steps(context: restate.Context, number: int) -> int:
    value = number
    for index in range(work.STEPS):
        value = await context.run_typed(f"step-{index}", slow_step, RETURNS_INT, number, value, index)
    return value


@service.handler()
async def child(context: restate.Context, number: int) -> int:
    return work.mix(number, 0)


@service.handler()
async def fan_out(context: restate.Context, number: int) -> list[int]:
    children = [context.service_call(child, number * work.CHILDREN + index) for index in range(work.CHILDREN)]
    return [await result for result in children]


@service.handler()
async def approval(context: restate.Context, number: int) -> list[float]:
    address, signal = context.awakeable(type_hint=int)
    await context.run_typed("ask", lambda: work.record("waiting", number, address))
    return work.received(await signal)


# By default, Restate suspends a function only after a minute, and the worker holds it in memory until then.
@service.handler(inactivity_timeout=timedelta(milliseconds=100))
async def sleeper(context: restate.Context, number: int) -> None:
    work.record("sleeping", number)
    await context.sleep(timedelta(seconds=work.SLEEP_SECONDS))


if __name__ == "__main__":
    uvloop.run(restate.serve(restate.app([service]), host=HOST, port=int(sys.argv[2])))
