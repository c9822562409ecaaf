"""Every protocol works through the configurations in packaging/proxies, and gRPC also through a default nginx.

`scripts/conformance proxies` runs this file. Its name keeps it out of the default suite.
"""

import functools
import json
import re
import signal
import time

import grpc
import pytest
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from harness.deployment import Deployment, read_json
from harness.fleet import Fleet
from harness.jobs import do
from harness.proxy import DefaultNginx, HAProxy, Nginx
from muster._proto import jobs_pb2 as pb
from muster_harness import TIMEOUT, eventually

#: Longer than nginx's default timeouts of 60 seconds.
QUIET_SECONDS = 90
#: Longer than the default session TTL plus the time that a proxy needs to notice.
NO_QUORUM_SECONDS = 25
#: Longer than an election plus the default session TTL and reconnect grace.
FROZEN_SECONDS = 25
#: Shorter than the default reconnect grace.
OUTAGE_SECONDS = 2

also_default_nginx = pytest.mark.parametrize("proxy", [Nginx, HAProxy, DefaultNginx], indirect=True)


@pytest.fixture
def cluster(tmp_path):
    with Deployment(tmp_path) as cluster:
        yield cluster


@pytest.fixture(params=[Nginx, HAProxy])
def proxy(cluster, request):
    with request.param(cluster) as proxy:
        yield proxy


@pytest.fixture
def fleet(cluster, proxy, start_program, programs):
    return Fleet(cluster, start_program, programs, proxy.api, slots=4)


@pytest.fixture
def producers(proxy, start_program, programs):
    settings = ["env", f"MUSTER_CA={proxy.api.ca}", f"MUSTER_KEY={proxy.api.key}"]
    start = functools.partial(start_program, "produce", proxy.api.url, tenant="default")
    return [start(command=[*settings, *command]) for command in programs.values()]


@pytest.fixture
def watch(proxy):
    """Opens a gRPC stream of the job service, and reads its first message. Unlike the SDKs, it never reconnects."""
    credentials = grpc.ssl_channel_credentials(proxy.api.ca.read_bytes())
    metadata = [("authorization", f"Bearer {proxy.api.key}")]

    def open_stream(name, **fields):
        request, response = getattr(pb, f"{name}Request"), getattr(pb, f"{name}Response")
        method = channel.unary_stream(f"/muster.v1.JobService/{name}", request.SerializeToString, response.FromString)
        stream = method(request(**fields), metadata=metadata, timeout=QUIET_SECONDS + 2 * TIMEOUT)
        next(stream)
        return stream

    with grpc.secure_channel(f"127.0.0.1:{proxy.api.port}", credentials) as channel:
        yield open_stream


class Queue:
    """An SQS queue. Unlike boto3, this client can abandon a request."""

    def __init__(self, cluster, endpoint):
        output = cluster.cli("key", "create", "--role=tenant-admin", "--name=sqs", "--sqs", "--tenant=default")
        key = dict(line.split("=") for line in output.splitlines())
        credentials = Credentials(key["AWS_ACCESS_KEY_ID"], key["AWS_SECRET_ACCESS_KEY"])
        self._signer, self._endpoint = SigV4Auth(credentials, "sqs", "us-east-1"), endpoint
        self._queue = {}
        self._queue = self.call("CreateQueue", QueueName="orders")
        assert self._queue["QueueUrl"].startswith(f"{endpoint.url}/")

    def start_call(self, action, **fields):
        headers = {"content-type": "application/x-amz-json-1.0", "x-amz-target": f"AmazonSQS.{action}"}
        request = AWSRequest("POST", self._endpoint.url, headers, json.dumps(self._queue | fields))
        self._signer.add_auth(request)
        return self._endpoint.send("/", dict(request.headers), request.data)

    def call(self, action, **fields):
        with self.start_call(action, **fields) as connection:
            return read_json(connection)

    def receive(self, seconds):
        return [message["Body"] for message in self.call("ReceiveMessage", WaitTimeSeconds=seconds).get("Messages", [])]


def enqueue_with_each(producers, payload=None):
    for producer in producers:
        assert producer.enqueue(kind="unhandled", json=payload)["event"] == "enqueued"


@also_default_nginx
def test_quiet_streams_stay_open(cluster, proxy, fleet, producers, watch):
    enqueue_with_each(producers)
    job_id = proxy.api.call("JobService/Enqueue", job={"kind": "unhandled"})["job"]["id"]
    streams = [watch("WatchJob", id=job_id), watch("WatchJobs")]
    with proxy.api.start_call("JobService/WaitJob", id=job_id) as wait:
        fleet.start_jobs(1, QUIET_SECONDS)
        sessions = fleet.session_ids()
        fleet.finish_jobs()
        assert fleet.session_ids() == sessions

        cluster.cli("job", "cancel", job_id)
        for stream in streams:
            assert any(message.job.state == pb.JOB_STATE_CANCELLED for message in stream)
        if not isinstance(proxy, DefaultNginx):
            assert read_json(wait)["job"]["state"] == "JOB_STATE_CANCELLED"
    enqueue_with_each(producers)


@also_default_nginx
def test_busy_streams_lose_no_job(proxy, fleet, producers):
    fleet.start_jobs(1)
    sessions = fleet.session_ids()
    fleet.run_short_jobs(16, result_bytes=200_000)
    fleet.finish_jobs()
    assert (fleet.session_ids() != sessions) == isinstance(proxy, DefaultNginx)
    for _ in range(8):
        enqueue_with_each(producers, "x" * 200_000)


@pytest.mark.parametrize("proxy", [DefaultNginx], indirect=True)
def test_resent_reports_may_exceed_the_limit_of_a_stream(cluster, proxy, start_program, programs):
    fleet = Fleet(cluster, start_program, programs, proxy.api, slots=8)
    fleet.start_jobs(8, result_bytes=200_000)
    with proxy.killed():
        fleet.release_jobs()
        time.sleep(OUTAGE_SECONDS)
    fleet.finish_jobs()


@pytest.mark.parametrize("proxy", [DefaultNginx], indirect=True)
def test_checkpoints_may_exceed_the_limit_of_a_stream(cluster, proxy, start_program, programs):
    fleet = Fleet(cluster, start_program, programs, proxy.api, slots=25)
    fleet.start_jobs(24, first=[do("checkpoint", "x" * 60_000)])

    def sessions_outlast_a_job():
        sessions = fleet.session_ids()
        fleet.run_short_jobs(seconds=3)
        return fleet.session_ids() == sessions

    eventually(sessions_outlast_a_job, "the streams stay open for several rounds of notes")
    with proxy.killed():
        fleet.release_jobs()
        time.sleep(OUTAGE_SECONDS)
    fleet.finish_jobs()


def test_reload_restarts_no_job(proxy, fleet):
    fleet.start_jobs(2)
    proxy.reload()
    fleet.run_short_jobs()
    fleet.finish_jobs()


def test_frozen_node_restarts_no_job(cluster, fleet):
    fleet.start_jobs(2)
    for name in fleet.workers:
        frozen = cluster.nodes[fleet.node_of(name)]
        frozen.send_signal(signal.SIGSTOP)
        try:
            time.sleep(FROZEN_SECONDS)
        finally:
            frozen.send_signal(signal.SIGCONT)
        cluster.wait_until_ready()
        fleet.run_short_jobs()
    fleet.finish_jobs()


def test_lost_quorum_restarts_no_job(cluster, fleet):
    cluster.stop(2)
    fleet.start_jobs(2)
    stopped = {1: 3, 3: 1}[fleet.node_of("command")]
    cluster.stop(stopped)
    time.sleep(NO_QUORUM_SECONDS)
    cluster.start(2, stopped)
    cluster.wait_until_ready()
    fleet.run_short_jobs()
    fleet.finish_jobs()


def test_json_and_dashboard(proxy):
    def get(path):
        with proxy.api.send(path, {}) as connection:
            response = connection.getresponse()
            assert response.status == 200, path
            return response.read()

    assets = re.findall(r'(?:src|href)="(?:\./)?([^"]+\.(?:js|css)[^"]*)"', get("/").decode())
    assert assets and all(get(f"/{asset}") for asset in assets)

    large = proxy.api.call("JobService/EnqueueMany", jobs=[{"kind": "large", "payload": {"json": "x" * 200_000}}] * 10)
    assert all("job" in result for result in large["results"]), large

    job_id = proxy.api.call("JobService/Enqueue", job={"kind": "unhandled"})["job"]["id"]
    headers = {"authorization": f"Bearer {proxy.api.key}", "accept": "text/event-stream"}
    with proxy.api.send(f"/muster.v1.JobService/WatchJob?id={job_id}", headers) as connection:
        # A proxy that buffers would withhold the first event until later ones have filled its buffer.
        connection.sock.settimeout(30)
        assert job_id.encode() in connection.getresponse().readline()


def test_sqs_accepts_the_largest_message(cluster, proxy):
    queue, body = Queue(cluster, proxy.sqs), "ж" * 2**19
    queue.call("SendMessage", MessageBody=body)
    assert queue.receive(20) == [body]


def test_sqs_consumer_that_has_exited_takes_no_message(cluster, proxy):
    queue = Queue(cluster, proxy.sqs)
    # The empty polls follow the abandoned poll and its cancellation through the proxy.
    with queue.start_call("ReceiveMessage", WaitTimeSeconds=20, VisibilityTimeout=600):
        assert queue.receive(2) == []
    assert queue.receive(2) == []
    queue.call("SendMessage", MessageBody="order")
    assert queue.receive(20) == ["order"]
