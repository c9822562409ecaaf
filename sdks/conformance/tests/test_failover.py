"""A producer and a worker against three real nodes."""

from harness.jobs import do
from muster_harness import eventually

KILLS = 2
JOBS_PER_KILL = 60
IN_FLIGHT = 12


def test_no_job_is_lost_or_duplicated_while_leaders_are_killed(cluster, launch):
    def jobs(kind):
        return cluster.json("job", "list", "--kind", kind, "--limit", "1000")

    # A lost session counts as a crash of its jobs.
    cluster.cli("queue", "set", "default", "--max-crashes", "100")
    worker = launch("work", cluster.address, tenant="default", slots=8)
    producer = launch("produce", cluster.address, tenant="default")
    request = {"kind": "script", "json": {"instructions": [do("step", "pay"), do("child")]}}
    producer.enqueue(**request)
    worker.event("ended")

    for _ in range(KILLS):
        victim = cluster.leader()
        for count in range(JOBS_PER_KILL):
            last = producer.submit(**request)
            if count == JOBS_PER_KILL // 2:
                cluster.kill(victim)
            producer.outcome(max(1, last - IN_FLIGHT))
        cluster.start(victim)

    outcomes = [producer.outcome(number) for number in range(1, last + 1)]
    # A retry must not mistake the job that its own first attempt created for an existing one.
    assert {(outcome["event"], outcome.get("existed")) for outcome in outcomes} == {("enqueued", False)}
    eventually(lambda: {item["state"] for item in jobs("script")} == {"succeeded"}, "all jobs have succeeded")
    assert sorted(item["id"] for item in jobs("script")) == sorted(outcome["id"] for outcome in outcomes)
    # Each success enqueues one child, so a success that was applied twice would add another.
    assert len(jobs("noop")) == last
