"""The supervisor's unary calls: `ConfirmStart` for suspects, and `Heartbeat` for resent notes."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable
from concurrent.futures import Future
from typing import TypeAlias

from .._connection import Connection
from .._errors import ClusterError
from .._ops import arun
from .._proto import workers_pb2 as pb
from .processes import Post

Confirmation: TypeAlias = pb.ConfirmStartResponse | Exception

_TEMPORARY = ("UNAVAILABLE", "DEADLINE_EXCEEDED", "RESOURCE_EXHAUSTED", "ABORTED")
_RETRY_SECONDS = 0.5
_START_SECONDS = 60


class Calls:
    """The calls run on an event loop, which starts in advance because file descriptors may run out later."""

    def __init__(self, connection: Connection, post: Post) -> None:
        self._connection = connection
        self._post = post
        self._closed: Future[None] = Future()
        started: Future[asyncio.AbstractEventLoop] = Future()
        threading.Thread(target=lambda: asyncio.run(self._serve(started)), daemon=True).start()
        self._loop = started.result(_START_SECONDS)

    def confirm(self, job: pb.LeasedJob, on_done: Callable[[Confirmation], None]) -> Future[None]:
        """Retries temporary errors until the returned future is cancelled. `on_done` runs on the main loop."""
        request = pb.ConfirmStartRequest(job_id=job.id, fence=job.fence)
        return asyncio.run_coroutine_threadsafe(self._confirm(request, job.tenant, on_done), self._loop)

    def send_note(self, note: pb.JobNote, tenant: str, on_done: Callable[[bool], None]) -> None:
        """`on_done` runs on the main loop, and receives whether the note was stored."""
        asyncio.run_coroutine_threadsafe(self._send_note(note, tenant, on_done), self._loop)

    def close(self) -> None:
        self._closed.set_result(None)

    async def _serve(self, started: Future[asyncio.AbstractEventLoop]) -> None:
        started.set_result(asyncio.get_running_loop())
        await asyncio.wrap_future(self._closed)

    async def _send_note(self, note: pb.JobNote, tenant: str, on_done: Callable[[bool], None]) -> None:
        try:
            await arun(self._connection.call(pb.HeartbeatRequest(note=note), pb.HeartbeatResponse, tenant))
        except Exception:
            return self._post(on_done, False)
        return self._post(on_done, True)

    async def _confirm(self, request: pb.ConfirmStartRequest, tenant: str, on_done: Callable[..., None]) -> None:
        while True:
            try:
                response = await arun(self._connection.call(request, pb.ConfirmStartResponse, tenant))
            except Exception as error:
                if isinstance(error, ClusterError) and (
                    error.code in _TEMPORARY or error.reason == "CONNECTION_BROKEN"
                ):
                    await asyncio.sleep(max(error.retry_after or 0, _RETRY_SECONDS))
                    continue
                return self._post(on_done, error)
            return self._post(on_done, response)
