"""A worker of each client and `muster worker run`, whose handlers record every start outside the cluster."""

import base64
import shlex
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from muster_harness import TIMEOUT, eventually

from .deployment import Deployment, Endpoint
from .jobs import do
from .program import Program

_COMMAND = "command"
#: Seconds. The default of all clients, which the suite otherwise turns off.
_RECONNECT_GRACE = 5


class Fleet:
    """Each worker has a tenant of its own name. Only the workers connect to `endpoint`."""

    def __init__(
        self,
        cluster: Deployment,
        start_program: Callable[..., Program],
        programs: Mapping[str, Sequence[str]],
        endpoint: Endpoint,
        slots: int,
    ) -> None:
        self._cluster = cluster
        self._gate, self._ledger = cluster.directory / "gate", cluster.directory / "ledger"
        self._ledger.touch()
        self._seconds = 0
        # The payload is a shell script.
        handler = ["sh", "-c", 'echo "$MUSTER_JOB_FENCE" >>"$0"; exec sh', str(self._ledger)]
        run = [cluster.binary, "worker", "run", "script", f"--concurrency={slots}", "--", *handler]
        settings = [f"MUSTER_CA={endpoint.ca}", f"MUSTER_KEY={endpoint.key}"]
        settings.append(f"CONFORMANCE_RECONNECT_GRACE={_RECONNECT_GRACE}")
        if endpoint.ca != cluster.ca:
            settings.append("MUSTER_NO_DISCOVERY=1")
        self.workers: dict[str, Program] = {}
        for name, command in {**programs, _COMMAND: run}.items():
            cluster.cli("tenant", "create", name)
            command = ["env", *settings, *command]
            self.workers[name] = start_program("work", endpoint.url, command=command, tenant=name, slots=slots)
        self._jobs: dict[str, list[str]] = {name: [] for name in self.workers}

    def _enqueue(self, name: str, result_bytes: int, instructions: Sequence[object] = (), script: str = "") -> str:
        instructions = [*instructions, do("return", "x", repeat=result_bytes)]
        script += f"\nprintf %{result_bytes}s x"
        payload: dict[str, object] = {"json": {"instructions": instructions}}
        if name == _COMMAND:
            payload = {"data": base64.b64encode(script.encode()).decode()}
        spec = {"kind": "script", "payload": payload, "attemptTimeout": "86400s"}
        self._jobs[name].append(self._cluster.api.call("JobService/Enqueue", name, job=spec)["job"]["id"])
        return self._jobs[name][-1]

    def _starts(self, name: str) -> list[str]:
        """Returns the fence of every run of a worker's handler."""
        if name == _COMMAND:
            return self._ledger.read_text().split()
        return [event["fence"] for event in self.workers[name].printed("started")]

    def _finished(self, name: str, job_id: str) -> Any:
        def poll() -> Any:
            assert len(self._starts(name)) <= len(self._jobs[name]), f"{name} started a job again"
            job = self._cluster.api.call("JobService/GetJob", name, id=job_id)["job"]
            return "endedAt" in job and job

        return eventually(poll, f"job {job_id} of {name} has finished", timeout=self._seconds + TIMEOUT)

    def start_jobs(self, count: int, seconds: int = 0, result_bytes: int = 1, first: Sequence[object] = ()) -> None:
        """Starts jobs on each worker. They are silent for `seconds`, and at least until `release_jobs`.

        The handlers of the clients begin with the instructions in `first`.
        """
        self._seconds = seconds
        script = f"sleep {seconds}; while [ ! -e {shlex.quote(str(self._gate))} ] && kill -0 $PPID; do sleep 1; done"
        instructions = [*first, do("sleep", seconds * 1000), do("hold", str(self._gate))]
        for name in [*self.workers] * count:
            self._enqueue(name, result_bytes, instructions, script)
        eventually(
            lambda: all(len(self._starts(name)) >= len(jobs) for name, jobs in self._jobs.items()), "all jobs run"
        )

    def run_short_jobs(self, count: int = 1, result_bytes: int = 1, seconds: int = 0) -> None:
        """Runs jobs on each worker, and waits for them."""
        sleep = [do("sleep", seconds * 1000)], f"sleep {seconds}"
        for name, job_id in [(name, self._enqueue(name, result_bytes, *sleep)) for name in [*self.workers] * count]:
            self._finished(name, job_id)

    def _sessions(self, name: str) -> list[Any]:
        return list(self._cluster.api.call("WorkerService/ListWorkers", name).get("workers", []))

    def session_ids(self) -> dict[str, set[str]]:
        return {name: {session["sessionId"] for session in self._sessions(name)} for name in self.workers}

    def node_of(self, name: str) -> int:
        """Waits until a running node holds the stream with a worker's jobs, and returns that node."""

        def poll() -> int | None:
            sessions = self._sessions(name)
            nodes = (int(item["nodeId"]) for item in sessions if name in item["tenants"] and item.get("running"))
            return next((node for node in nodes if node in self._cluster.nodes), None)

        return eventually(poll, f"{name} has a session with jobs")

    def release_jobs(self) -> None:
        self._gate.touch()

    def finish_jobs(self) -> None:
        """Checks that every job starts exactly once, succeeds, and is charged no crash."""
        self.release_jobs()
        for name, ids in self._jobs.items():
            jobs = [self._finished(name, job_id) for job_id in ids]
            for job in jobs:
                ends = [attempt["end"] for attempt in job["attemptHistory"]]
                assert (job["state"], job.get("crashes", 0)) == ("JOB_STATE_SUCCEEDED", 0), (name, ends)
            assert sorted(self._starts(name)) == sorted(job["attemptHistory"][-1]["fence"] for job in jobs), name
