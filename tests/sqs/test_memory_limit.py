"""A node with little memory throttles requests instead of exceeding its limit."""

import json
import select
from contextlib import ExitStack, closing
from http.client import HTTPConnection

import pytest
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from cluster import Cluster
from muster_harness import TIMEOUT, eventually
from queues import Queue
from tenant import Tenant

MIB = 1 << 20


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    """Leaves 16 MiB for jobs, and 32 MiB for arriving requests."""
    with Cluster(tmp_path_factory.mktemp("cluster"), '[raft]\nmemory_limit = "420MiB"') as cluster:
        yield cluster


def send_all_but_last_byte(tenant, body):
    """Starts a signed ListQueues request, and returns its connection."""
    headers = {"x-amz-target": "AmazonSQS.ListQueues", "content-length": str(len(body))}
    request = AWSRequest("POST", tenant.cluster.endpoint(1), headers, body)
    credentials = Credentials(tenant.key["AWS_ACCESS_KEY_ID"], tenant.key["AWS_SECRET_ACCESS_KEY"])
    SigV4Auth(credentials, "sqs", "us-east-1").add_auth(request)
    connection = HTTPConnection("127.0.0.1", tenant.cluster.sqs_ports[1], timeout=TIMEOUT)
    connection.request("POST", "/", body[:-1], dict(request.headers))
    return connection


def finish(connection, body):
    """Sends the last byte, and returns the response, or None if the node has closed the connection."""
    try:
        connection.send(body[-1:])
        return json.load(connection.getresponse())
    except ConnectionError:
        return None


def test_incomplete_requests_are_throttled(tenant, queue):
    body = b"{}".ljust(7 * MIB)
    with ExitStack() as stack:
        connections = [stack.enter_context(closing(send_all_but_last_byte(tenant, body))) for _ in range(5)]
        answered, _, _ = select.select([connection.sock for connection in connections], [], [], TIMEOUT)
        rejected = next(connection for connection in connections if connection.sock in answered)
        error = json.load(rejected.getresponse())
        assert "RequestThrottled" in error["__type"]
        assert "bytes of arriving SQS requests" in error["message"]

        # The node reads the requests concurrently, so any of them may be among the rejected ones.
        others = (finish(connection, body) for connection in connections if connection is not rejected)
        assert {"QueueUrls": [queue.url]} in others


def test_incomplete_requests_do_not_throttle_another_tenant_at_the_same_address(cluster, tenant):
    # Four requests exceed one share, and two fit into a share in whichever order the node reads them.
    body, senders = b"{}".ljust(7 * MIB), [tenant, Tenant(cluster)] * 2
    with ExitStack() as stack:
        connections = [stack.enter_context(closing(send_all_but_last_byte(sender, body))) for sender in senders]
        for connection in reversed(connections):
            connection.send(body[-1:])
            assert connection.getresponse().status == 200


def test_full_memory_throttles_sends_until_consumers_delete(tenant, queue):
    body, received = "x" * (256 << 10), []
    # Waiting messages move to disk, but received messages stay in memory.
    while len(received) < 100 and (error := queue.try_send(body)) is None:
        received += queue.collect(1)
    assert 30 < len(received) < 64
    assert error["Code"] == "RequestThrottled"
    assert "memory" in error["Message"]
    assert Queue.create(Tenant(tenant.cluster).sqs, "orders").try_send(body) is None
    assert queue.counts() == (0, len(received), 0)

    queue.delete(*received)
    eventually(lambda: queue.try_send(body) is None)
