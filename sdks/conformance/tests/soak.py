"""All workers share a stream of healthy jobs while they are killed, paused and signalled, and lose their cluster.

`scripts/conformance soak` runs this file. Its name keeps it out of the default suite.
"""

import random
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from harness.jobs import do
from harness.results import finished, result_of
from harness.service import FAULTS, Service

SLOTS, PREFETCH = 4, 1
DRAIN_SECONDS = 1
#: The time limit of a call in seconds, which lets an enqueue outlast the outage.
CALL_TIMEOUT = 600


def script(rng, token):
    """Returns the instructions of a job. Only the last instruction produces its result."""
    # Half of the jobs outlast the drain period, so that a shutdown nearly always interrupts one.
    work = [do("sleep", rng.choice([0, 50, 800, 2500, 2500, 4000]))]
    work += rng.sample([do("step", token), do("checkpoint", token), do("child")], rng.randrange(3))
    rng.shuffle(work)
    return [*work, do("return", token)]


def feed(rng, producers, services, stop):
    """Keeps every worker busy until `stop` is set. Returns the producer, request number and script of each job."""
    requests = []
    backlog = 2 * (SLOTS + PREFETCH) * len(services)
    while not stop.wait(0.1):
        ended = sum(len(service.printed("ended")) for service in services)
        while len(requests) < ended + backlog:
            producer, instructions = rng.choice(producers), script(rng, f"job-{len(requests)}")
            number = producer.submit(kind="script", json={"instructions": instructions})
            requests.append((producer, number, instructions))
    return requests


def inject(service, faults):
    """Applies each fault to a busy worker, and waits until the worker has recovered from the last one."""
    for fault in faults:
        service.wait_for_next_job()
        print(f"{time.strftime('%X')} {service.name}: {fault.__name__}")
        fault(service)
    service.wait_for_next_job()


def check_job(job, instructions, runs):
    """Checks that a job succeeded once, in an attempt whose handler ran to the end with the job's own arguments."""
    assert job["state"] == "JOB_STATE_SUCCEEDED", job
    token = instructions[-1]["value"]
    assert result_of(job) == token, job
    successes = [attempt for attempt in job["attemptHistory"] if attempt["end"] == "ATTEMPT_END_SUCCEEDED"]
    assert len(successes) == 1, job
    fence = successes[0]["fence"]
    assert (runs["started", fence], runs["ended", fence]) == (1, 1), job
    assert runs["step_returned", fence] == instructions.count(do("step", token)), job


def test_every_job_succeeds_in_one_completed_run(cluster, start_program, programs, seed, pytestconfig):
    rng = random.Random(seed)
    # One reported failure makes a job dead. The faults are crashes, and may hit the same job many times.
    cluster.cli("queue", "set", "default", "--max-attempts", "1", "--max-crashes", "100")
    start = partial(start_program, address=cluster.address, tenant="default", timeout=CALL_TIMEOUT)
    start_worker = partial(start, "work", slots=SLOTS, prefetch=PREFETCH, drain=DRAIN_SECONDS)
    producers = [start("produce", command=command) for command in programs.values()]
    services = [Service(name, partial(start_worker, command=command)) for name, command in programs.items()]
    plans = [rng.sample(FAULTS, len(FAULTS)) for _ in services]
    half = len(FAULTS) // 2

    stop = threading.Event()
    with ThreadPoolExecutor(len(services) + 1) as threads:
        feeding = threads.submit(feed, rng, producers, services, stop)
        try:
            list(threads.map(inject, services, [plan[:half] for plan in plans]))
            cluster.kill(*cluster.ids)
            time.sleep(pytestconfig.getoption("outage"))
            cluster.start(*cluster.ids)
            list(threads.map(inject, services, [plan[half:] for plan in plans]))
        finally:
            stop.set()

    jobs = []
    for producer, number, instructions in feeding.result():
        outcome = producer.outcome(number)
        assert (outcome["event"], outcome.get("existed")) == ("enqueued", False), outcome
        jobs.append((finished(cluster, outcome["id"]), instructions))
    for service in services:
        service.programs[-1].process.terminate()
    for service in services:
        assert service.programs[-1].exit_status() == 0, service.name
        for program in service.programs:
            program.wait_for_end_of_output()

    events = [event for service in services for program in service.programs for event in program.events]
    runs = Counter((event["event"], event["fence"]) for event in events)
    for job, instructions in jobs:
        check_job(job, instructions, runs)
    # An enqueue that was applied twice would add a job, and a success that was applied twice would add a child.
    children = sum(do("child") in instructions for _, instructions in jobs)
    for kind, count in (("script", len(jobs)), ("noop", children)):
        assert len(cluster.json("job", "list", "--kind", kind, "--limit", str(count + 1))) == count, kind
    ends = Counter(attempt["end"] for job, _ in jobs for attempt in job["attemptHistory"])
    print(f"{len(jobs)} jobs; attempts: {dict(ends)}")
    assert sum(ends.values()) > len(jobs), "the faults interrupted no job"
