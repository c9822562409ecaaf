"""Opens the waits of concurrent tasks in call order, on which `redrive --from-step` depends.

One request is in flight per event loop. The waits that tasks create in the meantime share the next request.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import TypeAlias

from ._errors import ClusterError
from ._ops import Branch, Op
from ._proto import workers_pb2 as pb

Send: TypeAlias = Callable[[list[pb.NewStep]], Op[None]]

_BATCH_STEPS_MAX = 100
_BATCH_BYTES_MAX = 1 << 20
_TEMPORARY_CODES = ("RESOURCE_EXHAUSTED", "UNAVAILABLE", "DEADLINE_EXCEEDED")


def is_temporary(error: ClusterError) -> bool:
    """Returns whether the cluster may open the wait later. A quota error without a delay means that it never fits."""
    if error.reason == "QUOTA_EXCEEDED":
        return error.retry_after is not None
    return error.code in _TEMPORARY_CODES or error.reason == "TENANT_SUSPENDED"


@dataclass(eq=False)
class _Wait:
    step: pb.NewStep
    is_open: bool = False
    #: Set if a shared request has failed. Each of its waits is then sent alone, so that it gets its own error.
    is_alone: bool = False
    #: The temporary error of an earlier wait, which this wait must not overtake.
    error: ClusterError | None = None


@dataclass
class _Queue:
    #: Tasks acquire an `asyncio.Lock` in the order of their calls.
    lock: asyncio.Lock = field(default_factory=asyncio.Lock)
    waits: list[_Wait] = field(default_factory=list)

    def _next_batch(self) -> list[_Wait]:
        batch, size = [], 0
        for wait in self.waits[:_BATCH_STEPS_MAX]:
            size += wait.step.ByteSize()
            if wait.is_alone or size > _BATCH_BYTES_MAX:
                break
            batch.append(wait)
        return batch

    def open(self, wait: _Wait, send: Send) -> Op[None]:
        """The caller holds the lock."""
        if wait.error:
            raise wait.error
        if not wait.is_open and len(batch := self._next_batch()) > 1:
            yield from _send_batch(batch, send)
        if wait.is_open:
            return
        try:
            yield from send([wait.step])
        except ClusterError as error:
            if is_temporary(error):
                for later in self.waits:
                    later.error = error
            raise


class Opener:
    def __init__(self) -> None:
        self._queues: dict[asyncio.AbstractEventLoop, _Queue] = {}

    def open(self, step: pb.NewStep, send: Send) -> Op[None]:
        """Opens the step, either with `send` or in the request of an earlier task."""
        # A blocking call does not queue, because it could block the event loop that runs the earlier requests.
        queue: _Queue | None = yield Branch(lambda: None, self._current_queue)
        if queue is None:
            return (yield from send([step]))
        queue.waits.append(wait := _Wait(step))
        try:
            yield Branch(lambda: None, queue.lock.acquire)
            try:
                yield from queue.open(wait, send)
            finally:
                queue.lock.release()
        finally:
            queue.waits.remove(wait)

    async def _current_queue(self) -> _Queue:
        return self._queues.setdefault(asyncio.get_running_loop(), _Queue())


def _send_batch(batch: list[_Wait], send: Send) -> Op[None]:
    try:
        yield from send([wait.step for wait in batch])
    except ClusterError:
        for wait in batch:
            wait.is_alone = True
    else:
        for wait in batch:
            wait.is_open = True
