"""Builds the hellos with which a worker moves its leases to a new session."""

from __future__ import annotations

import math

from .._proto import workers_pb2 as pb
from .._values import to_seconds
from .attempt import Attempt

# A dead host must not use up the grace. The timeout doubles whenever it expires, so that a slow node is still reached.
_FIRST_TIMEOUT_SECONDS = 1.0


class Resumption:
    def __init__(self, hello: pb.WorkerHello) -> None:
        self._hello = hello
        self._sequence = 0
        self._listed: list[Attempt] = []
        self._timeout = _FIRST_TIMEOUT_SECONDS
        self.grace = to_seconds(hello.reconnect_grace)
        #: A secret, which must not be logged.
        self.token = b""

    @property
    def timeout(self) -> float:
        """How long a node may take to respond to the latest hello, unless the client's own timeouts are shorter."""
        return self._timeout if self._listed else math.inf

    def next_hello(self, held: list[Attempt]) -> pb.WorkerHello:
        if not self.token:
            return self._hello
        self._sequence += 1
        self._listed = held
        leases = [pb.HeldLease(job_id=attempt.id, fence=attempt.fence) for attempt in held]
        hello = pb.WorkerHello(resume=pb.WorkerResume(token=self.token, sequence=self._sequence, leases=leases))
        hello.MergeFrom(self._hello)
        return hello

    def on_failure(self, waited: float) -> None:
        if waited >= self.timeout:
            self._timeout *= 2

    def on_welcome(self, welcome: pb.WorkerWelcome) -> list[pb.AttemptReport]:
        """Returns reports that hand back the moved leases which the worker has lost since its hello."""
        self.token = welcome.resume_token or self.token
        self._timeout = _FIRST_TIMEOUT_SECONDS
        moved, self._listed = self._listed if welcome.resumed else [], []
        lost = (attempt for attempt in moved if attempt.stop == pb.StopAttempt.REASON_LEASE_LOST)
        return [pb.AttemptReport(job_id=attempt.id, fence=attempt.fence, preempted={}) for attempt in lost]
