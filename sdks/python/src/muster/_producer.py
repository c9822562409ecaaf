"""Enqueues jobs. Every retry sends the same id and nonce, so the cluster never creates a duplicate."""

from __future__ import annotations

import time
from collections.abc import Iterator, Sequence

from . import _status
from ._connection import Connection
from ._errors import ClusterError, InvalidArgument, OutcomeUnknown
from ._nodes import backoff
from ._ops import Op
from ._proto import jobs_pb2 as pb
from ._status import Failure, Verdict

JOBS_MAX = 10_000
BYTES_MAX = 16 << 20
_CHUNK_JOBS = 1_000
_CHUNK_BYTES = 2 << 20


def check_size(field: str, count: int, size: int) -> None:
    """Checks the limits on jobs that share one log entry."""
    if not 1 <= count <= JOBS_MAX or size > BYTES_MAX:
        limits = f"1 to {JOBS_MAX} jobs with at most {BYTES_MAX} bytes"
        raise InvalidArgument(field, f"expected {limits}, got {count} jobs with {size} bytes")


def enqueue_one(connection: Connection, spec: pb.JobSpec) -> Op[pb.Enqueued]:
    try:
        response = yield from connection.call(pb.EnqueueRequest(job=spec), pb.EnqueueResponse, spec.tenant)
    except ClusterError as error:
        error.job_id = spec.id
        raise
    return response.job


def enqueue_each(
    connection: Connection, specs: Sequence[pb.JobSpec], final: tuple[str, ...] = ()
) -> Op[list[pb.Enqueued | ClusterError]]:
    """Enqueues any number of jobs in chunks. Each job succeeds or fails on its own, without a retry for `final`."""
    results: list[pb.Enqueued | ClusterError] = []
    for chunk in chunks(specs):
        results += yield from enqueue_chunk(connection, chunk, atomic=False, final=final)
        last = results[-1]
        if isinstance(last, ClusterError) and last.code in ("UNAVAILABLE", "DEADLINE_EXCEEDED"):
            # The cluster was unavailable for a whole timeout. Do not wait that long again for each chunk.
            skipped = _status.unreachable(f"not sent, because an earlier job failed: {last}")
            return results + [_error(spec, skipped, False) for spec in specs[len(results) :]]
    return results


def enqueue_atomically(
    connection: Connection, specs: Sequence[pb.JobSpec], final: tuple[str, ...] = ()
) -> Op[list[pb.Enqueued]]:
    """Enqueues all jobs or none. An error with one of the reasons in `final` is not retried."""
    check_size("jobs", len(specs), sum(spec.ByteSize() for spec in specs))
    results = yield from enqueue_chunk(connection, specs, atomic=True, final=final)
    errors = [result for result in results if isinstance(result, ClusterError)]
    if errors:
        raise errors[0]
    return [result for result in results if isinstance(result, pb.Enqueued)]


def chunks(specs: Sequence[pb.JobSpec]) -> Iterator[Sequence[pb.JobSpec]]:
    start = size = 0
    for at, spec in enumerate(specs):
        length = spec.ByteSize()
        if at > start and (at - start == _CHUNK_JOBS or size + length > _CHUNK_BYTES):
            yield specs[start:at]
            start, size = at, 0
        size += length
    if specs:
        yield specs[start:]


def _error(spec: pb.JobSpec, failure: Failure, maybe_done: bool) -> ClusterError:
    error = failure.error(maybe_done)
    error.job_id = spec.id
    return error


def _failure(result: pb.EnqueueResult) -> Failure:
    if result.HasField("error"):
        return _status.of_item(result.error)
    return Failure(Verdict.UNANSWERED, "INTERNAL", "BAD_ANSWER", "the response has no result for this job")


def enqueue_chunk(
    connection: Connection, specs: Sequence[pb.JobSpec], atomic: bool, final: tuple[str, ...] = ()
) -> Op[list[pb.Enqueued | ClusterError]]:
    deadline = time.monotonic() + connection.config.timeout
    results: dict[int, pb.Enqueued | ClusterError] = {}
    pending = list(range(len(specs)))
    uncertain: set[int] = set()
    rounds = 0
    while pending:
        request = pb.EnqueueManyRequest(jobs=[specs[at] for at in pending], all_or_nothing=atomic)
        try:
            response, maybe_done = yield from connection.call_until(
                deadline, request, pb.EnqueueManyResponse, final=final
            )
        except ClusterError as error:
            failure = Failure(
                Verdict.REJECTED, error.code, error.reason, error.message, True, error.field, error.retry_after
            )
            failure.facts = error.facts
            for at in pending:
                results[at] = _error(specs[at], failure, at in uncertain or isinstance(error, OutcomeUnknown))
            break
        if maybe_done:
            uncertain.update(pending)
        items = list(response.results)[: len(pending)]
        items += [pb.EnqueueResult()] * (len(pending) - len(items))
        # When an atomic call fails, one item has the cause and the others only refer to it.
        causes = (at for at, item in enumerate(items) if item.error.reason not in ("", "OTHER_ITEM_REFUSED"))
        cause = next(causes, None) if atomic else None
        retry, pause = [], 0.0
        for at, item in zip(pending, items, strict=True):
            if item.HasField("job"):
                results[at] = item.job
                continue
            failure = _failure(item if cause is None else items[cause])
            if failure.verdict is Verdict.UNANSWERED:
                uncertain.add(at)
            wait = backoff(rounds, 0.02, 0.5) if failure.retry_after is None else failure.retry_after
            if failure.verdict is Verdict.REJECTED or failure.reason in final or time.monotonic() + wait >= deadline:
                results[at] = _error(specs[at if cause is None else pending[cause]], failure, at in uncertain)
            else:
                retry.append(at)
                pause = max(pause, wait)
                if failure.code != "RESOURCE_EXHAUSTED" and len(retry) == 1:
                    connection.nodes.failed(connection.nodes.pick()[0])
        pending, rounds = retry, rounds + 1
        if pending:
            yield pause
    return [results[at] for at in range(len(specs))]
