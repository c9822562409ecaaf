"""A producer and a worker against three nodes that are killed and drained."""

import re
from concurrent.futures import ThreadPoolExecutor

import pytest

import jobs
import muster
from harness import WorkerProcess
from muster_harness import TIMEOUT, Cluster, eventually


@pytest.fixture
def three_nodes(tmp_path):
    with Cluster(tmp_path, 3) as cluster:
        yield cluster


def session_node(cluster, worker):
    address = re.findall(r"Connected to (\S+)", worker.log())[-1]
    return next(node for node in cluster.ids if cluster.url(node) == address)


def test_leader_kill_and_node_drain_lose_and_duplicate_nothing(three_nodes, tmp_path):
    cluster = three_nodes
    # Both know one node only, and must learn the others.
    client = muster.Client(address=cluster.url(1), timeout=TIMEOUT)
    client.enqueue(jobs.add.prepare(a=0))
    with WorkerProcess(tmp_path, MUSTER_ADDRESS=cluster.url(1)) as worker, ThreadPoolExecutor(4) as threads:
        worker.wait_for_log("Connected")
        job = jobs.add.using(queue="load", max_crashes=100)
        enqueues = [threads.submit(client.enqueue, job.prepare(a=number)) for number in range(200)]
        enqueues[20].result()
        leader = cluster.leader()
        cluster.kill(leader)
        handles = [enqueue.result() for enqueue in enqueues]
        assert not any(handle.existed for handle in handles)
        assert [handle.result(TIMEOUT) for handle in handles] == list(range(1, 201))
        assert len(client.list_jobs(queue="load", limit=1_000)) == 200

        cluster.start(leader)
        running = client.enqueue(jobs.block.prepare(str(tmp_path)))
        eventually(lambda: list(tmp_path.glob("started-*")))
        drained = session_node(cluster, worker)
        cluster.cli("cluster", "drain", drained, "--no-wait")
        eventually(lambda: session_node(cluster, worker) != drained)
        assert client.enqueue(jobs.add.prepare(a=1)).result(TIMEOUT) == 2
        (tmp_path / "release").touch()
        assert [attempt.outcome for attempt in running.wait(TIMEOUT).history] == ["succeeded"]
