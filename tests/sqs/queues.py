"""Short forms of the boto3 calls that most tests make."""

import json
from collections.abc import Callable, Iterable
from typing import Any

import pytest
from botocore.exceptions import ClientError

from muster_harness import eventually

COUNTS = [f"ApproximateNumberOfMessages{suffix}" for suffix in ("", "NotVisible", "Delayed")]


def error_of(call: Callable[..., Any], *arguments: Any, **parameters: Any) -> Any:
    """Returns the `Code` and `Message` of a call that must fail."""
    with pytest.raises(ClientError) as raised:
        call(*arguments, **parameters)
    return raised.value.response["Error"]


def bodies(messages: Iterable[Any]) -> list[str]:
    return [message["Body"] for message in messages]


def numbers(count: int) -> list[str]:
    """Returns distinct message bodies in sorted order."""
    return [f"m{number:03}" for number in range(count)]


class Queue:
    def __init__(self, sqs: Any, name: str) -> None:
        self.sqs, self.name = sqs, name
        self.url = f"{sqs.meta.endpoint_url}/000000000000/{name}"
        self.arn = f"arn:aws:sqs:us-east-1:000000000000:{name}"

    @classmethod
    def create(cls, sqs: Any, name: str, dead_letters: "Queue | None" = None, **attributes: str) -> "Queue":
        """Creates a queue whose received messages stay invisible for longer than any test runs.

        With `dead_letters`, a message moves to that queue when its first receive expires.
        """
        attributes.setdefault("VisibilityTimeout", "3600")
        if name.endswith(".fifo"):
            attributes |= {"FifoQueue": "true", "ContentBasedDeduplication": "true"}
        if dead_letters:
            attributes["RedrivePolicy"] = json.dumps({"deadLetterTargetArn": dead_letters.arn, "maxReceiveCount": 1})
        queue = cls(sqs, name)
        assert sqs.create_queue(QueueName=name, Attributes=attributes)["QueueUrl"] == queue.url
        return queue

    def send(self, body: str, **parameters: Any) -> str:
        return str(self.sqs.send_message(QueueUrl=self.url, MessageBody=body, **parameters)["MessageId"])

    def try_send(self, body: str) -> Any:
        """Returns the `Code` and `Message` of the error, or `None` if the message is accepted."""
        try:
            self.send(body)
        except ClientError as error:
            return error.response["Error"]
        return None

    def send_all(self, bodies: list[str], **parameters: Any) -> list[str]:
        ids = []
        for start in range(0, len(bodies), 10):
            entries = [{"Id": body, "MessageBody": body, **parameters} for body in bodies[start : start + 10]]
            response = self.sqs.send_message_batch(QueueUrl=self.url, Entries=entries)
            assert not response.get("Failed")
            ids += [entry["MessageId"] for entry in response["Successful"]]
        return ids

    def receive(self, **parameters: Any) -> list[Any]:
        parameters = {"MaxNumberOfMessages": 10, "MessageSystemAttributeNames": ["All"], **parameters}
        return list(self.sqs.receive_message(QueueUrl=self.url, **parameters).get("Messages", []))

    def collect(self, count: int, **parameters: Any) -> list[Any]:
        """Receives until at least `count` messages have arrived."""
        messages: list[Any] = []

        def has_enough() -> bool:
            messages.extend(self.receive(WaitTimeSeconds=5, **parameters))
            return len(messages) >= count

        eventually(has_enough)
        return messages

    def delete(self, *messages: Any) -> None:
        for message in messages:
            self.sqs.delete_message(QueueUrl=self.url, ReceiptHandle=message["ReceiptHandle"])

    def set_visibility(self, message: Any, seconds: int) -> None:
        handle = message["ReceiptHandle"]
        self.sqs.change_message_visibility(QueueUrl=self.url, ReceiptHandle=handle, VisibilityTimeout=seconds)

    def attributes(self) -> Any:
        return self.sqs.get_queue_attributes(QueueUrl=self.url, AttributeNames=["All"])["Attributes"]

    def counts(self) -> tuple[int, ...]:
        """Returns the numbers of visible, received and delayed messages."""
        attributes = self.attributes()
        return tuple(int(attributes[name]) for name in COUNTS)

    def move_task(self) -> Any:
        return self.sqs.list_message_move_tasks(SourceArn=self.arn)["Results"][0]
