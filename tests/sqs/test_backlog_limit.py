"""A full backlog throttles sends, but not the consumers that empty it."""

from cluster import Cluster
from muster_harness import eventually
from queues import Queue
from tenant import Tenant

BODY = "x" * (256 << 10)


def test_sends_are_throttled_until_consumers_catch_up(tmp_path):
    with Cluster(tmp_path, '[raft]\nbacklog_limit = "16MiB"') as cluster:
        noisy, quiet = (Queue.create(Tenant(cluster).sqs, "orders") for _ in range(2))
        errors = [noisy.try_send(BODY) for _ in range(64)]
        accepted = errors.count(None)
        assert 40 < accepted < 64
        assert errors[-1]["Code"] == "RequestThrottled"
        assert "backlog" in errors[-1]["Message"]
        assert quiet.try_send(BODY) is None
        assert noisy.counts() == (accepted, 0, 0)

        noisy.delete(*noisy.collect(accepted))
        eventually(lambda: noisy.try_send(BODY) is None)
