"""Bulk retries and node discovery, against a scripted node. sdks/conformance tests the rules common to all clients."""

import socket
from concurrent.futures import ThreadPoolExecutor

import grpc
import pytest

import muster
from muster._proto import admin_pb2, jobs_pb2
from muster_harness import TIMEOUT


class Node(grpc.GenericRpcHandler):
    def __init__(self):
        self.status = admin_pb2.GetStatusResponse(cluster_id="a", node_id=1, leader_id=1)
        self.script, self.requests, self.headers = [], [], []
        self.server = grpc.server(ThreadPoolExecutor(8), [self])
        self.address = f"127.0.0.1:{self.server.add_insecure_port('127.0.0.1:0')}"
        self.server.start()

    def service(self, call):
        name = call.method.rpartition("/")[2]
        encode = lambda message: message.SerializeToString()  # noqa: E731
        if name == "GetStatus":
            return grpc.unary_unary_rpc_method_handler(lambda *_: self.status, None, encode)
        return grpc.unary_unary_rpc_method_handler(self.enqueue, getattr(jobs_pb2, f"{name}Request").FromString, encode)

    def enqueue(self, request, context):
        self.requests.append(request)
        self.headers.append(dict(context.invocation_metadata()))
        return self.script.pop(0) if self.script else jobs_pb2.EnqueueResponse(job={"id": request.job.id})

    def client(self):
        return muster.Client(address=self.address, timeout=TIMEOUT, attempt_timeout=TIMEOUT)


@pytest.fixture
def node():
    node = Node()
    yield node
    node.server.stop(0).wait()


def test_bulk_enqueue_resends_only_the_jobs_that_can_be_retried(node):
    accepted, full = (
        {"job": {"id": "x"}},
        {"error": {"code": 8, "reason": "QUOTA_EXCEEDED", "retry_after": {"nanos": 1}}},
    )
    node.script = [jobs_pb2.EnqueueManyResponse(results=results) for results in ([accepted, full], [accepted])]
    assert len(node.client().enqueue_many([muster.NewJob("a")] * 2)) == 2
    assert list(node.requests[1].jobs) == [node.requests[0].jobs[1]]


def test_bulk_enqueue_may_be_divided(node):
    node.script = [jobs_pb2.EnqueueManyResponse(results=[{"job": {"id": "x"}}] * 2)]
    node.client().enqueue_many([muster.NewJob("a")] * 2)
    assert node.headers[0]["muster-divisible"] == "true"


@pytest.mark.parametrize("hint", ["leader", "silent", "other cluster", "ignored"])
def test_learned_addresses_are_hints(node, hint):
    other = Node()
    other.status = admin_pb2.GetStatusResponse(
        cluster_id="b" if hint == "other cluster" else "a", node_id=2, leader_id=2
    )
    with socket.create_server(("127.0.0.1", 0)) as silent:
        node.status.leader_id = 2
        node.status.members.add(
            node_id=2, api_address=f"127.0.0.1:{silent.getsockname()[1]}" if hint == "silent" else other.address
        )
        client = muster.Client(address=node.address, discover=hint != "ignored", timeout=TIMEOUT)
        client.enqueue(muster.NewJob("a"))
        if hint == "leader":
            node.server.stop(0).wait()
        client.enqueue(muster.NewJob("a"))
    other.server.stop(0).wait()
    assert bool(other.requests) == (hint == "leader")
