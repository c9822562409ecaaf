"""Retried sends, and the state that must survive the loss of the leader or a restart of all nodes."""

from concurrent.futures import ThreadPoolExecutor

import pytest
from botocore.exceptions import ConnectionClosedError
from botocore.httpsession import URLLib3Session

from muster_harness import eventually
from queues import Queue, bodies, numbers


@pytest.mark.parametrize("is_deleted", [False, True], ids=["waiting", "deleted"])
@pytest.mark.parametrize("count", [1, 10], ids=["single", "batch"])
def test_retried_send_creates_no_duplicate(cluster, tenant, count, is_deleted):
    leader = cluster.leader()
    survivor = leader % 3 + 1
    queue = Queue.create(tenant.client(node=survivor), "orders")
    sender = Queue(tenant.client(node=leader, attempts=2), "orders")
    invocations, first_ids = [], []

    def route_retry(request, **_):
        if invocations:
            request.url = cluster.endpoint(survivor)

    def lose_first_response(request, **_):
        invocations.append(request.headers["amz-sdk-invocation-id"])
        if len(invocations) == 1:
            assert URLLib3Session().send(request).status_code == 200
            first_ids.extend(job["id"] for job in tenant.jobs("orders"))
            if is_deleted:
                queue.delete(*queue.collect(count))
            cluster.kill(leader)
            raise ConnectionClosedError(endpoint_url=request.url)

    sender.sqs.meta.events.register("before-sign", route_retry)
    sender.sqs.meta.events.register("before-send", lose_first_response)
    ids = [sender.send("m000")] if count == 1 else sender.send_all(numbers(count))

    assert invocations == [invocations[0]] * 2
    assert sorted(ids) == sorted(first_ids)
    assert sorted(bodies(queue.receive())) == ([] if is_deleted else numbers(count))
    assert len(tenant.jobs("orders")) == count


def test_repeated_call_sends_a_new_message(queue):
    assert queue.send("same") != queue.send("same")
    assert bodies(queue.receive()) == ["same", "same"]


@pytest.mark.parametrize("failure", ["leader", "all nodes"])
def test_queues_visibility_and_move_tasks_survive(cluster, tenant, failure):
    leader = cluster.leader()
    sqs = tenant.client(node=leader % 3 + 1)
    dead = Queue.create(sqs, "dead")
    source = Queue.create(sqs, "source", dead_letters=dead)
    source.send_all(numbers(6))
    source.collect(6, VisibilityTimeout=0)
    eventually(lambda: dead.counts() == (6, 0, 0))

    queue = Queue.create(sqs, "orders", MessageRetentionPeriod="7200")
    sqs.tag_queue(QueueUrl=queue.url, Tags={"owner": "shop"})
    queue.send_all(["deleted", "released", "extended"])
    held = {message["Body"]: message for message in queue.collect(3)}
    queue.send("delayed", DelaySeconds=900)
    queue.send("waiting")
    queue.set_visibility(held["extended"], 7200)
    attributes = queue.attributes()

    sqs.start_message_move_task(SourceArn=dead.arn, MaxNumberOfMessagesPerSecond=1)
    task = eventually(lambda: (task := dead.move_task())["ApproximateNumberOfMessagesMoved"] and task)
    assert task["Status"] == "RUNNING"
    for node in [leader] if failure == "leader" else cluster.ids:
        cluster.kill(node)
    if failure == "all nodes":
        cluster.start_stopped_nodes()

    assert queue.attributes() == attributes
    assert sqs.list_queue_tags(QueueUrl=queue.url)["Tags"] == {"owner": "shop"}
    assert bodies(queue.receive()) == ["waiting"]
    queue.delete(held["deleted"])
    queue.set_visibility(held["released"], 0)
    (again,) = queue.receive()
    assert (again["Body"], again["Attributes"]["ApproximateReceiveCount"]) == ("released", "2")
    assert queue.counts() == (0, 3, 1)

    eventually(lambda: dead.move_task()["Status"] == "COMPLETED")
    assert dead.move_task()["ApproximateNumberOfMessagesMoved"] == 6
    assert dead.counts() == (0, 0, 0)
    assert sorted(bodies(source.receive())) == numbers(6)


def with_invocation_id(tenant, header):
    """Returns a queue whose calls all have the same invocation id, as the retries of one call do."""

    def replace_header(request, **_):
        del request.headers["amz-sdk-invocation-id"]
        request.headers[header] = "one-call"

    client = tenant.client()
    client.meta.events.register("before-send", replace_header)
    return Queue(client, "orders")


@pytest.mark.parametrize("header", ["amz-sdk-invocation-id", "aws-sdk-invocation-id"], ids=["most SDKs", "PHP"])
def test_invocation_id_identifies_only_identical_sends(tenant, queue, header):
    sender = with_invocation_id(tenant, header)
    red, blue = ({"colour": {"DataType": "String", "StringValue": colour}} for colour in ("red", "blue"))
    first = sender.send("same", MessageAttributes=red)
    assert sender.send("same", MessageAttributes=red) == first
    assert sender.send("same", MessageAttributes=blue) != first
    assert sender.send("same", MessageAttributes=red, MessageGroupId="group") != first
    assert queue.counts() == (3, 0, 0)


def test_drained_node_serves_receives(cluster, tenant, queue):
    node = cluster.follower()
    cluster.cli("cluster", "drain", str(node))
    try:
        drained = Queue(tenant.client(node=node), queue.name)
        assert drained.receive(WaitTimeSeconds=1) == []
        queue.send("first")
        assert bodies(drained.collect(1)) == ["first"]
    finally:
        cluster.cli("cluster", "undrain", str(node))


def test_stopping_node_ends_long_polls_without_an_error(cluster, tenant, queue):
    node = cluster.follower()
    client = tenant.client(tenant.create_key("worker"), node)
    with ThreadPoolExecutor() as threads:
        poll = threads.submit(client.receive_message, QueueUrl=queue.url, WaitTimeSeconds=20)
        # The poll is the first use of its key.
        eventually(lambda: all(key["used_at"] for key in tenant.cli("key", "list")))
        cluster.stop(node)
        assert not poll.result().get("Messages")
