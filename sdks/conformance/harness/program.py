"""Runs a client's test program and collects its events."""

import json
import subprocess
import threading
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from muster._proto import workers_pb2 as pb
from muster_harness import TIMEOUT, environment, eventually

from .jobs import Instruction, job
from .session import Session

Event = dict[str, Any]


class Program:
    def __init__(self, command: Sequence[str], variables: Mapping[str, str], log: Path) -> None:
        self.events: list[Event] = []
        self._log = log
        self._requests = 0
        with log.open("wb") as stderr:
            self.process = subprocess.Popen(
                command,
                cwd=log.parent,
                env=environment(**variables),
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=stderr,
            )
        self._reader = threading.Thread(target=self._read, daemon=True)
        self._reader.start()

    def _read(self) -> None:
        assert self.process.stdout
        with self.process.stdout as lines:
            for line in lines:
                self.events.append(json.loads(line))

    def printed(self, name: str, job: pb.LeasedJob | None = None) -> list[Event]:
        """Returns the events with this name so far, optionally only those of one attempt."""
        named = (event for event in self.events if event["event"] == name)
        return [event for event in named if job is None or event["fence"] == str(job.fence)]

    def event(self, name: str, job: pb.LeasedJob | None = None) -> Event:
        """Waits for the first event with this name."""
        return eventually(lambda: next(iter(self.printed(name, job)), None), f"the program prints {name}")

    def start(self, session: Session, *instructions: Instruction, **fields: Any) -> pb.LeasedJob:
        """Leases a job to a worker, and waits until its handler has started."""
        running = job(*instructions, **fields)
        session.lease(running)
        self.event("started", running)
        return running

    def submit(self, **request: object) -> int:
        """Makes a producer start an enqueue, and returns the number of the request."""
        assert self.process.stdin
        self._requests += 1
        self.process.stdin.write(json.dumps({"number": self._requests, **request}).encode() + b"\n")
        self.process.stdin.flush()
        return self._requests

    def outcome(self, number: int) -> Event:
        """Waits for the outcome of an enqueue."""
        return eventually(
            lambda: next((item for item in self.events if item["number"] == number), None), f"enqueue {number} returns"
        )

    def result(self, number: int) -> Event:
        """Waits until the producer has read the result of a job that it enqueued with the flag `result`."""

        def find() -> Event | None:
            events = self.printed("result") + self.printed("failed")
            return next((event for event in events if event["number"] == number), None)

        return eventually(find, f"the result of job {number} arrives")

    def enqueue(self, **request: object) -> Event:
        return self.outcome(self.submit(**request))

    def log(self) -> str:
        return self._log.read_text(errors="replace")

    def exit_status(self) -> int:
        return self.process.wait(TIMEOUT)

    def wait_for_end_of_output(self) -> None:
        """Waits until the program and all processes that it started have exited."""
        eventually(lambda: not self._reader.is_alive(), "no process of the program is left")

    def close(self) -> None:
        """Kills the program, and prints its last output for the report of a failed test."""
        assert self.process.stdin
        self.process.kill()
        self.process.wait()
        self.process.stdin.close()
        print(*self.events[-20:], self.log()[-4000:], sep="\n")
