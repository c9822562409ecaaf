"""Entities process each acknowledged signal once and in order, while the leader and the workers are killed.

`scripts/conformance entities` runs this file. Its name keeps it out of the default suite.
"""

import itertools
import random
import time
from collections import Counter, defaultdict
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import grpc
import pytest

from harness.service import Service
from harness.tenant import Tenant
from muster._proto.jobs_pb2 import JOB_STATE_SUCCEEDED
from muster_harness import TIMEOUT, Cluster, eventually

SENDERS, ENTITIES = 8, 8
#: The number of signals after which a sender moves on, so that its entity becomes idle.
BURST = 25
#: The maximum number of acknowledged signals between two kills.
KILL_INTERVAL = 200
#: The time limit of a call in seconds, which lets it outlast any failover.
CALL_TIMEOUT = 600


@pytest.fixture
def cluster(tmp_path):
    with Cluster(tmp_path, settings='[store]\nresident = "0B"') as cluster:
        cluster.wait_until_ready()
        yield cluster


def send(sender, producer, count, rng, acknowledged):
    """Sends signals one at a time. One in ten goes to a random entity, which may be about to exit."""
    for number in range(count):
        entity = rng.randrange(ENTITIES) if rng.random() < 0.1 else number // BURST % ENTITIES
        key, signal = f"entity-{entity}", f"{sender}/{number}"
        producer.submit(kind="entity", key=key, signal=signal)
        outcome = eventually(lambda: producer.events and producer.events.pop(), f"signal {signal} is acknowledged")
        assert outcome["event"] == "signalled", outcome
        acknowledged.append((key, signal))


def kill_leader(cluster):
    leader = cluster.leader()
    cluster.kill(leader)
    cluster.start(leader)
    cluster.wait_until_ready()


def inject(faults, interval, acknowledged, senders):
    """Applies the next fault after every `interval` signals, until the senders have finished. Returns the count."""
    for count, fault in enumerate(faults):
        while len(acknowledged) < (count + 1) * interval:
            if all(sender.done() for sender in senders):
                return count
            time.sleep(0.05)
        fault()


def stored_outcomes(events):
    """Returns the job, generation, signal and fence of each stored step, in the order of processing."""
    generations = {}
    for event in sorted(events, key=lambda event: int(event["fence"])):
        # A run that loses its report is repeated, and must find the same outcomes.
        assert generations.setdefault((event["job"], event["generation"]), event["value"]) == event["value"], event
    return [(*generation, *outcome) for generation, outcomes in generations.items() for outcome in outcomes]


def check_ledger(acknowledged, outcomes, runs):
    counts = Counter(signal for _, _, signal, _ in outcomes)
    keys = {signal: key for key, signal in acknowledged}
    assert not (wrong := {signal: counts[signal] for signal in {*keys, *counts} if counts[signal] != 1}), wrong
    assert len(counts) == len(keys)

    numbers = defaultdict(list)
    for _, _, signal, _ in outcomes:
        sender, number = signal.split("/")
        numbers[keys[signal], sender].append(int(number))
    for stream, processed in numbers.items():
        assert processed == sorted(processed), stream

    # A function runs again only if its outcome was not stored: in the same generation, and in a later run.
    stored = {signal: (job, generation, int(fence)) for job, generation, signal, fence in outcomes}
    for run in runs:
        job, generation, fence = stored[run["value"]]
        assert (run["job"], run["generation"]) == (job, generation) and int(run["fence"]) <= fence, run
    executions = Counter((run["value"], run["fence"]) for run in runs)
    assert all(executions[signal, fence] == 1 for _, _, signal, fence in outcomes)


def test_every_signal_is_processed_once_and_in_order(cluster, start_program, programs, seed, pytestconfig):
    rng, total = random.Random(seed), pytestconfig.getoption("signals")
    with grpc.insecure_channel(cluster.url(1).removeprefix("http://")) as channel:
        tenant = Tenant(channel)
        # One reported failure makes a job dead. The faults are crashes, and may hit the same job many times.
        cluster.cli("queue", "set", "default", "--max-attempts", "1", "--max-crashes", "100", MUSTER_TENANT=tenant.name)
        start = partial(start_program, address=cluster.address, tenant=tenant.name, timeout=CALL_TIMEOUT)
        services = [Service(name, partial(start, "work", command=command)) for name, command in programs.items()]
        commands = itertools.islice(itertools.cycle(programs.values()), SENDERS)
        producers = [start("produce", command=command) for command in commands]
        faults = [partial(kill_leader, cluster), *(service.kill for service in services)]
        plan = (fault for _ in itertools.count() for fault in rng.sample(faults, len(faults)))

        acknowledged = []
        with ThreadPoolExecutor(SENDERS) as threads:
            senders = [
                threads.submit(send, index, producer, total // SENDERS, random.Random(rng.random()), acknowledged)
                for index, producer in enumerate(producers)
            ]
            kills = inject(plan, min(KILL_INTERVAL, total // (2 * len(faults) + 1)), acknowledged, senders)
        for sender in senders:
            sender.result()
        # Each entity may still have a full mailbox.
        eventually(
            lambda: not tenant.jobs(only_live=True), "all entities exit", timeout=5 * TIMEOUT, ignore=(grpc.RpcError,)
        )
        jobs = tenant.jobs()

    for service in services:
        assert service.programs[-1].process.poll() is None, f"{service.name} exited by itself"
        service.programs[-1].process.kill()
        for program in service.programs:
            program.wait_for_end_of_output()
    for job in jobs:
        assert job.state == JOB_STATE_SUCCEEDED and (job.successor or not job.unread_signals), job
    runs = [event for service in services for event in service.printed("applied")]
    outcomes = stored_outcomes(event for service in services for event in service.printed("stored"))
    check_ledger(acknowledged, outcomes, runs)

    shares = {service.name: len(service.printed("applied")) for service in services}
    continuations, successors = sum(job.generation for job in jobs), sum(bool(job.successor) for job in jobs)
    print(
        f"{len(outcomes)} signals, {kills} kills, {len(runs) - len(outcomes)} repeated functions; by client: {shares}"
    )
    print(f"{len(jobs)} jobs, {continuations} continuations, {successors} successors")
    assert continuations and all(shares.values()), "the test did not reach every client and a continuation"
