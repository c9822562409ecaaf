"""Requests that exceed a limit, use the Query protocol, or arrive before an upgrade has finished."""

import json
import os
from xml.etree import ElementTree

import pytest

from cluster import Cluster
from muster_harness import environment, request, run
from queues import Queue, bodies, error_of
from tenant import Tenant

MIB = 1 << 20
QUERY_CLIENT = """
import sys, botocore.session
sqs = botocore.session.get_session().create_client("sqs", endpoint_url=sys.argv[1])
assert sqs.meta.service_model.protocol == "query"
try:
    sqs.list_queues()
except sqs.exceptions.UnsupportedOperation as error:
    print(error)
"""


def list_queues_with_body(tenant, body):
    """Signs and sends any text as the body of a request."""
    client = tenant.client()
    client.meta.events.register("before-call", lambda params, **_: params.update(body=body.encode()))
    return client.list_queues()


def nested(levels):
    return '{"a":' * levels + "0" + "}" * levels


@pytest.mark.parametrize(
    ("accepted", "rejected"),
    [
        (nested(16), nested(17)),
        (nested(16), nested(100_000)),
        (json.dumps({"a": [0] * 4_990}), json.dumps({"a": [0] * 5_010})),
        ("{}", "[]"),
        ('{"MaxResults": 1}', '{"MaxResults": 1'),
        ('{"MaxResults": 1}', '{"MaxResults": "one"}'),
    ],
    ids=["nesting", "deep nesting", "values", "not an object", "truncated", "wrong type"],
)
def test_invalid_json_is_rejected(tenant, queue, accepted, rejected):
    assert error_of(list_queues_with_body, tenant, rejected)["Code"] == "SerializationException"
    assert list_queues_with_body(tenant, accepted)["QueueUrls"] == [queue.url]


def test_request_can_have_8_mib(cluster, tenant, queue):
    assert list_queues_with_body(tenant, "{}".ljust(8 * MIB))["QueueUrls"] == [queue.url]
    # The node responds without reading the body, so the test announces a length and sends nothing.
    credential = f"Credential={tenant.key['AWS_ACCESS_KEY_ID']}/scope, SignedHeaders=host, Signature=0"
    headers = {
        "x-amz-target": "AmazonSQS.ListQueues",
        "authorization": f"AWS4-HMAC-SHA256 {credential}",
        "content-length": str(8 * MIB + 1),
    }
    status, body = request(cluster.endpoint(1), headers, b"")
    assert (status, json.loads(body)["__type"]) == (413, "com.amazonaws.sqs#RequestEntityTooLargeException")


@pytest.mark.parametrize("connection", ["keep-alive", "close"])
@pytest.mark.parametrize("api", ["sqs", "json"])
def test_request_that_is_rejected_while_it_is_sent_gets_a_response(tenant, api, connection):
    cluster, headers = tenant.cluster, {"connection": connection}
    # The body is larger than the limits of both APIs, and than the buffers of a socket.
    body = b" " * (32 * MIB)
    if api == "sqs":
        headers["x-amz-target"] = "AmazonSQS.SendMessage"
        _, response = request(cluster.endpoint(1), headers, body)
        assert b"MissingAuthenticationToken" in response
    else:
        headers["authorization"] = f"Bearer {tenant.key['MUSTER_KEY']}"
        _, response = request(f"{cluster.url(1)}/muster.v1.JobService/Enqueue", headers, body)
        assert b"REQUEST_TOO_LARGE" in response


def test_message_can_have_1_mib(queue):
    # JSON needs three times as many bytes for this character as UTF-8.
    largest = "é" * (MIB // 2)
    assert error_of(queue.send, largest + "x")["Code"] == "InvalidParameterValue"
    queue.send(largest)
    assert bodies(queue.receive()) == [largest]


@pytest.mark.parametrize(
    ("path", "body"), [("/", b"Action=ListQueues"), ("/?Action=ListQueues", None)], ids=["POST", "GET"]
)
def test_query_request_gets_an_xml_error(cluster, path, body):
    headers = {"content-type": "application/x-www-form-urlencoded"}
    status, response = request(cluster.endpoint(1) + path, headers, body)
    assert status == 400
    assert "not the Query protocol" in ElementTree.fromstring(response).findtext("{*}Error/{*}Message")


@pytest.mark.slow_install
def test_query_client_reports_the_error(cluster, tenant):
    output = run(os.environ["SQS_QUERY_PYTHON"], "-c", QUERY_CLIENT, cluster.endpoint(1), env=environment(**tenant.key))
    assert "Upgrade to an AWS SDK from November 2023 or later" in output


def test_api_is_available_only_after_the_upgrade(tmp_path):
    with Cluster(tmp_path, arguments=("--level-max", "4")) as cluster:
        tenant = Tenant(cluster)

        def assert_unavailable():
            error = error_of(Queue.create, tenant.sqs, "orders")
            assert error["Code"] == "AWS.SimpleQueueService.UnsupportedOperation"
            assert "muster cluster upgrade" in error["Message"]

        assert_unavailable()
        cluster.arguments = ()
        cluster.kill(*cluster.ids)
        cluster.start_stopped_nodes()
        assert_unavailable()

        cluster.cli("cluster", "upgrade")
        queue = Queue.create(tenant.sqs, "orders")
        queue.send("upgraded")
        assert bodies(queue.receive()) == ["upgraded"]
