"""Limits a revocation to the tasks that were sent before it, whereas Celery would discard every task with that id.

A retry or a later step of a chain counts as sent together with the first task. The times come from different clocks,
but an error cannot let a waiting job run, because the caller also cancels the jobs.

A later step has no job to cancel, so each revocation is also stored as a record, for the workers that start later.
"""

from __future__ import annotations

import collections
import functools
import hashlib
import uuid
from collections.abc import Callable, Iterable, Sequence
from typing import Any

from celery.worker import state

from .. import _values as check
from .._connection import Connection
from .._errors import ClusterError, lacks_feature
from .._ops import Op, arun, run
from .._producer import chunks, enqueue_chunk
from .._proto import history_pb2
from .._proto import jobs_pb2 as pb
from . import _internals
from ._errors import explain
from ._message import ATTEMPT
from ._outages import LIMITS, log
from ._records import AGE_SECONDS_MAX, PAGE_SIZE, Feed, new_record

_IDS_MAX = 50_000
# A longer id does not fit into the metadata of a record.
_ID_BYTES_MAX = 900
_KEY = "celery.revoked"

# When each task id was revoked, in milliseconds, oldest first. Celery alone decides about other ids.
_revoked_at: collections.OrderedDict[str, int] = collections.OrderedDict()
# The revocations that this worker has received and must store, because their callers could not.
_unstored: list[tuple[str, int]] = []


def remember(ids: Iterable[str], revoked_at: int) -> None:
    for id in ids:
        _revoked_at[id] = max(revoked_at, _revoked_at.pop(id, 0))
    while len(_revoked_at) > _IDS_MAX:
        _revoked_at.popitem(last=False)


def forget(ids: Iterable[str]) -> None:
    for id in ids:
        _revoked_at.pop(id, None)


def use_state_file(worker: Any) -> None:
    """Stores the times alongside Celery's revoked ids, if the worker runs with `--statedb`."""
    shelf = _internals.state_file(worker)
    for id, revoked_at in list(shelf.get(_KEY, {}).items()):
        remember([id], revoked_at)
    shelf[_KEY] = _revoked_at


def store(connection: Connection, ids: list[str], revoked_at: int) -> bool:
    """Returns false if the key may not enqueue jobs, as that of an operator, or if the cluster rejects the records."""
    try:
        run(_write(connection, [(id, revoked_at) for id in ids]))
    except ClusterError as error:
        if error.code != "PERMISSION_DENIED":
            log.warning("Cannot store the revocation, so only running workers receive it: %s", explain(error))
        return False
    return True


def store_later(ids: list[str], revoked_at: int) -> None:
    _unstored.extend((id, revoked_at) for id in ids if isinstance(id, str) and len(_unstored) < _IDS_MAX)


def _write(connection: Connection, revocations: list[tuple[str, int]]) -> Op[None]:
    """Each revocation is stored once, although the caller and every worker may try."""
    specs = []
    for id, revoked_at in revocations:
        if len(id.encode()) <= _ID_BYTES_MAX:
            spec = connection.prepare(new_record(_KEY, b"", None, task=id, revoked_at=str(revoked_at)))
            spec.idempotency_key = f"{_KEY}:{revoked_at}:{hashlib.sha256(id.encode()).hexdigest()}"
            specs.append(spec)
    for chunk in chunks(specs):
        request = history_pb2.StoreRecordsRequest(min_retention=check.duration("retention", AGE_SECONDS_MAX))
        for spec in chunk:
            id = str(uuid.uuid5(uuid.NAMESPACE_URL, spec.idempotency_key))
            request.records.add(id=id, queue=spec.queue, kind=spec.kind, metadata=spec.metadata)
        try:
            yield from connection.call(request, history_pb2.StoreRecordsResponse)
        except ClusterError as error:
            if not lacks_feature(error):
                raise
            yield from _enqueue_and_cancel(connection, chunk)


def _enqueue_and_cancel(connection: Connection, specs: Sequence[pb.JobSpec]) -> Op[None]:
    """Stores as many records as fit, below feature level 6."""
    results = yield from enqueue_chunk(connection, specs, atomic=False, final=LIMITS)
    if ids := [result.id for result in results if isinstance(result, pb.Enqueued)]:
        yield from connection.call(pb.CancelJobsRequest(ids=ids), pb.CancelJobsResponse)
    for result in results:
        if isinstance(result, ClusterError) and result.reason != "JOB_CONFLICT":
            raise result


class Revocations:
    """Exchanges revocations with the cluster, on the fetcher's thread. `post` reaches the worker's main loop."""

    interval = 5
    purpose = "read and store revocations"

    def __init__(self, connection: Connection, post: Callable[[Callable[[], None]], None]) -> None:
        self._connection = connection
        self._post = post
        self._feed = Feed(connection, AGE_SECONDS_MAX, correlation_id=_KEY)

    async def read(self) -> None:
        found: list[tuple[str, int]] = []
        async for page in self._feed.read(_IDS_MAX):
            records = (job.metadata for job in page if job.metadata.get("revoked_at", "").isdecimal())
            found += ((record["task"], int(record["revoked_at"])) for record in records)
        if found:
            self._post(functools.partial(_learn, found))

    async def poll(self) -> None:
        await self.read()
        while batch := _unstored[:PAGE_SIZE]:
            await arun(_write(self._connection, batch))
            del _unstored[: len(batch)]


def _learn(newest_first: list[tuple[str, int]]) -> None:
    for id, revoked_at in reversed(newest_first):
        remember([id], revoked_at)


def prepare_check(message: Any) -> None:
    """Updates Celery's set of revoked ids before Celery looks up this message in it."""
    id = message.headers.get("id")
    if id not in _revoked_at:
        return
    if message.properties[ATTEMPT]["sent_at"] > _revoked_at[id]:
        state.revoked.discard(id)
    else:
        state.revoked.add(id)
