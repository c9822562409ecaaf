"""A node with a noisy and a quiet tenant. Calls and commands use the noisy tenant."""

import contextlib
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping
from datetime import datetime, timezone
from pathlib import Path
from typing import Any

from muster_harness import Cluster, HttpError, environment, eventually, fetch, run

Job = Mapping[str, object]

NOISY, QUIET, KIND = "noisy", "quiet", "work"
LIVE_STATES = ("scheduled", "available", "running", "retrying", "blocked")
#: The deadline of a bulk operation, in seconds.
DEADLINE = 600
#: Seconds without an accepted job after which the node counts as full. A checkpoint ends a shorter shortage.
FULL_AFTER = 2
#: A node is idle if it uses at most `IDLE_CORES` for `IDLE_SECONDS`, which exceed the pause between two checkpoints.
IDLE_CORES, IDLE_SECONDS = 0.02, 2


def timestamp(seconds: float) -> str:
    return datetime.fromtimestamp(seconds, timezone.utc).strftime("%Y-%m-%dT%H:%M:%S.%fZ")


def strictly_ordered(number: int) -> Job:
    """Returns a job that holds its own ordering key after its first crash."""
    return {"orderingKey": f"k{number}", "orderingPolicy": "ORDERING_POLICY_STRICT", "maxCrashes": 1}


class Node(Cluster):
    def set_up(self) -> None:
        self.run("backup keygen backup.key")
        super().set_up()
        self.wait_until_ready()
        for tenant in (NOISY, QUIET):
            self.run(f"tenant create {tenant}")
        self.variables["MUSTER_TENANT"] = NOISY

    def process_options(self) -> dict[str, Any]:
        return {"cwd": self.directory, "env": environment(XDG_CONFIG_HOME=str(self.directory), **self.variables)}

    def run(self, line: str) -> str:
        return run(self.binary, *line.split(), "--timeout", f"{DEADLINE}s", timeout=DEADLINE, **self.process_options())

    def cpu_seconds(self) -> float:
        # This is the id that clock_getcpuclockid returns on Linux. /proc counts only hundredths of a second.
        return time.clock_gettime(~self.nodes[1].pid << 3 | 2)

    def metric(self, name: str) -> float:
        """Returns the sum of a metric's series."""
        samples = (line.rpartition(" ") for line in fetch(f"{self.url(1, 'metrics')}/metrics").splitlines())
        return sum(float(value) for series, _, value in samples if series.partition("{")[0] == name)

    def wait_until_idle(self) -> float:
        """Returns the CPU seconds that the idle node uses per second."""
        deadline = time.monotonic() + DEADLINE
        while (start := time.monotonic()) < deadline:
            before = self.cpu_seconds()
            time.sleep(IDLE_SECONDS)
            cores = (self.cpu_seconds() - before) / (time.monotonic() - start)
            if cores <= IDLE_CORES and self.metric("muster_rocksdb_running_compactions") == 0:
                return cores
        raise AssertionError(f"the node is still busy after {DEADLINE} s")

    def settle(self) -> float:
        """Waits until all changes are flushed and compacted, and returns the result of `wait_until_idle`.

        The node's `flush_interval` must not exceed `IDLE_SECONDS`.
        """
        self.wait_until_idle()
        # Only a checkpoint flushes, and an idle node writes no checkpoint.
        checkpoints = self.metric("muster_checkpoint_seconds_count")
        self.run(f"tenant create checkpoint-{checkpoints:.0f}")
        self.wait_until(lambda: self.metric("muster_checkpoint_seconds_count") > checkpoints, "a checkpoint is written")
        return self.wait_until_idle()

    def accepts(self, method: str, /, **message: object) -> bool:
        """Returns false if the call or one of its items is rejected for lack of memory."""
        try:
            results = self.call(method, **message).get("results", [])
        except HttpError as error:
            if "MEMORY_FULL" not in str(error):
                raise
            return False
        errors = [result["error"] for result in results if "error" in result]
        assert not errors or "MEMORY_FULL" in str(errors), f"{method} failed: {errors[0]}"
        return not errors

    def fill(self, count: int, job: Callable[[int], Job], batch: int = 1_000) -> int:
        """Enqueues `count` jobs, or as many as fit into the memory. Returns their number."""
        accepted, accepted_at = 0, time.monotonic()
        while accepted < count and time.monotonic() - accepted_at < FULL_AFTER:
            jobs = [{"kind": KIND, **job(number)} for number in range(accepted, min(accepted + batch, count))]
            if self.accepts("JobService/EnqueueMany", jobs=jobs, allOrNothing=True):
                accepted, accepted_at = accepted + len(jobs), time.monotonic()
            else:
                time.sleep(0.05)
        return accepted

    def enqueue(self, count: int, job: Callable[[int], Job]) -> None:
        accepted = self.fill(count, job)
        assert accepted == count, f"the node accepted only {accepted} of {count} jobs"

    def enqueue_due_together(self, count: int, job: Job, lead: float | None, margin: float = 3) -> float:
        """Enqueues jobs that are due `lead` seconds from now, and returns that time.

        By default, they are due at least `margin` seconds after the last enqueue.
        """
        if lead is None:
            sample, start = min(count // 10 + 1, 30_000), time.monotonic()
            self.enqueue(sample, lambda _: {**job, "tenant": "default", "runAt": "2099-01-01T00:00:00Z"})
            lead = margin + 1.7 * (time.monotonic() - start) * count / sample
        due = time.time() + lead
        scheduled = {**job, "runAt": timestamp(due)}
        self.enqueue(count, lambda _: scheduled)
        assert time.time() < due, f"enqueueing took {time.time() - due + lead:.0f} s; specify a longer --lead"
        return due

    def lease(self, count: int, **options: object) -> Iterator[list[dict[str, object]]]:
        """Yields batches of leases until `count` jobs have started."""

        def fetch() -> Any:
            request = {"kinds": [{"kind": KIND}], "slots": min(count, 100), **options}
            return self.call("WorkerService/FetchJobs", **request).get("jobs")

        while count > 0:
            jobs: list[Any] = eventually(fetch, f"{count} more jobs start")
            count -= len(jobs)
            yield [{"jobId": job["id"], "fence": job["fence"]} for job in jobs]

    def crash(self, count: int) -> None:
        """Lets the leases of `count` jobs expire, which is much faster than reporting each failure."""
        for _ in self.lease(count, leaseFor="1s"):
            pass
        self.wait_until(lambda: self.count("running") == 0, "the leases have expired")

    def count(self, *states: str) -> int:
        """Returns the number of live jobs in these states, or in any state."""
        queues = self.call("QueueService/ListQueues").get("queues", [])
        return sum(int(queue.get(state, 0)) for queue in queues for state in states or LIVE_STATES)

    def backlog(self, field: str) -> int:
        return int(self.call("ClusterService/GetStatus")["backlog"].get(field, 0))

    def purge(self) -> None:
        self.run(f"tenant suspend {NOISY}")
        self.run(f"tenant purge {NOISY} --yes")


@contextlib.contextmanager
def running_node(binary: str, settings: str) -> Iterator[Node]:
    """Starts a node in a temporary directory, for which `{directory}` stands in `settings`."""
    with (
        tempfile.TemporaryDirectory(prefix="muster-isolation-") as directory,
        Node(Path(directory), 1, settings.format(directory=directory), binary=binary, timeout=DEADLINE) as node,
    ):
        yield node
