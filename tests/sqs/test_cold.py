"""Messages whose jobs are cold: stored on disk and not in memory."""

import pytest

from cluster import Cluster
from muster_harness import eventually
from queues import Queue, bodies, numbers

COUNT = 50
ATTRIBUTES = {"colour": {"DataType": "String", "StringValue": "red"}}


@pytest.fixture(scope="module")
def cold_cluster(tmp_path_factory):
    settings = '[store]\nresident = "0B"\n[server.checkpoint]\npause_max = "100ms"'
    with Cluster(tmp_path_factory.mktemp("cold"), settings) as cluster:
        yield cluster


@pytest.fixture
def cluster(cold_cluster):
    yield cold_cluster
    # Each test removes its messages, so that the next one can count cold jobs.
    eventually(lambda: cold_jobs(cold_cluster) == 0)


def cold_jobs(cluster):
    return cluster.json("cluster", "status")["backlog"]["cold_jobs"]


def wait_until_cold(cluster):
    # The first available job stays in memory.
    eventually(lambda: cold_jobs(cluster) >= COUNT - 1)


@pytest.mark.parametrize("name", ["orders", "orders.fifo"])
def test_cold_messages_are_received_in_order(cluster, tenant, name):
    queue = Queue.create(tenant.sqs, name)
    ids = queue.send_all(numbers(COUNT), MessageAttributes=ATTRIBUTES, MessageGroupId="group")
    wait_until_cold(cluster)
    assert queue.counts() == (COUNT, 0, 0)
    messages = []
    while batch := queue.receive(MessageAttributeNames=["All"]):
        queue.delete(*batch)
        messages += batch
    assert [(message["MessageId"], message["Body"]) for message in messages] == list(
        zip(ids, numbers(COUNT), strict=True)
    )
    assert all(message["MessageAttributes"] == ATTRIBUTES for message in messages)


def test_cold_messages_move_to_the_dead_letter_queue_and_back(cluster, tenant):
    dead = Queue.create(tenant.sqs, "dead")
    queue = Queue.create(tenant.sqs, "orders", dead_letters=dead)
    queue.send_all(numbers(COUNT), MessageAttributes=ATTRIBUTES)
    wait_until_cold(cluster)
    assert bodies(queue.collect(COUNT, VisibilityTimeout=0)) == numbers(COUNT)
    assert (queue.counts(), dead.counts()) == ((0, 0, 0), (COUNT, 0, 0))

    wait_until_cold(cluster)
    tenant.sqs.start_message_move_task(SourceArn=dead.arn)
    eventually(lambda: dead.move_task()["Status"] == "COMPLETED")
    assert (queue.counts(), dead.counts()) == ((COUNT, 0, 0), (0, 0, 0))
    messages = queue.collect(COUNT, MessageAttributeNames=["All"])
    assert sorted(bodies(messages)) == numbers(COUNT)
    assert all(message["MessageAttributes"] == ATTRIBUTES for message in messages)
    queue.delete(*messages)


@pytest.mark.parametrize(("delay", "counts"), [(0, (COUNT, 0, 0)), (900, (0, 0, COUNT))])
def test_cold_messages_are_purged(cluster, tenant, queue, delay, counts):
    queue.send_all(numbers(COUNT), DelaySeconds=delay)
    wait_until_cold(cluster)
    assert queue.counts() == counts
    tenant.sqs.purge_queue(QueueUrl=queue.url)
    queue.send("later")
    assert queue.counts() == (1, 0, 0)
    assert bodies(queue.collect(1)) == ["later"]
    eventually(lambda: tenant.states("orders") == ["cancelled"] * COUNT + ["running"])
