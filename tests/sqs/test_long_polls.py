"""Idle consumers cost no log entries."""

import time
from concurrent.futures import ThreadPoolExecutor

from cluster import Cluster
from muster_harness import eventually
from queues import Queue, bodies, numbers
from tenant import Tenant

POLLS_PER_NODE = 80


def test_idle_long_polls_add_no_log_entries(tmp_path):
    hour = time.time() // 3600
    # A new cluster, in which no timer of another test fires.
    with Cluster(tmp_path) as cluster, ThreadPoolExecutor(3 * POLLS_PER_NODE) as threads:
        tenant = Tenant(cluster)
        Queue.create(tenant.sqs, "orders")
        clients = [tenant.client(node=node, max_pool_connections=POLLS_PER_NODE) for node in cluster.ids]
        queues = [Queue(client, "orders") for client in clients]

        def poll_all(seconds):
            options = {"WaitTimeSeconds": seconds, "MaxNumberOfMessages": 1}
            return [threads.submit(queue.receive, **options) for queue in queues * POLLS_PER_NODE]

        def applied_index():
            return cluster.json("cluster", "status")["applied_index"]

        # The first use of a key in each hour is recorded in the log.
        eventually(lambda: all(key["used_at"] for key in cluster.json("key", "list")))
        before = applied_index()
        assert not any(poll.result() for poll in poll_all(3))
        assert applied_index() == before or time.time() // 3600 != hour

        polls = poll_all(20)
        queues[0].send_all(numbers(len(polls)))
        assert sorted(body for poll in polls for body in bodies(poll.result())) == numbers(len(polls))
