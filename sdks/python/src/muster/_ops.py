"""Runs one implementation of an operation either synchronously or under asyncio.

An operation is a generator that yields the I/O it needs: a call, a read from a stream, or a pause in seconds.
Both drivers use gRPC's synchronous channels, which are not tied to an event loop.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import threading
import time
from collections.abc import Callable, Coroutine, Generator
from dataclasses import dataclass
from typing import Any, ParamSpec, TypeAlias, TypeVar

import grpc

from ._fork import gate

P = ParamSpec("P")
T = TypeVar("T")


@dataclass(slots=True)
class Call:
    method: Any
    request: Any
    timeout: float
    metadata: tuple[tuple[str, str], ...]
    #: Whether this is a long read, which a fork cancels and which is then repeated.
    interruptible: bool = False

    def start(self) -> Any:
        future = functools.partial(self.method.future, self.request, timeout=self.timeout, metadata=self.metadata)
        return gate.start(future, self.interruptible)


@dataclass(slots=True)
class Read:
    """Reads the next message of a stream, or `None` at its end."""

    stream: Any


@dataclass(slots=True)
class Branch:
    """Calls one of two functions, depending on the driver."""

    synchronous: Callable[[], Any]
    asynchronous: Callable[[], Coroutine[Any, Any, Any]]


Step: TypeAlias = Call | Read | Branch | float
Op: TypeAlias = Generator[Step, Any, T]


def run(op: Op[T]) -> T:
    try:
        step = next(op)
        while True:
            try:
                result = _perform(step)
            except Exception as error:
                step = op.throw(error)
            else:
                step = op.send(result)
    except StopIteration as done:
        return done.value  # type: ignore[no-any-return]
    finally:
        op.close()


async def arun(op: Op[T]) -> T:
    try:
        step = next(op)
        while True:
            try:
                result = await _aperform(step)
            except Exception as error:
                step = op.throw(error)
            else:
                step = op.send(result)
    except StopIteration as done:
        return done.value  # type: ignore[no-any-return]
    finally:
        op.close()


def _perform(step: Step) -> Any:
    if isinstance(step, Call):
        while step.interruptible:
            with contextlib.suppress(grpc.FutureCancelledError):
                return step.start().result()
        return gate.run(step.method, step.request, timeout=step.timeout, metadata=step.metadata)
    if isinstance(step, Read):
        return next(step.stream, None)
    if isinstance(step, Branch):
        return step.synchronous()
    time.sleep(step)
    return None


async def _aperform(step: Step) -> Any:
    if isinstance(step, Branch):
        return await step.asynchronous()
    if not isinstance(step, Call | Read):
        return await asyncio.sleep(step)
    while True:
        with contextlib.suppress(grpc.FutureCancelledError):
            return await _in_background(step)


async def _in_background(step: Call | Read) -> Any:
    loop = asyncio.get_running_loop()
    finished = asyncio.Event()
    outcome: list[Any] = []

    def finish(get: Callable[[], Any]) -> None:
        try:
            outcome.append(get())
        except (grpc.RpcError, grpc.FutureCancelledError) as error:
            outcome.append(error)
        with contextlib.suppress(RuntimeError):  # The event loop is already closed.
            loop.call_soon_threadsafe(finished.set)

    if isinstance(step, Call):
        call = step.start()
        call.add_done_callback(lambda future: finish(future.result))
    else:
        # A read can block for long, so it must not occupy a thread of the loop's small default executor.
        call = step.stream
        threading.Thread(target=finish, args=(lambda: next(call, None),), daemon=True).start()
    try:
        await finished.wait()
    except asyncio.CancelledError:
        call.cancel()
        raise
    if isinstance(outcome[0], Exception):
        raise outcome[0]
    return outcome[0]


def blocking(operation: Callable[P, Op[T]]) -> Callable[P, T]:
    """Returns the synchronous variant of an operation."""

    @functools.wraps(operation)
    def method(*args: P.args, **kwargs: P.kwargs) -> T:
        return run(operation(*args, **kwargs))

    return method


def awaitable(operation: Callable[P, Op[T]]) -> Callable[P, Coroutine[Any, Any, T]]:
    """Returns the asynchronous variant of an operation."""

    @functools.wraps(operation)
    async def method(*args: P.args, **kwargs: P.kwargs) -> T:
        return await arun(operation(*args, **kwargs))

    return method
