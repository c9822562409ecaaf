"""The scripted node's side of one worker stream."""

import contextlib
import queue
import time
from collections.abc import Iterator
from typing import Any

import grpc

from muster._proto import workers_pb2 as pb
from muster_harness import eventually

from .faults import SESSION_CLOSED, Rejection
from .jobs import job


class Session:
    """Records the worker's frames. It acknowledges every report unless a test clears `acknowledges`."""

    def __init__(self, hello: pb.WorkerHello, tenant: object) -> None:
        self.hello = hello
        self.tenant = tenant
        self.acknowledges = True
        #: Whether a session with a resume token sends empty frames as signs of life.
        self.shows_life = True
        self.has_ended = False
        self.frames: list[pb.WorkerFrame] = []
        self.arrivals: list[float] = []
        #: Frames to send. A rejection or `None` ends the stream.
        self.outgoing: queue.SimpleQueue[pb.NodeFrame | Rejection | None] = queue.SimpleQueue()

    def receive(self, requests: Iterator[pb.WorkRequest]) -> None:
        with contextlib.suppress(grpc.RpcError):
            for request in requests:
                self.arrivals.append(time.monotonic())
                if self.acknowledges and request.work.reports:
                    self.acknowledge(*request.work.reports)
                self.frames.append(request.work)
                if request.work.bye:
                    break
        self.has_ended = True
        self.outgoing.put(None)

    def next_outgoing(self, idle_seconds: float | None) -> pb.NodeFrame | Rejection | None:
        """Waits for an item of `outgoing`, or returns an empty frame after `idle_seconds`."""
        while True:
            try:
                return self.outgoing.get(timeout=idle_seconds)
            except queue.Empty:
                if self.shows_life:
                    return pb.NodeFrame()

    def send(self, **frame: Any) -> None:
        self.outgoing.put(pb.NodeFrame(**frame))

    def lease(self, *jobs: pb.LeasedJob) -> None:
        self.send(jobs=jobs)

    def acknowledge(self, *reports: pb.AttemptReport) -> None:
        self.send(acks=[{"job_id": item.job_id, "fence": item.fence, "result": "RESULT_ACCEPTED"} for item in reports])

    def stop(self, leased: pb.LeasedJob, reason: str) -> None:
        self.send(stops=[{"job_id": leased.id, "fence": leased.fence, "reason": f"REASON_{reason}"}])

    def close(self) -> None:
        """Ends the stream as the cluster does when it has closed the session."""
        self.outgoing.put(SESSION_CLOSED)

    @property
    def credits(self) -> int:
        return sum(frame.credits for frame in self.frames)

    @property
    def reports(self) -> list[pb.AttemptReport]:
        return [report for frame in self.frames for report in frame.reports]

    @property
    def notes(self) -> list[pb.JobNote]:
        return [note for frame in self.frames for note in frame.notes]

    def reported(self, leased: pb.LeasedJob) -> pb.AttemptReport | None:
        return next((item for item in self.reports if (item.job_id, item.fence) == (leased.id, leased.fence)), None)

    def report(self, leased: pb.LeasedJob) -> pb.AttemptReport:
        """Waits for the report of an attempt."""
        return eventually(lambda: self.reported(leased), f"attempt {leased.fence} is reported")

    def outcome(self, leased: pb.LeasedJob) -> str:
        return str(self.report(leased).WhichOneof("outcome"))

    def run(self, leased: pb.LeasedJob) -> pb.AttemptReport:
        self.lease(leased)
        return self.report(leased)

    def round_trip(self) -> None:
        """Runs an empty job. Its report proves that the worker has handled all earlier frames."""
        assert self.run(job()).HasField("succeeded")

    def expect_credits(self, total: int) -> None:
        eventually(lambda: self.credits >= total, f"the worker has granted {total} credits")
        assert self.credits == total

    def expect_flag(self, name: str) -> None:
        """Waits for a frame with the flag `quiet` or `bye`."""
        eventually(lambda: any(getattr(frame, name) for frame in self.frames), f"the worker sends {name}")
