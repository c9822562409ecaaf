"""Idle consumers cost no log entries."""

import json
from concurrent.futures import ThreadPoolExecutor

from cluster import Cluster
from muster_harness import run_cli
from queues import Queue, bodies, numbers
from tenant import Tenant

POLLS_PER_NODE = 80


def test_idle_long_polls_add_no_log_entries(tmp_path):
    # A new cluster, in which no timer of another test fires.
    with Cluster(tmp_path) as cluster, ThreadPoolExecutor(3 * POLLS_PER_NODE) as threads:
        tenant = Tenant(cluster)
        Queue.create(tenant.sqs, "orders")
        clients = [tenant.client(node=node, max_pool_connections=POLLS_PER_NODE) for node in cluster.ids]
        queues = [Queue(client, "orders") for client in clients]

        def poll_all(seconds):
            options = {"WaitTimeSeconds": seconds, "MaxNumberOfMessages": 1}
            return [threads.submit(queue.receive, **options) for queue in queues * POLLS_PER_NODE]

        assert not any(poll.result() for poll in poll_all(3))

        polls = poll_all(20)
        queues[0].send_all(numbers(len(polls)))
        assert sorted(body for poll in polls for body in bodies(poll.result())) == numbers(len(polls))

        leader = cluster.leader()
        cluster.stop(leader)
        log = run_cli(tmp_path, "log", "dump", "--data", f"node-{leader}", "--output", "json").splitlines()

    commands = [name for entry in log for command in json.loads(entry).get("commands", []) for name in command]
    # These create the cluster, the tenant, its keys and the queue, and record the first use of each key.
    assert set(commands[: commands.index("EnqueueMany")]) <= {"Bootstrap", "SetLevel", "Audited", "Identity"}
