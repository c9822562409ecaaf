"""Long polls: their cost while idle, changes of their queue, and retries."""

import json
import uuid
from concurrent.futures import ThreadPoolExecutor

from cluster import Cluster
from muster_harness import eventually, fetch, run_cli
from queues import Queue, bodies, numbers
from tenant import Tenant, key_id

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


def test_open_poll_uses_the_new_visibility_timeout(tenant):
    queue, key = Queue.create(tenant.sqs, "changed", VisibilityTimeout="43200"), tenant.create_key("application")
    with ThreadPoolExecutor() as threads:
        poll = threads.submit(Queue(tenant.client(key), queue.name).receive, WaitTimeSeconds=20)
        # The poll is the first use of the key, so it has been admitted when the use is recorded.
        eventually(lambda: any(row["used_at"] for row in tenant.cli("key", "list") if row["id"] == key_id(key)))
        tenant.sqs.set_queue_attributes(QueueUrl=queue.url, Attributes={"VisibilityTimeout": "0"})
        queue.send("a")
        assert bodies(poll.result()) == bodies(queue.receive()) == ["a"]


def test_repeated_fetch_returns_the_same_jobs_on_every_node(cluster, tenant, queue):
    queue.send_all(["a", "b"])
    headers = {"content-type": "application/json", "authorization": f"Bearer {tenant.key['MUSTER_KEY']}"}
    request = json.dumps({"kinds": [{"kind": queue.name}], "wait": "0s"}).encode()

    def fence(node, request_id):
        url = f"{cluster.url(node)}/muster.v1.WorkerService/FetchJobs"
        return json.loads(fetch(url, headers | {"muster-request-id": request_id}, request))["jobs"][0]["fence"]

    first, second = str(uuid.uuid4()), str(uuid.uuid4())
    [repeated] = {fence(node, first) for node in cluster.ids}
    assert fence(1, second) != repeated
