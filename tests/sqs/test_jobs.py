"""Messages are jobs: the commands, limits and workers of the native API apply to them."""

from cluster import start_client
from muster_harness import eventually
from queues import bodies, error_of, numbers

ATTRIBUTES = {
    "colour": {"DataType": "String", "StringValue": "red"},
    "bytes": {"DataType": "Binary", "BinaryValue": b"\0\xff"},
}
METADATA = {"sqs.colour": "red", "sqs.bytes": "AP8="}


def test_message_is_listed_and_shown_as_a_job(tenant, queue):
    message_id = queue.send('{"order": 17}', MessageAttributes=ATTRIBUTES)
    (listed,) = tenant.jobs("orders")
    assert (listed["id"], listed["kind"], listed["state"]) == (message_id, "orders", "available")
    shown = tenant.cli("job", "get", message_id)
    assert shown["metadata"] == METADATA
    assert shown["payload"] == {"content_type": "application/json", "data": {"order": 17}}

    (message,) = queue.receive()
    assert tenant.states("orders") == ["running"]
    queue.delete(message)
    assert tenant.states("orders") == ["succeeded"]


def test_statistics_and_usage_count_messages_but_no_failures(tenant, queue):
    queue.send_all(numbers(3))
    assert len(queue.receive(VisibilityTimeout=1)) == 3
    queue.delete(*queue.collect(3))

    (group,) = tenant.cli("stats", "--by", "queue")["groups"]
    assert group["queue"] == "orders"
    assert [group["total"][name] for name in ("enqueued", "started", "succeeded", "failed")] == [3, 6, 3, 0]
    (usage,) = tenant.cli("usage")["rows"]
    assert (usage["kind"], usage["jobs"], usage["attempts"]) == ("orders", 3, 6)


def test_consumer_is_listed_with_its_key_and_kind(tenant, queue):
    queue.send("first")
    assert len(queue.receive()) == 1
    (consumer,) = [worker for worker in tenant.cli("worker", "list") if worker["tenants"] == [tenant.name]]
    assert (consumer["name"], consumer["kinds"]) == ("sqs tenant-admin", ["orders"])


def test_rate_limit(tenant, queue):
    tenant.cli("limit", "set", "queue", "orders", "--rate", "2/h")
    queue.send_all(numbers(5))
    messages = queue.receive()
    assert len(messages) == 2
    queue.delete(*messages)
    assert queue.receive() == []
    assert queue.counts() == (3, 0, 0)


def test_concurrency_limit(tenant, queue):
    tenant.cli("limit", "set", "queue", "orders", "--concurrency", "2")
    queue.send_all(numbers(5))
    first, _ = queue.receive()
    assert queue.receive() == []
    queue.delete(first)
    assert len(queue.receive()) == 1


def test_pause(tenant, queue):
    tenant.cli("queue", "pause", "orders")
    queue.send("paused")
    assert queue.receive() == []
    tenant.cli("queue", "resume", "orders")
    assert bodies(queue.receive()) == ["paused"]


def test_quota_throttles_sends_and_rejects_whole_batches(tenant, queue):
    tenant.cli("tenant", "set", tenant.name, "--jobs-max", "3")
    queue.send_all(numbers(2))
    assert error_of(queue.send_all, ["a", "b"])["Code"] == "RequestThrottled"
    queue.send("last")
    error = error_of(queue.send, "excess")
    assert error["Code"] == "RequestThrottled"
    assert "quota" in error["Message"]
    messages = queue.receive()
    assert sorted(bodies(messages)) == ["last", *numbers(2)]
    queue.delete(messages[0])
    queue.send("fits again")


def test_command_worker_processes_a_message(cluster, tenant, queue, tmp_path):
    queue.send("plain text")
    program = ["worker", "run", "orders", "--address", cluster.address, "--tenant", tenant.name, "--", "tee", "body"]
    with start_client(tmp_path, cluster.binary, *program, **tenant.create_key("worker")):
        eventually(lambda: tenant.states("orders") == ["succeeded"])
    assert (tmp_path / "body").read_text() == "plain text"
    assert queue.receive() == []
    assert queue.counts() == (0, 0, 0)


def test_polling_worker_receives_the_body_and_attributes(tenant, queue):
    message_id = queue.send('{"order": 17}', MessageAttributes=ATTRIBUTES)
    (job,) = tenant.call("WorkerService/FetchJobs", kinds=[{"kind": "orders"}])[1]["jobs"]
    assert (job["id"], job["payload"]["json"], job["metadata"]) == (message_id, {"order": 17}, METADATA)
    assert queue.receive() == []
    report = {"jobId": job["id"], "fence": job["fence"], "succeeded": {}}
    assert tenant.call("WorkerService/ReportAttempt", report=report)[0] == 200
    assert tenant.states("orders") == ["succeeded"]


def test_native_jobs_are_not_received_counted_or_purged(tenant, queue):
    tenant.cli("job", "enqueue", "orders", "--queue", "orders")
    queue.send_all(["received", "waiting"])
    assert queue.counts() == (2, 0, 0)
    assert bodies(queue.receive(MaxNumberOfMessages=1)) == ["received"]
    tenant.sqs.purge_queue(QueueUrl=queue.url)
    assert queue.receive() == []
    assert queue.counts() == (0, 0, 0)
    eventually(lambda: tenant.states("orders") == ["available", "cancelled", "cancelled"])

    queue.send("deleted with the queue")
    tenant.sqs.delete_queue(QueueUrl=queue.url)
    eventually(lambda: tenant.states("orders") == ["available", "cancelled", "cancelled", "cancelled"])
