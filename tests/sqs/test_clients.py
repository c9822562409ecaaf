"""Real clients send and consume messages while the leader is killed."""

import json
import os
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from balancer import Balancer
from cluster import start_client
from muster_harness import environment, eventually, run
from queues import Queue, bodies, numbers
from tenant import connect

HERE = Path(__file__).parent
BODIES = numbers(20)


def done(directory):
    return sorted(file.name.removeprefix("done-") for file in directory.glob("done-*"))


def assert_sent_once_and_deleted(tenant, balancer, queue, count):
    """Waits for the consumer to finish. A duplicate send would be an additional job."""
    assert balancer.discarded_response.startswith(b"HTTP/1.1 200")
    eventually(lambda: set(tenant.states(queue)) == {"succeeded"})
    assert len(tenant.jobs(queue)) == count


def test_boto3(tenant):
    # A message whose receive or delete is interrupted returns after the visibility timeout.
    Queue.create(tenant.sqs, "orders", VisibilityTimeout="3")
    with Balancer(tenant.cluster, fatal_send=10) as balancer, ThreadPoolExecutor() as threads:
        queue = Queue(connect(balancer.endpoint, tenant.create_key("application"), attempts=3), "orders")
        received = {}

        def consume():
            messages = queue.receive(WaitTimeSeconds=1)
            received.update((message["MessageId"], message["Body"]) for message in messages)
            queue.delete(*messages)
            return len(received) >= len(BODIES) and queue.counts() == (0, 0, 0)

        consumer = threads.submit(eventually, consume)
        sent = {queue.send(body): body for body in BODIES}
        consumer.result()
        assert received == sent
        assert_sent_once_and_deleted(tenant, balancer, "orders", len(BODIES))


def test_celery(tenant, tmp_path):
    with Balancer(tenant.cluster, fatal_send=10) as balancer:
        # Celery creates its queue, so it needs the administrator's key.
        variables = {**tenant.key, "AWS_ENDPOINT_URL_SQS": balancer.endpoint, "PYTHONPATH": str(HERE)}
        program = ["-m", "celery", "--app", "celery_tasks", "worker", "--concurrency", "2", "--loglevel", "info"]
        with start_client(tmp_path, sys.executable, *program, **variables) as worker:
            worker.wait_for_log(" ready.")
            run(sys.executable, HERE / "celery_tasks.py", *BODIES, env=environment(**variables))
            assert_sent_once_and_deleted(tenant, balancer, "celery", len(BODIES))
            assert done(tmp_path) == BODIES


def test_sqs_consumer(tenant, tmp_path):
    Queue.create(tenant.sqs, "orders", VisibilityTimeout="3")
    with Balancer(tenant.cluster, fatal_send=10) as balancer:
        variables = {**tenant.create_key("application"), "AWS_ENDPOINT_URL_SQS": balancer.endpoint}
        program, url = HERE / "consumer" / "main.js", f"{balancer.endpoint}/000000000000/orders"
        with start_client(tmp_path, "node", program, "consume", url, **variables):
            run("node", program, "send", url, BODIES[0], env=environment(**variables))
            eventually(lambda: done(tmp_path))
            run("node", program, "send", url, *BODIES[1:], env=environment(**variables))
            assert_sent_once_and_deleted(tenant, balancer, "orders", len(BODIES))
            assert done(tmp_path) == BODIES


@pytest.mark.slow_install
def test_aws_cli(tenant):
    with Balancer(tenant.cluster, fatal_send=2) as balancer:

        def aws(*arguments):
            variables = {**tenant.key, "AWS_ENDPOINT_URL_SQS": balancer.endpoint}
            return json.loads(run(os.environ["SQS_AWS_CLI"], "sqs", *arguments, env=environment(**variables)) or "{}")

        url = aws("create-queue", "--queue-name", "orders", "--attributes", "VisibilityTimeout=3600")["QueueUrl"]
        for body in numbers(3):
            aws("send-message", "--queue-url", url, "--message-body", body)
        messages = aws("receive-message", "--queue-url", url, "--max-number-of-messages", "10")["Messages"]
        assert sorted(bodies(messages)) == numbers(3)
        for message in messages:
            aws("delete-message", "--queue-url", url, "--receipt-handle", message["ReceiptHandle"])
        assert_sent_once_and_deleted(tenant, balancer, "orders", 3)
