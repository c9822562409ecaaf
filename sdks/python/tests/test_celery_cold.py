"""Celery results and revocation for tasks whose jobs are cold: stored on disk and not in memory."""

import pytest
from celery.exceptions import TaskRevokedError

from celery_site import PATIENT, WAIT, Site
from muster_harness import Cluster, eventually

EVICT_ALL = '[store]\nresident = "0B"\n[server.checkpoint]\npause_max = "100ms"'


def test_cold_tasks_can_be_revoked_and_return_results(tmp_path):
    with Cluster(tmp_path, 1, EVICT_ALL) as cluster:
        site = Site(tmp_path, address=cluster.address, **PATIENT)
        results = [site.add.delay(number, 1) for number in range(5)]
        revoked = [site.add.delay(0, 0), site.add.apply_async((0, 0), countdown=3600)]
        # The first available job stays in memory.
        eventually(lambda: cluster.json("cluster", "status")["backlog"]["cold_jobs"] == 6)
        assert {result.state for result in results + revoked} == {"PENDING"}

        for result in revoked:
            result.revoke()
            assert [job.state for job in site.jobs(result)] == ["cancelled"]
            with pytest.raises(TaskRevokedError):
                result.get(**WAIT)

        with site.worker() as worker:
            assert [result.get(**WAIT) for result in results] == [1, 2, 3, 4, 5]
            worker.terminate()
