"""Operates the chart with Helm on a real control plane. `scripts/test-packages kubernetes` runs these slow tests."""

import itertools
import json
import os
import re
import shutil
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

import pytest

from cluster import Client
from control_plane import ControlPlane, Namespace
from installation import Installation, members
from kubelet import Kubelet, Stop
from load import under_load
from processes import run
from sandbox import Image, Sandbox
from sqs import CREATE_KEY, SqsClient

IMAGE_0_3 = "localhost/muster:0.3.0"
CHANGED = "[server]\nsessions_max = 20000"
MISSPELLED = "[server]\nsesions_max = 20000"
PAUSED = "paused until all pods are ready"
ONE_AT_A_TIME = [Stop(f"muster-{node}", others_ready=2) for node in (3, 2, 1)]
BOTH_HELM_VERSIONS = pytest.mark.parametrize("helm", ["helm3", "helm4"])

_namespaces = itertools.count(1)


@pytest.fixture(scope="module")
def control_plane(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ControlPlane]:
    with ExitStack() as cleanup:
        yield ControlPlane(tmp_path_factory.mktemp("control-plane"), cleanup)


@pytest.fixture(scope="module")
def chart_0_3() -> Path:
    return Path(os.environ["MUSTER_RELEASE_0_3"]) / "packaging/helm/muster"


@pytest.fixture(scope="module")
def images(image: Image, tmp_path_factory: pytest.TempPathFactory) -> dict[str, Image]:
    root = tmp_path_factory.mktemp("image-0.3") / "root"
    run("cp", "--archive", image.defaults.root, root)
    binary = Path(os.environ["MUSTER_RELEASE_0_3"]) / "muster"
    shutil.copy(binary, root / "usr/bin/muster")
    # This is a development build, which loads libraries that the image of a production build does not contain.
    run("install", "--target-directory", root / "usr/lib", *re.findall(r"=> (/\S+)", run("ldd", binary)))
    return {image.name: image, IMAGE_0_3: replace(image, name=IMAGE_0_3, defaults=replace(image.defaults, root=root))}


@pytest.fixture
def helm() -> str:
    return "helm4"


@pytest.fixture
def jobs(
    control_plane: ControlPlane, sandbox: Sandbox, images: dict[str, Image], muster: Path, helm: str
) -> Iterator[Installation]:
    kubelet = Kubelet(sandbox, Namespace(control_plane, f"jobs-{next(_namespaces)}"), images)
    with kubelet.running():
        yield Installation(kubelet, muster, helm)


def enqueue(client: Client, payload: int) -> str:
    return run(*client.command("job", "enqueue", "kept", "--payload", str(payload))).strip()


def test_upgrade_is_rejected_while_a_node_is_down(jobs: Installation) -> None:
    client = jobs.install()
    with under_load(client) as load:
        jobs.kubelet.power_off("muster-1")
        rejected = jobs.try_apply(config=CHANGED)
        jobs.wait_for_status(availableReplicas=2)
        assert "muster-1 is not ready" in rejected.stderr, jobs.kubelet.stops
        # This upgrade restarts no pod.
        jobs.apply(service={"annotations": {"team": "jobs"}})
        load.wait_for_progress()

        # The remedy that the error suggests, followed by the remaining pods.
        jobs.apply(config=CHANGED, updateStrategy="OnDelete")
        jobs.kubelet.power_on("muster-1")
        jobs.recreate(1)
        jobs.wait_for_status(availableReplicas=3, updatedReplicas=1)
        jobs.apply(config=CHANGED)
        jobs.wait_for_rollout()
    assert jobs.kubelet.stops == ONE_AT_A_TIME[:2]


def test_update_pauses_when_a_node_fails_during_it(jobs: Installation) -> None:
    client = jobs.install()
    with under_load(client) as load:
        jobs.apply(config=CHANGED)
        jobs.wait_for_status(updatedReplicas=1, readyReplicas=3)
        jobs.kubelet.power_off("muster-1")
        jobs.wait_for_denial(2, PAUSED)
        # The controller creates this pod again in the same pass in which it tries to delete muster-2.
        jobs.namespace.call("DELETE", "pods/muster-1")
        load.wait_for_progress()
        jobs.kubelet.power_on("muster-1")
        jobs.wait_for_rollout()
    assert jobs.kubelet.stops == ONE_AT_A_TIME


def test_restart_without_helm_waits_for_a_failed_node_after_a_reinstallation(jobs: Installation) -> None:
    jobs.apply()
    jobs.wait_for_status(readyReplicas=3)
    assert jobs.helm("uninstall", "muster").returncode == 0
    # The garbage collector does not run.
    jobs.namespace.call("DELETE", "pods")
    jobs.wait_until(lambda: not jobs.namespace.objects("pods"), "the pods are deleted")
    client = jobs.install()
    jobs.kubelet.power_off("muster-1")
    jobs.wait_for_status(availableReplicas=2)
    # `kubectl rollout restart` sends this patch.
    annotations = {"kubectl.kubernetes.io/restartedAt": "2026-01-31T08:00:00Z"}
    jobs.namespace.call(
        "PATCH", "statefulsets/muster", {"spec": {"template": {"metadata": {"annotations": annotations}}}}
    )
    jobs.wait_for_denial(3, PAUSED)
    assert client.complete("kept", enqueue(client, 1)) == 1


def test_bad_image_stops_one_pod_until_the_next_upgrade(jobs: Installation) -> None:
    client = jobs.install()
    with under_load(client) as load:
        jobs.apply(image={"repository": "localhost/muster", "tag": "missing"})
        jobs.wait_for_status(updatedReplicas=1, readyReplicas=2)
        load.wait_for_progress()
        jobs.apply()
        jobs.wait_for_rollout()
    assert jobs.kubelet.stops == ONE_AT_A_TIME[:1]


@BOTH_HELM_VERSIONS
def test_bad_configuration_does_not_reach_pods_of_the_old_revision(jobs: Installation) -> None:
    client = jobs.install()
    job = enqueue(client, 7)
    jobs.apply(config=MISSPELLED)
    assert jobs.wait_for_exit(3) == 2
    jobs.restart_container(2)
    jobs.recreate(1)
    assert client.complete("kept", job) == 7
    jobs.roll_back()
    jobs.wait_for_rollout()


def test_stalled_update_does_not_replace_old_pods_that_lose_their_readiness(jobs: Installation) -> None:
    jobs.install()
    jobs.apply(config=MISSPELLED)
    assert jobs.wait_for_exit(3) == 2
    jobs.kubelet.power_off("muster-2")
    jobs.wait_for_status(readyReplicas=0, updatedReplicas=1)
    # Kubernetes 1.37 deletes every unready pod of an old revision. This test impersonates its controller.
    assert [jobs.controller_may_delete(node) for node in (1, 2, 3)] == [False, False, True]


@BOTH_HELM_VERSIONS
def test_upgrade_from_chart_0_3(jobs: Installation, chart_0_3: Path) -> None:
    client = jobs.install(chart_0_3)
    job = enqueue(client, 7)

    jobs.kubelet.power_off("muster-1")
    assert "muster-1 is not ready" in jobs.try_apply().stderr
    jobs.kubelet.power_on("muster-1")
    jobs.wait_for_rollout()

    # With --reuse-values, the values that chart 0.3 did not have are absent.
    jobs.apply("--reuse-values", config=MISSPELLED)
    assert jobs.wait_for_exit(3) == 2
    jobs.restart_container(1)
    jobs.roll_back()
    jobs.wait_for_rollout()

    jobs.kubelet.stops.clear()
    with under_load(client):
        jobs.apply()
        jobs.wait_for_status(updatedReplicas=1, readyReplicas=3)
        jobs.kubelet.power_off("muster-1")
        jobs.wait_for_denial(2, PAUSED)
        jobs.kubelet.power_on("muster-1")
        jobs.wait_for_rollout()
        run(*client.command("cluster", "upgrade"))
    assert jobs.kubelet.stops == ONE_AT_A_TIME
    assert client.complete("kept", job) == 7


@pytest.mark.parametrize("helm", ["helm3"])
def test_forced_upgrade_keeps_the_configuration_of_running_pods(jobs: Installation, chart_0_3: Path) -> None:
    jobs.install(chart_0_3)
    jobs.apply("--force", config=MISSPELLED)
    assert jobs.wait_for_exit(3) == 2
    jobs.restart_container(1)


def test_metrics_port_with_tls(jobs: Installation) -> None:
    client = jobs.install()
    jobs.apply(config="[tls]\nmetrics = true")
    jobs.wait_for_rollout()
    assert jobs.kubelet.stops == ONE_AT_A_TIME
    assert "muster_raft_voters" in run("curl", "--fail", "--cacert", client.ca, f"https://{jobs.host(1)}:7201/metrics")


def test_sqs_is_enabled_by_a_rolling_update(jobs: Installation) -> None:
    client = jobs.install()
    with under_load(client):
        jobs.apply(sqs={"enabled": True})
        jobs.wait_for_rollout()
    sqs = SqsClient(run(*client.command(*CREATE_KEY)), client.ca)
    jobs.apply(sqs={"enabled": True})
    assert jobs.kubelet.stops == ONE_AT_A_TIME
    # This node reads the Secret again.
    jobs.restart_container(1)
    for node in (1, 2, 3):
        sqs.round_trip(f"https://{jobs.host(node)}:7401")


@BOTH_HELM_VERSIONS
def test_generated_sqs_secret_never_changes(jobs: Installation) -> None:
    def stored() -> str:
        return jobs.namespace.secrets()["muster-sqs"]["secret"]

    # With OnDelete, the upgrades do not depend on the readiness of the pods.
    jobs.values.update(updateStrategy="OnDelete", sqs={"enabled": True})
    jobs.apply()
    secret = stored()
    for sqs in [{"enabled": True}, {"enabled": False}, {"enabled": True}, {"enabled": False}]:
        jobs.apply(sqs=sqs)
        assert stored() == secret
    jobs.roll_back()
    assert stored() == secret
    assert jobs.helm("uninstall", "muster").returncode == 0
    jobs.apply()
    assert stored() == secret


def test_members_cannot_be_scaled_away(jobs: Installation) -> None:
    jobs.install()
    assert "muster-2, which is still a member" in jobs.try_apply(replicas=1).stderr
    jobs.namespace.call("PATCH", "statefulsets/muster/scale", {"spec": {"replicas": 2}})
    jobs.wait_for_denial(3, "still a member")
    jobs.namespace.call("PATCH", "statefulsets/muster/scale", {"spec": {"replicas": 0}})
    jobs.wait_for_status(replicas=0)


def test_renaming_an_installed_release_is_rejected(jobs: Installation) -> None:
    jobs.install()
    rejected = jobs.try_apply(fullnameOverride="queue")
    assert rejected.returncode != 0
    assert "fullnameOverride would replace the pod muster-1 with queue-1" in rejected.stderr
    jobs.apply(fullnameOverride="muster")
    assert jobs.kubelet.stops == []


def test_cluster_grows_after_its_lowest_node_is_removed(jobs: Installation) -> None:
    client = jobs.connect(jobs.install(), 2, 3)
    with under_load(client):
        jobs.join(client, 4, replicas=4)
        run(*client.command("cluster", "remove", "1"))
        assert jobs.wait_for_exit(1) == 4
        jobs.apply(firstNode=2, replicas=3, updateStrategy="OnDelete")
        jobs.join(client, 5, firstNode=2, replicas=4)
        jobs.apply(firstNode=2, replicas=4)
        jobs.wait_for_rollout()
    assert members(client) == [2, 3, 4, 5]
    assert {stop.others_ready for stop in jobs.kubelet.stops} == {3}


def test_cluster_grows_after_its_highest_node_is_removed(jobs: Installation) -> None:
    client = jobs.install()
    job = enqueue(client, 7)
    jobs.join(client, 4, replicas=4)
    run(*client.command("cluster", "remove", "4"))
    assert jobs.wait_for_exit(4) == 4
    jobs.apply(updateStrategy="OnDelete")
    jobs.wait_for_status(replicas=3)

    jobs.join(client, 5, replicas=5)
    client = jobs.connect(client, 5)
    for old, new in [(1, 6), (2, 7), (3, 8)]:
        jobs.join(client, new, replacing=old, replicas=new)
        assert jobs.wait_for_exit(old) == 4
    jobs.apply(firstNode=5, replicas=4)
    jobs.wait_for_rollout()
    assert members(client) == [5, 6, 7, 8]
    assert client.complete("kept", job) == 7


def test_restore_into_empty_volumes(jobs: Installation, muster: Path) -> None:
    key = jobs.kubelet.sandbox.path("sign.key")
    run(muster, "backup", "keygen", key)
    jobs.namespace.create_secret("backup-key", {"sign.key": key.read_text()})
    claim = {"accessModes": ["ReadWriteMany"], "resources": {"requests": {"storage": "1Gi"}}}
    jobs.namespace.call("POST", "persistentvolumeclaims", {"metadata": {"name": "backups"}, "spec": claim})
    jobs.values.update(
        userId=1000650000,
        config='[backup]\nurl = "/backups"\nsign_key = "/etc/muster/backup/sign.key"',
        extraVolumes=[
            {"name": "key", "secret": {"secretName": "backup-key", "defaultMode": 0o440}},
            {"name": "backups", "persistentVolumeClaim": {"claimName": "backups"}},
        ],
        extraVolumeMounts=[
            {"name": "key", "mountPath": "/etc/muster/backup", "readOnly": True},
            {"name": "backups", "mountPath": "/backups"},
        ],
    )
    client = jobs.install()
    job = enqueue(client, 7)
    run(*client.command("backup", "create"))

    jobs.apply(maintenance=True)
    for node in (1, 2, 3):
        jobs.namespace.call("DELETE", f"persistentvolumeclaims/data-muster-{node}")
    jobs.recreate(1, 2, 3)
    restored = json.loads(jobs.execute(1, "backup", "restore", "--node", "1", "--output", "json"))
    for node in (2, 3):
        point = ["--at", str(restored["log_index"]), "--begin-index", str(restored["begin_index"])]
        jobs.execute(node, "backup", "restore", "--node", str(node), "--cluster-id", restored["cluster"], *point)
    jobs.apply(updateStrategy="OnDelete")
    jobs.recreate(1, 2, 3)
    jobs.wait_for_status(readyReplicas=3)
    jobs.apply()
    jobs.wait_for_rollout()
    assert client.complete("kept", job) == 7


def test_recovery_from_one_surviving_volume(jobs: Installation) -> None:
    client = jobs.connect(jobs.install(), 3)
    job = enqueue(client, 7)
    jobs.wait_until(lambda: client.call_any("JobService/GetJob", id=job), "node 3 has the job")
    jobs.kubelet.power_off("muster-1")
    jobs.kubelet.power_off("muster-2")

    jobs.apply(maintenance=True)
    jobs.recreate(3)
    jobs.execute(3, "cluster", "recover", "--lost", "1,2")
    jobs.apply(firstNode=3, replicas=1, updateStrategy="OnDelete")
    jobs.recreate(3)
    jobs.wait_for_rollout()
    jobs.join(client, 4, firstNode=3, replicas=2)
    assert members(client) == [3, 4]
    assert client.complete("kept", job) == 7
