"""Compares the nodes' CPU time per SQS message with that per job of the native JSON API, and checks idle long polls."""

import argparse
import base64
import http.client
import json
import os
import statistics
import tempfile
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import psutil
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from cluster import Cluster
from muster_harness import TIMEOUT
from tenant import Tenant

BATCH = 10
CALLERS = 8
PAYLOAD_BYTES = 256
IDLE_POLLS = 1_000


class Caller:
    """One connection to each API of a node."""

    def __init__(self, tenant: Tenant, node: int) -> None:
        cluster, self.key = tenant.cluster, tenant.key
        self.endpoint = cluster.endpoint(node)
        self.sqs_connection = http.client.HTTPConnection("127.0.0.1", cluster.sqs_ports[node], timeout=TIMEOUT)
        self.api_connection = http.client.HTTPConnection("127.0.0.1", cluster.ports["api"][node], timeout=TIMEOUT)
        credentials = Credentials(self.key["AWS_ACCESS_KEY_ID"], self.key["AWS_SECRET_ACCESS_KEY"])
        self.signer = SigV4Auth(credentials, "sqs", "us-east-1")

    def start_sqs(self, operation: str, **body: Any) -> None:
        headers = {"x-amz-target": f"AmazonSQS.{operation}", "amz-sdk-invocation-id": os.urandom(16).hex()}
        request = AWSRequest("POST", self.endpoint, headers, json.dumps({"QueueUrl": "messages", **body}).encode())
        self.signer.add_auth(request)
        self.sqs_connection.request("POST", "/", request.data, dict(request.headers))

    def sqs(self, operation: str, **body: Any) -> Any:
        self.start_sqs(operation, **body)
        return response_of(self.sqs_connection)

    def native(self, method: str, **body: Any) -> Any:
        headers = {"content-type": "application/json", "authorization": f"Bearer {self.key['MUSTER_KEY']}"}
        self.api_connection.request("POST", f"/muster.v1.{method}", json.dumps(body).encode(), headers)
        return response_of(self.api_connection)


def response_of(connection: http.client.HTTPConnection) -> Any:
    response = connection.getresponse()
    body = json.loads(response.read())
    if response.status != http.HTTPStatus.OK:
        raise RuntimeError(f"status {response.status}: {body}")
    return body


def payload() -> str:
    return os.urandom(PAYLOAD_BYTES // 2).hex()


def sqs_round(caller: Caller) -> int:
    """Sends a batch, then receives and deletes one. Returns the number of deleted messages."""
    caller.sqs("SendMessageBatch", Entries=[{"Id": str(at), "MessageBody": payload()} for at in range(BATCH)])
    messages = caller.sqs("ReceiveMessage", MaxNumberOfMessages=BATCH, WaitTimeSeconds=20)["Messages"]
    handles = [{"Id": str(at), "ReceiptHandle": message["ReceiptHandle"]} for at, message in enumerate(messages)]
    return len(caller.sqs("DeleteMessageBatch", Entries=handles)["Successful"])


def native_round(caller: Caller) -> int:
    """Enqueues a batch, then fetches and completes one. The JSON API has no call that reports several jobs."""
    jobs = [{"kind": "jobs", "payload": {"data": base64.b64encode(payload().encode()).decode()}} for _ in range(BATCH)]
    caller.native("JobService/EnqueueMany", jobs=jobs)
    leased = caller.native("WorkerService/FetchJobs", kinds=[{"kind": "jobs"}], slots=BATCH)["jobs"]
    for job in leased:
        caller.native(
            "WorkerService/ReportAttempt", report={"jobId": job["id"], "fence": job["fence"], "succeeded": {}}
        )
    return len(leased)


def cpu_seconds(cluster: Cluster) -> float:
    times = [psutil.Process(node.pid).cpu_times() for node in cluster.nodes.values()]
    return sum(each.user + each.system for each in times)


def cost(tenant: Tenant, run_round: Callable[[Caller], int], jobs: int) -> float:
    """Returns the microseconds of CPU time that all nodes together spend on one job."""

    def run(number: int) -> int:
        caller = Caller(tenant, number % 3 + 1)
        return sum(run_round(caller) for _ in range(jobs // CALLERS // BATCH))

    before = cpu_seconds(tenant.cluster)
    with ThreadPoolExecutor(CALLERS) as pool:
        done = sum(pool.map(run, range(CALLERS)))
    return (cpu_seconds(tenant.cluster) - before) / done * 1e6


def entries_of_idle_polls(tenant: Tenant) -> int:
    """Returns the number of log entries that are written while long polls wait on an empty queue."""

    def applied() -> int:
        return int(tenant.cluster.json("cluster", "status")["applied_index"])

    callers, before = [Caller(tenant, number % 3 + 1) for number in range(IDLE_POLLS)], applied()
    for caller in callers:
        caller.start_sqs("ReceiveMessage", WaitTimeSeconds=20)
    for caller in callers:
        response_of(caller.sqs_connection)
    return applied() - before


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--jobs", type=int, default=20_000, help="the number of jobs in each run")
    parser.add_argument("--runs", type=int, default=5, help="the number of alternating runs of each API")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as directory, Cluster(Path(directory)) as cluster:
        tenant = Tenant(cluster)
        tenant.sqs.create_queue(QueueName="messages")
        pairs = [[cost(tenant, run, options.jobs) for run in (sqs_round, native_round)] for _ in range(options.runs)]
        for name, costs in zip(("SQS", "native JSON"), zip(*pairs, strict=True), strict=True):
            print(f"{name}: {statistics.median(costs):.0f} µs of CPU per job ({min(costs):.0f} to {max(costs):.0f})")
        print(f"{IDLE_POLLS} idle long polls: {entries_of_idle_polls(tenant)} log entries")


if __name__ == "__main__":
    main()
