"""Visibility and order within the groups of a FIFO queue."""

import pytest

from muster_harness import eventually
from queues import Queue, bodies, error_of


@pytest.fixture
def queue(tenant):
    queue = Queue.create(tenant.sqs, "orders.fifo")
    for group in "ab":
        queue.send_all([f"{group}{number}" for number in (1, 2, 3)], MessageGroupId=group)
    return queue


def test_group_is_blocked_while_its_first_message_is_invisible(queue):
    a1, b1 = queue.receive()
    assert bodies([a1, b1]) == ["a1", "b1"]
    assert queue.receive() == []
    queue.delete(b1)
    assert bodies(queue.receive()) == ["b2"]
    queue.delete(a1)
    (a2,) = queue.receive()
    assert a2["Body"] == "a2"
    assert int(a2["Attributes"]["SequenceNumber"]) > int(a1["Attributes"]["SequenceNumber"])


def test_order_holds_after_the_visibility_expires(queue):
    expired, _ = queue.receive()
    queue.set_visibility(expired, 1)
    eventually(lambda: queue.counts()[1] == 1)
    assert "expired" in error_of(queue.delete, expired)["Message"]

    received = []
    while messages := queue.receive():
        received += [(message["Body"], message["Attributes"]["ApproximateReceiveCount"]) for message in messages]
        queue.delete(*messages)
    assert received == [("a1", "2"), ("a2", "1"), ("a3", "1")]


def test_receive_with_the_same_attempt_id_returns_the_same_messages(cluster, tenant, queue):
    first = queue.receive(ReceiveRequestAttemptId="first")
    assert bodies(first) == ["a1", "b1"]
    for node in cluster.ids:
        assert Queue(tenant.client(node=node), queue.name).receive(ReceiveRequestAttemptId="first") == first
    assert queue.receive(ReceiveRequestAttemptId="second") == []
    queue.delete(*first)
    assert bodies(queue.receive(ReceiveRequestAttemptId="third")) == ["a2", "b2"]


def test_attempt_id_survives_a_failover(cluster, tenant, queue):
    leader = cluster.leader()
    first = Queue(tenant.client(node=leader), queue.name).receive(ReceiveRequestAttemptId="first")
    assert bodies(first) == ["a1", "b1"]
    cluster.kill(leader)
    assert Queue(tenant.client(node=leader % 3 + 1), queue.name).receive(ReceiveRequestAttemptId="first") == first


def test_message_that_keeps_blocking_its_group_is_logged(cluster, tenant):
    queue = Queue.create(tenant.sqs, "stuck.fifo")
    queue.send_all(["poison"], MessageGroupId="a")

    def warnings():
        lines = [line for log in cluster.directory.glob("node-*.log") for line in log.read_text().splitlines()]
        return [line for line in lines if "blocking its FIFO group" in line and "stuck.fifo" in line]

    for _ in range(11):
        (message,) = queue.receive(VisibilityTimeout=0, WaitTimeSeconds=20)
    (warning,) = eventually(warnings)
    assert message["MessageId"] in warning
