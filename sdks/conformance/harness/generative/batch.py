"""Runs many cases at once on a real node, and injects their faults.

The first worker runs every job until it has finished or is trapped, so that no fault depends on timing. A second worker
then finishes the jobs and their redrives.
"""

import collections
import contextlib
import signal
import time
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path

import grpc

from muster._proto import jobs_pb2 as pb

from ..durable import json_payload
from ..program import Event, Program
from ..tenant import Tenant
from .cases import ASK, ITEMS, Case, History, Node, Observation, uses, walk

_POLL_SECONDS = 0.1


@contextlib.contextmanager
def _unless_in_wrong_state() -> Iterator[None]:
    try:
        yield
    except grpc.RpcError as error:
        if error.code() != grpc.StatusCode.FAILED_PRECONDITION:
            raise


class Batch:
    def __init__(self, tenant: Tenant, start: Callable[[], Program], directory: Path, stall_seconds: float) -> None:
        self._tenant = tenant
        self._start = start
        self._trap_file = directory / tenant.name
        self._stall_seconds = stall_seconds
        self._events: dict[str, list[Event]] = collections.defaultdict(list)
        self._faults: dict[str, str] = {}
        self._trapped: set[str] = set()
        self._redrives: dict[str, str] = {}

    def run(self, cases: list[Case], stop: signal.Signals) -> list[Observation]:
        """`stop` ends the first worker, and is therefore the fault of every trapped job that is not cancelled."""
        observations = [Observation(case) for case in cases]
        self._trap_file.touch()
        with self._working(stop):
            owners = {
                self._enqueue(item, item.case.program): item for item in observations for _ in range(item.case.copies)
            }
            self._faults = {job: owner.case.fault for job, owner in owners.items()}
            self._wait(owners, self._is_ready_for_restart)
            self._count_permits(observations)
        self._trap_file.unlink()
        with self._working(signal.SIGKILL):
            self._wait(owners, self._finish_or_redrive)
            self._count_permits(observations)
        jobs = {job: self._tenant.get(job) for job in (*owners, *self._redrives.values(), *self._events)}
        for job, owner in owners.items():
            owner.histories.append(self._history(job, owner.case.program, jobs))
        return observations

    @contextlib.contextmanager
    def _working(self, stop: signal.Signals) -> Iterator[None]:
        self._worker = self._start()
        # The time that the worker needs to start must not count as a stall.
        self._tenant.finished(self._tenant.submit(pb.JobSpec(kind="noop", payload=json_payload({}))))
        yield
        self._worker.process.send_signal(stop)
        self._worker.wait_for_end_of_output()
        self._read_events()

    def _enqueue(self, owner: Observation, program: Node) -> str:
        payload = {"program": program, "items": ITEMS, "limiter": str(id(owner)), "trap_file": str(self._trap_file)}
        spec = pb.JobSpec(kind="generated", payload=json_payload(payload), max_attempts=3, max_crashes=10)
        spec.backoff.fixed.delay.FromMilliseconds(10)
        return self._tenant.submit(spec)

    def _wait(self, jobs: Iterable[str], is_done: Callable[[str], bool]) -> None:
        """Responds to the worker's events until all jobs are done, or until the worker has stalled."""
        active_at = time.monotonic()
        while jobs := [job for job in jobs if not is_done(job)]:
            assert self._worker.process.poll() is None, f"the worker exited:\n{self._worker.log()[-4000:]}"
            time.sleep(_POLL_SECONDS)
            if self._read_events():
                active_at = time.monotonic()
            elif time.monotonic() - active_at > self._stall_seconds:
                return

    def _read_events(self) -> bool:
        events = self._worker.events[:]
        del self._worker.events[: len(events)]
        for event in events:
            job = event["job"]
            self._events[job].append(event)
            self._send_requested_signal(event)
            if event["event"] == "trapped" and self._faults[job] in ("cancel", "revoke"):
                with _unless_in_wrong_state():
                    self._tenant.cancel(job, revoke=self._faults[job] == "revoke")
            elif event["event"] == "trapped":
                self._trapped.add(job)
        return bool(events)

    def _send_requested_signal(self, event: Event) -> None:
        if event["event"] == "entered" and event["name"].startswith(ASK):
            name = event["name"].removeprefix(ASK)
            with _unless_in_wrong_state():
                self._tenant.signal(event["job"], name, name, signal_id=name)

    def _is_ready_for_restart(self, job: str) -> bool:
        return job in self._trapped or self._tenant.get(job).HasField("ended_at")

    def _finish_or_redrive(self, job: str) -> bool:
        latest = self._tenant.get(self._redrives.get(job, job))
        if job in self._redrives or latest.state not in (pb.JOB_STATE_DEAD, pb.JOB_STATE_CANCELLED):
            return latest.HasField("ended_at")
        # The cluster rejects the redrive while a cancelled child is running.
        with _unless_in_wrong_state():
            self._redrives[job] = self._tenant.redrive(job)
            for event in self._events[job]:
                self._send_requested_signal(event)
        return False

    def _count_permits(self, observations: list[Observation]) -> None:
        """Gives the jobs that are still running, such as cancelled children, time to release their permits."""
        owners = {str(id(owner)): owner for owner in observations if uses(owner.case.program, "limit")}
        deadline = time.monotonic() + self._stall_seconds

        def is_counted(key: str) -> bool:
            owner = owners[key]
            free = self._tenant.result(self._enqueue(owner, {"op": "permits"}))
            if time.monotonic() > deadline:
                owner.free_permits = min(owner.free_permits, free)
            return bool(free >= owner.free_permits)

        self._wait(owners, is_counted)

    def _history(self, job: str, program: Node, jobs: dict[str, pb.Job]) -> History:
        ids = [job, self._redrives[job]] if job in self._redrives else [job]
        runs: dict[int, list[Event]] = {}
        for event in (event for each in ids for event in self._events[each]):
            runs.setdefault(int(event["fence"]), []).append(event)
        programs = {node["name"]: node | {"op": "sequence"} for node in walk(program) if node["op"] == "child"}
        started = (child for child in jobs.values() if child.parent in ids)
        children = [self._history(child.id, programs[child.parent_step], jobs) for child in started]
        return History(program, [jobs[each] for each in ids], runs, children, self._faults.get(job))
