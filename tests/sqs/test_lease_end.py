"""`SetLeaseEnd`, the native counterpart of `ChangeMessageVisibility`, over HTTP."""

import pytest

from muster_harness import eventually
from tenant import Tenant


@pytest.fixture
def lease(tenant):
    tenant.cli("job", "enqueue", "resize", "--attempt-timeout", "1h")
    (job,) = tenant.call("WorkerService/FetchJobs", kinds=[{"kind": "resize"}], leaseFor="300s")[1]["jobs"]
    return {"jobId": job["id"], "fence": job["fence"]}


def set_end(tenant, lease, **changes):
    return tenant.call("WorkerService/SetLeaseEnd", **{**lease, **changes})


def seconds_left(result):
    status, response = result
    assert status == 200, response
    return float(response["timeLeft"].removesuffix("s"))


def error(result):
    status, response = result
    return status, response["details"][0]["debug"]["reason"]


def test_lease_is_extended_and_heartbeats_do_not_shorten_it(tenant, lease):
    assert 1700 < seconds_left(set_end(tenant, lease, timeLeft="1800s")) <= 1800
    assert 1700 < seconds_left(tenant.call("WorkerService/Heartbeat", note=lease)) <= 1800


def test_lease_ends_no_later_than_the_attempt_timeout(tenant, lease):
    assert 3500 < seconds_left(set_end(tenant, lease, timeLeft="7200s")) <= 3600


@pytest.mark.parametrize("time_left", ["0s", "0.5s"])
def test_shortened_lease_expires_as_a_crash(tenant, lease, time_left):
    assert seconds_left(set_end(tenant, lease, timeLeft=time_left)) <= 0.5
    eventually(lambda: tenant.cli("job", "get", lease["jobId"])["crashes"] == 1)
    assert error(set_end(tenant, lease, timeLeft="60s")) == (400, "LEASE_LOST")


def test_rejected_calls_leave_the_lease_unchanged(cluster, tenant, lease):
    for changes, reason in [
        ({}, "FIELD_REQUIRED"),
        ({"timeLeft": "-1s"}, "OUT_OF_RANGE"),
        ({"timeLeft": f"{32 * 86400}s"}, "OUT_OF_RANGE"),
        ({"timeLeft": "0s", "jobId": "invalid"}, "ID_INVALID"),
        ({"timeLeft": "0s", "fence": str(int(lease["fence"]) + 1)}, "LEASE_LOST"),
    ]:
        assert error(set_end(tenant, lease, **changes)) == (400, reason)
    assert error(set_end(tenant, lease, timeLeft="0s", key=tenant.create_key("producer"))) == (403, "NOT_PERMITTED")
    assert error(set_end(Tenant(cluster), lease, timeLeft="0s")) == (400, "LEASE_LOST")
    assert seconds_left(tenant.call("WorkerService/Heartbeat", note=lease)) > 200
