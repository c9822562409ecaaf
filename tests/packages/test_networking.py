"""Load balancers, failover by name, and the errors for wrong addresses."""

import signal
import socket
from dataclasses import replace
from pathlib import Path

import pytest

from chart import CERT_MANAGER, SERVICE, Release
from cluster import Cluster
from compose import Compose
from muster_harness import Process
from processes import attempt
from sandbox import GATEWAY, UNUSED_ADDRESS, Mount


def enqueued_id(process: Process) -> str:
    """The id that `job enqueue --wait` prints before it waits."""
    process.wait_for_log("\n")
    return process.log().split()[0]


@pytest.mark.parametrize("pod_address", [None, UNUSED_ADDRESS], ids=["unresolvable", "unreachable"])
def test_client_fails_over_behind_a_load_balancer(release: Release, muster: Path, pod_address: str | None) -> None:
    sandbox, cluster = release.sandbox, release.install(CERT_MANAGER)
    client = cluster.boot(muster)
    backends = [f"{cluster.address(number)}:7001" for number in cluster.nodes]
    sandbox.start_balancer({f"{GATEWAY}:7001": backends}, check=release.probe("readinessProbe")[1])
    # This client can reach only the load balancer.
    names = f"{GATEWAY} {SERVICE}\n"
    if pod_address:
        names += "".join(f"{pod_address} {node.name}\n" for node in cluster.nodes.values())
    mounts = {"/etc/hosts": sandbox.file("hosts", names), "/ca.pem": client.ca.resolve(), "/key": client.key}
    outside = replace(
        client, muster=Path("muster"), urls=[f"https://{SERVICE}:7001"], ca=Path("/ca.pem"), key=Path("/key")
    )
    container = replace(
        release.image.defaults,
        command=list(map(str, outside.command("job", "enqueue", "balanced", "--payload", "1", "--wait"))),
        user=0,
        mounts={target: Mount(source) for target, source in mounts.items()},
    )
    command = sandbox.command(container, sandbox.add_host())

    before = [sandbox.start("client", *command) for _ in backends]
    jobs = list(map(enqueued_id, before))
    leader = client.leader()
    cluster.stop(leader, signal.SIGKILL)
    after = sandbox.start("client", *command)
    for job in [*jobs, enqueued_id(after)]:
        assert client.complete("balanced", job) == 1
    assert [process.wait() for process in [*before, after]] == [0, 0, 0, 0]


def test_client_with_one_address_fails_over_with_dns_only_certificates(release: Release, muster: Path) -> None:
    cluster = release.install(CERT_MANAGER)
    client = cluster.boot(muster)
    leader = client.leader()
    by_address = replace(client, urls=[f"https://{cluster.address(leader)}:7001"])
    rejected = attempt(*by_address.command("cluster", "status"))
    assert rejected.returncode != 0 and "certificate" in rejected.stderr

    command = replace(client, urls=[cluster.url(leader)]).command("job", "enqueue", "named", "--payload", "1", "--wait")
    waiter = release.sandbox.start("waiter", *command)
    job = enqueued_id(waiter)
    cluster.stop(leader, signal.SIGKILL)
    assert client.complete("named", job) == 1
    assert waiter.wait() == 0


def check(cluster: Cluster) -> tuple[int, str]:
    result = attempt(*cluster.execute(1, "muster", "server", "--node", "1", "--check"))
    return result.returncode, result.stderr


def test_unresolvable_name_is_reported_and_retried(compose: Compose) -> None:
    cluster = compose.cluster()
    first = cluster.start(1)
    first.wait_for_log("but the name does not resolve")
    code, error = check(cluster)
    assert code == 2 and "peer of node 2 is muster-2:7101" in error and "add the name to DNS" in error
    cluster.start(2)
    cluster.start(3)
    cluster.wait_until_ready()


def test_image_resolves_names_with_dns(compose: Compose) -> None:
    sandbox, cluster = compose.sandbox, compose.cluster()
    records = [f"--host-record={node.name},{UNUSED_ADDRESS}" for node in cluster.nodes.values()]
    options = ["--no-daemon", "--conf-file=/dev/null", "--no-resolv", "--no-hosts", "--local=//"]
    sandbox.start("dnsmasq", "dnsmasq", *options, *records).wait_for_log("started")
    node = cluster.nodes[1]
    mounts = {
        **node.container.mounts,
        "/etc/resolv.conf": Mount(sandbox.file("resolv.conf", f"nameserver {GATEWAY}\n")),
    }
    cluster.nodes[1] = replace(node, container=replace(node.container, mounts=mounts))
    assert check(cluster) == (0, "")


@pytest.mark.parametrize(("key", "port"), [("api", 7001), ("peer", 7101), ("metrics", 7201)])
def test_port_in_use_names_the_setting(compose: Compose, key: str, port: int) -> None:
    container = compose.cluster().nodes[1].container
    with socket.create_server(("0.0.0.0", port)):
        result = attempt(*compose.sandbox.command(container))
    error = result.stderr.splitlines()[-1]
    assert result.returncode == 3 and f"0.0.0.0:{port}" in error and "in use" in error and f"change {key}" in error


def test_certificate_without_the_advertised_name_names_the_fix(compose: Compose) -> None:
    cluster = compose.cluster()
    compose.run("tls", "issue", "1", "--host", "localhost")
    node = cluster.start(1)
    assert node.wait() == 2
    assert "is not valid for muster-1, the host in api of node 1" in node.log()
    assert "muster tls issue 1 --host muster-1" in node.log()
