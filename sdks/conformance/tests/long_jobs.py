"""Long jobs start exactly once while their workers lose the proxy and each node.

`scripts/conformance long-jobs` runs this file. Its name keeps it out of the default suite.
"""

import contextlib
import time

import pytest

from harness.deployment import Deployment
from harness.fleet import Fleet
from harness.proxy import HAProxy, Nginx

JOBS = 20
PROXY_OUTAGE_SECONDS = 2


@pytest.mark.parametrize("route", [Nginx, HAProxy, pytest.param(None, id="direct")])
def test_jobs_start_exactly_once(route, tmp_path, start_program, programs, pytestconfig):
    with Deployment(tmp_path) as cluster, route(cluster) if route else contextlib.nullcontext() as proxy:
        # The spare slot is for short jobs, which show that the workers have reconnected.
        fleet = Fleet(cluster, start_program, programs, (proxy or cluster).api, JOBS + 1)
        fleet.start_jobs(JOBS, pytestconfig.getoption("job_seconds"))

        if proxy:
            with proxy.killed():
                time.sleep(PROXY_OUTAGE_SECONDS)
            fleet.run_short_jobs()

        for node in cluster.ids:
            cluster.stop(node)
            cluster.start(node)
            cluster.wait_until_ready()
        fleet.run_short_jobs()

        for name in fleet.workers:
            node = fleet.node_of(name)
            cluster.kill(node)
            fleet.run_short_jobs()
            cluster.start(node)
            cluster.wait_until_ready()

        fleet.finish_jobs()
