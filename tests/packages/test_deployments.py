"""Runs clusters from the rendered Compose file and Helm chart."""

import signal
import tomllib
from dataclasses import replace
from functools import partial
from pathlib import Path

from chart import CERT_MANAGER, EXISTING_SECRET, SERVICE, Release
from cluster import Client, Cluster
from compose import Compose
from load import under_load
from muster_harness import eventually
from processes import run
from sqs import CREATE_KEY, SqsClient, create_secret

COMPOSE_WITH_SQS = "COMPOSE_FILE=compose.yaml:compose.sqs.yaml"


def restart_each_node(cluster: Cluster, client: Client) -> None:
    """Gives every node a new IP address: the leader after a crash, and the others after SIGTERM."""
    assert client.call(client.urls[0], "JobService/ListJobs", {}, authenticated=False)[0] == 401
    # This client stays connected while all the addresses that it first resolved become invalid.
    job = run(*client.command("job", "enqueue", "last", "--payload", "1")).strip()
    waiter = cluster.sandbox.start("waiter", *client.command("job", "wait", job)[:-1], "10m")
    leader = client.leader()
    with under_load(client) as load:
        for number in sorted(cluster.nodes, key=lambda number: number != leader):
            old = cluster.address(number)
            cluster.stop(number, signal.SIGKILL if number == leader else signal.SIGTERM)
            load.wait_for_progress()
            cluster.start(number)
            cluster.wait_until_ready()
            assert cluster.address(number) != old
            load.wait_for_progress()
    waiter.assert_running()
    assert client.complete("last", job) == 1
    assert waiter.wait() == 0


def test_compose_nodes_restart_at_new_addresses(compose: Compose, muster: Path) -> None:
    cluster = compose.cluster()
    restart_each_node(cluster, cluster.boot(muster))


def test_compose_publishes_a_port_for_each_node(compose: Compose, muster: Path) -> None:
    cluster = compose.cluster()
    client = cluster.boot(muster)
    ports = compose.publish_ports(cluster)
    assert len(ports) == 3
    for port in ports:
        local = replace(client, urls=[f"https://localhost:{port}"])
        job = run(*local.command("job", "enqueue", "local", "--payload", str(port), "--no-discovery")).strip()
        assert local.complete("local", job) == port


def test_compose_configurations_differ_only_in_sqs_settings(compose: Compose) -> None:
    default = tomllib.loads(compose.config.read_text())
    compose.configure(COMPOSE_WITH_SQS)
    config = tomllib.loads(compose.config.read_text())
    for table in [config, *config["node"]]:
        del table["sqs"]
    assert config == default


def test_compose_enables_sqs_with_a_rolling_restart(compose: Compose, muster: Path) -> None:
    cluster = compose.cluster()
    client = cluster.boot(muster)
    create_secret(compose.directory / "sqs-secret", compose.image.defaults.group)
    compose.configure(COMPOSE_WITH_SQS)
    for number in (1, 2, 3):
        cluster.stop(number, signal.SIGTERM)
        cluster.nodes[number] = compose.node(number)
        cluster.start(number)
        cluster.wait_until_ready()

    assert sorted(compose.publish_ports(cluster)) == [7001, 7002, 7003, 7401, 7402, 7403]
    eventually(lambda: run("ss", "--listening", "--tcp", "--no-header", "sport = 7403"), "the last port is published")
    sqs = SqsClient(run(*client.command(*CREATE_KEY)), client.ca)
    for port in (7401, 7402, 7403):
        sqs.round_trip(f"https://localhost:{port}")


def test_chart_serves_sqs_at_the_name_of_its_service(release: Release, muster: Path) -> None:
    release.secrets["credentials"] = {"secret": "0a" * 32 + "\n"}
    cluster = release.install({**CERT_MANAGER, "sqs": {"enabled": True, "existingSecret": "credentials"}})
    client = cluster.boot(muster)
    sqs = SqsClient(run(*client.command(*CREATE_KEY)), client.ca)
    for number in cluster.nodes:
        release.sandbox.set_name(SERVICE, cluster.address(number))
        sqs.round_trip(f"https://{SERVICE}:7401")


def test_chart_pods_restart_at_new_addresses(release: Release, muster: Path) -> None:
    cluster = release.install(CERT_MANAGER)
    restart_each_node(cluster, cluster.boot(muster))


def test_chart_with_an_existing_secret_reports_readiness(release: Release, muster: Path) -> None:
    directory = release.sandbox.path("tls")
    run(muster, "tls", "init", "--dir", directory)
    for number in "123":
        hosts = f"muster-{number}.muster-nodes.jobs.svc.cluster.local,{SERVICE},localhost"
        run(muster, "tls", "issue", number, "--host", hosts, "--dir", directory)
    release.secrets["muster-tls"] = {
        file.name: file.read_text() for file in directory.iterdir() if file.name != "ca.key"
    }
    # The smallest limit that the chart accepts must be enough for a node.
    cluster = release.install({**EXISTING_SECRET, "resources": {"limits": {"memory": "683Mi"}}})
    live, ready = release.probe("livenessProbe"), release.probe("readinessProbe")

    cluster.start(1)
    eventually(lambda: cluster.probe(1, *live) == 200, "the first pod is live")
    assert cluster.probe(1, *ready) == 503
    cluster.start(2)
    cluster.start(3)
    cluster.wait_until_ready()

    cluster.stop(2, signal.SIGKILL)
    cluster.stop(3, signal.SIGKILL)
    eventually(lambda: cluster.probe(1, *ready) == 503, "the pod without a quorum is not ready")
    assert cluster.probe(1, *live) == 200


def test_chart_replaces_a_lost_volume(release: Release, muster: Path) -> None:
    """Follows the procedure in docs/operations/kubernetes.md for node 2."""
    cluster = release.install(CERT_MANAGER)
    client = cluster.boot(muster)
    job = run(*client.command("job", "enqueue", "kept", "--payload", "7")).strip()
    cluster.stop(2, signal.SIGKILL)

    client = replace(client, urls=[cluster.url(3)])

    def is_replaced(old: int) -> bool:
        status = client.call_any("ClusterService/GetStatus")
        members = [int(member["nodeId"]) for member in status.get("members", [])]
        return len(members) == 3 and old not in members and "change" not in status

    for old, new in [(2, 4), (1, 5)]:
        host = f"muster-{new}.muster-nodes.jobs.svc.cluster.local"
        addresses = ["--api", f"{host}:7001", "--peer", f"{host}:7101"]
        token = client.query("cluster", "replace", str(old), str(new), *addresses, "--no-wait")["token"]
        release.secrets["muster-join"] = {"token": token}
        cluster.nodes = release.apply({**CERT_MANAGER, "replicas": new})
        cluster.start(new)
        eventually(partial(is_replaced, old), f"node {new} has replaced node {old}")
        del release.secrets["muster-join"]

    assert cluster.running.pop(1)[1].wait() == 4
    cluster.nodes = release.apply({**CERT_MANAGER, "firstNode": 3})
    for number in (5, 4, 3):
        cluster.stop(number, signal.SIGTERM)
        cluster.start(number)
        cluster.wait_until_ready()
    assert client.complete("kept", job) == 7
