"""The producer rules."""

import uuid
from collections.abc import Iterable

from harness.faults import NO_LEADER, Loss, Rejection
from muster._proto.jobs_pb2 import JobSpec, Payload
from muster_harness import free_port

JOB = {"kind": "pay", "json": {"order": 17}}
SUSPENDED = Rejection("FAILED_PRECONDITION", "TENANT_SUSPENDED")
TIMED_OUT = Rejection("DEADLINE_EXCEEDED", "DEADLINE_EXCEEDED")
# Other tests cover payloads, and `on_cancel` has the same fields as its job.
OPAQUE = (Payload.DESCRIPTOR, JobSpec.DESCRIPTOR)


def test_producer_1_retries_repeat_the_id_and_nonce(node, launch):
    node.enqueue.faults = [Loss.DISCONNECT, NO_LEADER, TIMED_OUT]
    producer = launch("produce")
    outcome = producer.enqueue(**JOB)
    first, *retries = node.enqueue.requests
    assert (outcome["event"], outcome["id"], outcome["existed"]) == ("enqueued", first.id, False)
    assert len(retries) >= 3
    assert all(retry == first for retry in retries)
    assert uuid.UUID(first.id).version == 7

    # The nonce tells the cluster that this is another call with the same id, not a retry.
    producer.enqueue(**JOB, id=first.id)
    assert node.enqueue.requests[-1].nonce not in (0, first.nonce)


def test_producer_1_silent_node_is_retried(node, launch):
    node.enqueue.faults = [Loss.SILENCE]
    assert launch("produce").enqueue(**JOB)["event"] == "enqueued"
    assert node.enqueue.requests[1] == node.enqueue.requests[0]


def test_producer_2_retry_waits_for_retry_after(node, launch):
    node.enqueue.faults = [Rejection("RESOURCE_EXHAUSTED", "QUOTA_EXCEEDED", retry_after=2)]
    assert launch("produce").enqueue(**JOB)["event"] == "enqueued"
    assert node.enqueue.arrivals[1] - node.enqueue.arrivals[0] > 1.95


def test_producer_3_not_done_only_if_no_attempt_can_have_arrived(node, launch):
    producer = launch("produce")
    node.enqueue.always = SUSPENDED
    cases = [([], "not_done"), ([NO_LEADER], "not_done"), ([TIMED_OUT], "unknown"), ([Loss.DISCONNECT], "unknown")]
    for node.enqueue.faults, expected in cases:
        outcome = producer.enqueue(**JOB)
        assert (outcome["event"], outcome["reason"]) == (expected, "TENANT_SUSPENDED")


def test_producer_3_not_done_if_no_node_is_reachable(launch):
    outcome = launch("produce", f"127.0.0.1:{free_port()}", timeout=2).enqueue(**JOB)
    assert outcome["event"] == "not_done"


def unset_fields(descriptor, messages, prefix=""):
    """Yields the path of each field, at any depth, that none of the messages sets."""
    for field in descriptor.fields:
        values = [value for message in messages for known, value in message.ListFields() if known == field]
        nested = field.message_type
        if not values:
            yield prefix + field.name
        elif nested in descriptor.file.message_types_by_name.values() and nested not in OPAQUE:
            items = [item for value in values for item in (value if isinstance(value, Iterable) else [value])]
            yield from unset_fields(nested, items, f"{prefix}{field.name}.")


def test_producer_4_every_field_of_a_job_can_be_set(node, launch):
    assert launch("options").exit_status() == 0
    specs = node.enqueue.requests
    unset = set(unset_fields(JobSpec.DESCRIPTOR, specs))
    if any("tags" in spec.metadata for spec in specs):
        unset.discard("tags")
    assert not unset
