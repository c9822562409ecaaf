"""An SQS consumer that counts clicks until it receives SIGTERM."""

import os
import signal
import threading
from typing import Any

import boto3
from botocore.config import Config

from ledger import record


def connect() -> tuple[Any, str]:
    """Returns a client and the URL of the queue."""
    config = Config(retries={"mode": "standard", "max_attempts": 12})
    sqs = boto3.client("sqs", endpoint_url=os.environ["SHOP_SQS"], config=config)
    return sqs, sqs.create_queue(QueueName="clicks")["QueueUrl"]


def main() -> None:
    stopped = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: stopped.set())
    sqs, url = connect()
    while not stopped.is_set():
        for message in sqs.receive_message(QueueUrl=url, WaitTimeSeconds=2, MaxNumberOfMessages=10).get("Messages", []):
            record("counted", message["Body"])
            sqs.delete_message(QueueUrl=url, ReceiptHandle=message["ReceiptHandle"])


if __name__ == "__main__":
    main()
