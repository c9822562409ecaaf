"""A tenant with its keys and its SQS clients. Each test has its own."""

import json
import secrets
from typing import Any

import boto3
from botocore.config import Config

from cluster import Cluster
from muster_harness import TIMEOUT, request

#: Environment variables, as `muster key create --sqs` prints them.
Key = dict[str, str]


def connect(endpoint: str, key: Key, ca: str | None = None, attempts: int = 1, **options: Any) -> Any:
    """Returns a boto3 client. By default it does not retry, so that tests see every error."""
    retries = {"mode": "standard", "total_max_attempts": attempts}
    return boto3.client(
        "sqs",
        region_name="us-east-1",
        endpoint_url=endpoint,
        aws_access_key_id=key["AWS_ACCESS_KEY_ID"],
        aws_secret_access_key=key["AWS_SECRET_ACCESS_KEY"],
        verify=ca,
        config=Config(retries=retries, read_timeout=TIMEOUT, **options),
    )


def key_id(key: Key) -> str:
    return key["MUSTER_KEY"].split("_")[1]


class Tenant:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.name = f"shop-{secrets.token_hex(4)}"
        cluster.cli("tenant", "create", self.name)
        self.key = self.create_key("tenant-admin")
        self.sqs = self.client()

    def cli(self, *arguments: str) -> Any:
        """Runs a command in this tenant, and returns its JSON output."""
        return self.cluster.json(*arguments, MUSTER_TENANT=self.name)

    def create_key(self, role: str) -> Key:
        output = self.cluster.cli("key", "create", "--role", role, "--name", role, "--sqs", MUSTER_TENANT=self.name)
        return dict(line.split("=") for line in output.splitlines())

    def client(self, key: Key | None = None, node: int = 1, **options: Any) -> Any:
        return connect(self.cluster.endpoint(node), key or self.key, self.cluster.ca, **options)

    def call(self, method: str, key: Key | None = None, **body: Any) -> tuple[int, Any]:
        """Calls a method of the native API, such as `WorkerService/FetchJobs`. Returns the status and the response."""
        secret = (key or self.key)["MUSTER_KEY"]
        headers = {"content-type": "application/json", "authorization": f"Bearer {secret}", "muster-tenant": self.name}
        status, response = request(f"{self.cluster.url(1)}/muster.v1.{method}", headers, json.dumps(body).encode())
        return status, json.loads(response)

    def jobs(self, queue: str) -> Any:
        return self.cli("job", "list", "--queue", queue, "--limit", "1000")

    def states(self, queue: str) -> list[str]:
        return sorted(job["state"] for job in self.jobs(queue))
