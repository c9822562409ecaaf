"""Workloads that fill a node's memory. Each yields the number of accepted items whenever its tenant is fullest."""

import base64
import random
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor

from node import KIND, Job, Node, strictly_ordered

CALLERS = 16
WORKFLOW_JOBS = 200


def with_payload(size: int) -> Job:
    return {"payload": {"data": base64.b64encode(random.randbytes(size)).decode()}}


def with_limit_key(number: int) -> Job:
    return {"kind": KIND, "limitKeys": [{"key": f"k{number}"}]}


def finish_attempts(node: Node, count: int, **outcome: object) -> None:
    def report(lease: dict[str, object]) -> None:
        node.call("WorkerService/ReportAttempt", report=lease | outcome)

    with ThreadPoolExecutor(CALLERS) as pool:
        for future in [pool.submit(report, lease) for leases in node.lease(count) for lease in leases]:
            future.result()


def create_until_full(count: int, create: Callable[[int], bool]) -> int:
    created = 0
    with ThreadPoolExecutor(CALLERS) as pool:
        for first in range(0, count, CALLERS):
            results = list(pool.map(create, range(first, min(first + CALLERS, count))))
            created += sum(results)
            if not any(results):
                break
    return created


def limit_keys(node: Node, count: int) -> Iterator[int]:
    yield (count := node.fill(count, with_limit_key, 250))
    error = {"class": "ValueError", "message": "declined", "details": random.randbytes(1_000).hex()}
    finish_attempts(node, count, failed={"error": error, "retryAfter": "3600s"})
    yield count


def held_keys(node: Node, count: int) -> Iterator[int]:
    count = node.fill(count, strictly_ordered)
    node.crash(count)
    yield count


def on_cancel(node: Node, count: int) -> Iterator[int]:
    count = node.fill(count, lambda number: {"kind": "order", "onCancel": with_limit_key(number)})
    node.run("job cancel --kind order")
    yield count


def workflows(node: Node, count: int) -> Iterator[int]:
    jobs = [
        {"name": f"j{number}", "job": {"kind": KIND}, "after": [{"name": "j0"}] if number else []}
        for number in range(WORKFLOW_JOBS)
    ]
    yield WORKFLOW_JOBS * create_until_full(
        count // WORKFLOW_JOBS, lambda _: node.accepts("WorkflowService/RunWorkflow", name="import", jobs=jobs)
    )


def event_waiters(node: Node, count: int) -> Iterator[int]:
    yield node.fill(count, lambda number: {"waitFor": {"name": "paid", "key": f"k{number}", "timeout": "3600s"}}, 250)


def schedules(node: Node, count: int) -> Iterator[int]:
    def create(number: int) -> bool:
        schedule = {"name": f"s{number}", "every": "86400s", "job": {"kind": KIND}}
        return node.accepts("ScheduleService/CreateSchedule", schedule=schedule)

    yield create_until_full(count, create)


def large_payloads(node: Node, count: int) -> Iterator[int]:
    """A quarter of the jobs succeed while the others are cancelled."""
    count = node.fill(count, lambda number: {"kind": "order" if number % 4 else KIND, **with_payload(512 << 10)}, 4)
    yield count
    with ThreadPoolExecutor(1) as pool:
        cancellation = pool.submit(node.run, "job cancel --kind order")
        finish_attempts(node, count // 4, succeeded={})
        cancellation.result()
    yield count


def purge(node: Node, count: int) -> Iterator[int]:
    yield node.fill(count, lambda _: with_payload(8_000), 200)
    node.purge()


#: Each workload, and the number of jobs or schedules that it tries to create.
CASES: dict[str, tuple[Callable[[Node, int], Iterator[int]], int]] = {
    "limit-keys": (limit_keys, 70_000),
    "held-keys": (held_keys, 80_000),
    "on-cancel": (on_cancel, 150_000),
    "workflows": (workflows, 50_000),
    "event-waiters": (event_waiters, 50_000),
    "schedules": (schedules, 10_000),
    "large-payloads": (large_payloads, 1_000),
    "purge": (purge, 25_000),
}
