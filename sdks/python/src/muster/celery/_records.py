"""Stores data in the job history, and reads the history as it grows.

A *record* is a job that never runs, and whose payload and metadata the history retains. A final state is stored as a
job that has succeeded, so that it is retained for as long as a task's result. Other records, and all records below
feature level 6, are enqueued and cancelled immediately.
"""

from __future__ import annotations

import contextlib
import math
import time
from collections.abc import AsyncIterator
from typing import Any

from .. import _values as check
from .._connection import Connection
from .._errors import ClusterError, lacks_feature
from .._ops import arun, run
from .._options import NewJob, WaitFor
from .._proto import history_pb2
from .._proto import jobs_pb2 as pb
from . import _full_backlog
from ._config import Config
from ._outages import is_outage, outlast_outage

#: The kind and the queue of records.
RECORD = "celery.state"
#: When the job finished whose outcome a record describes, in nanoseconds. It is absent unless the record is late.
AS_OF = "muster_as_of"
PAGE_SIZE = 1_000
#: A feed skips older jobs. This is less than the 24 hours for which the cluster reserves an idempotency key.
AGE_SECONDS_MAX = 23 * 3_600

_ABANDONED_SECONDS = 10


def new_record(key: str, data: bytes = b"", content_type: str | None = None, **metadata: str) -> NewJob[Any]:
    return NewJob(
        RECORD,
        data,
        content_type=content_type,
        id=check.new_id(),
        queue=RECORD,
        metadata={"correlation_id": key, **metadata},
        # This event is never published. If the process dies before it cancels the record, the record expires.
        wait_for=WaitFor(RECORD, check.new_id(), timeout=_ABANDONED_SECONDS),
    )


def write(config: Config, record: NewJob[Any], essential: bool = False) -> None:
    """Stores a record. A running task can store an `essential` one even if the backlog is full."""
    connection = config.client._connection
    [id] = outlast_outage(connection, lambda: _full_backlog.enqueue(connection, [record], essential))
    with contextlib.suppress(ClusterError):
        outlast_outage(connection, config.client.handle(id).cancel)


def write_final(config: Config, record: NewJob[Any], is_deletion: bool) -> None:
    """Stores a record regardless of the limits on live jobs. A deletion outlives the jobs and records that it hides."""
    connection = config.client._connection
    request = history_pb2.StoreRecordsRequest(records=[connection.prepare(record)], outlive_correlated=is_deletion)
    try:
        outlast_outage(connection, lambda: run(connection.call(request, history_pb2.StoreRecordsResponse)))
    except ClusterError as error:
        if not lacks_feature(error):
            raise
        write(config, record, essential=not is_deletion)


def is_unavailable(connection: Connection) -> bool:
    """Whether tasks have to wait for the cluster. The probe is a record, because a suspended tenant can still read."""
    deadline = time.monotonic() + connection.config.attempt_timeout
    spec = connection.prepare(new_record("probe"))
    try:
        run(connection.call_until(deadline, pb.EnqueueRequest(job=spec), pb.EnqueueResponse))
        run(connection.call_until(deadline, pb.CancelJobRequest(id=spec.id), pb.CancelJobResponse))
    except ClusterError as error:
        return is_outage(error)
    return False


async def awrite(config: Config, record: NewJob[Any]) -> None:
    await (await config.client.aenqueue(record)).acancel()


class Feed:
    """Reads the finished jobs that match a filter, starting `seconds` in the past.

    The filter should have a single term. With several, a node can search the entire history for the next match.
    """

    def __init__(self, connection: Connection, seconds: float, **filter: Any) -> None:
        self._connection = connection
        self._filter = filter
        self._since = time.time_ns() - int(seconds * 1e9)
        #: The jobs that finished exactly at `_since` and have been read.
        self._seen: set[str] = set()

    async def read(self, jobs_max: float = math.inf) -> AsyncIterator[list[pb.Job]]:
        """Yields pages of the jobs that have finished since the last complete read, newest first.

        The jobs beyond about `jobs_max` are skipped permanently.
        """
        request = pb.ListJobsRequest(page_size=PAGE_SIZE, **self._filter)
        request.ended_from.FromNanoseconds(max(self._since, time.time_ns() - AGE_SECONDS_MAX * 10**9))
        newest, seen = self._since, set[str]()
        while True:
            response = await arun(self._connection.call(request, pb.ListJobsResponse))
            for job in response.jobs:
                newest = max(newest, job.ended_at.ToNanoseconds())
                if job.ended_at.ToNanoseconds() == newest:
                    seen.add(job.id)
            yield [job for job in response.jobs if job.id not in self._seen]
            request.page_token = response.next_page_token
            jobs_max -= len(response.jobs)
            if not request.page_token or jobs_max <= 0:
                self._since, self._seen = newest, seen
                return
