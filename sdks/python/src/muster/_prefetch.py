"""Decides when a worker leases jobs in advance.

A prefetched job would hold a shared concurrency limit without using it, while other tenants wait.
"""

from __future__ import annotations

from ._proto import workers_pb2 as pb

#: How long a job that holds a shared limit may wait for a slot.
SHARED_WAIT_SECONDS = 1
# How long after a job with a shared limit another job must arrive for prefetching to resume.
_PAUSE_SECONDS = 60


def must_start_soon(job: pb.LeasedJob) -> bool:
    """Returns whether the job is handed back after `SHARED_WAIT_SECONDS`. An isolated suspect keeps its turn."""
    return job.holds_shared_limit and job.isolation == pb.ISOLATION_UNSPECIFIED


class Prefetch:
    def __init__(self) -> None:
        self.is_paused = False
        self._resumes_at = 0.0

    def on_arrival(self, job: pb.LeasedJob, now: float) -> None:
        if job.holds_shared_limit:
            self.is_paused, self._resumes_at = True, now + _PAUSE_SECONDS
        elif self.is_paused and now >= self._resumes_at:
            self.is_paused = False
