"""Installs the chart on the control plane with Helm, and operates it as the manual describes."""

import json
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from subprocess import CompletedProcess
from typing import Any, TypeVar

from chart import CHART, EXISTING_SECRET
from cluster import Client
from kubelet import Kubelet
from muster_harness import eventually
from processes import Argument, attempt, run

# A rolling update waits ten seconds for each pod.
ROLLOUT_DEADLINE = 400
NODE_IDS = range(1, 10)
CONTROLLER = "system:serviceaccount:kube-system:statefulset-controller"

T = TypeVar("T")


class Installation:
    def __init__(self, kubelet: Kubelet, muster: Path, helm: str) -> None:
        self.kubelet = kubelet
        self.namespace = kubelet.namespace
        self.muster = muster
        self.helm_program = helm
        # The values that every install and upgrade applies.
        self.values: dict[str, Any] = dict(EXISTING_SECRET)
        self._tls = kubelet.sandbox.path("tls")
        run(muster, "tls", "init", "--dir", self._tls)
        for node in NODE_IDS:
            run(muster, "tls", "issue", str(node), "--host", self.host(node), "--dir", self._tls)
        files = {file.name: file.read_text() for file in self._tls.iterdir() if file.name != "ca.key"}
        self.namespace.create_secret("muster-tls", files)

    def host(self, node: int) -> str:
        return f"muster-{node}.muster-nodes.{self.namespace.name}.svc.cluster.local"

    def helm(self, *arguments: Argument, stdin: str = "") -> CompletedProcess[str]:
        target: list[Argument] = ["--kubeconfig", self.namespace.api.kubeconfig, "--namespace", self.namespace.name]
        return attempt(self.helm_program, *arguments, *target, stdin=stdin)

    def try_apply(self, *options: str, chart: Path = CHART, **values: Any) -> CompletedProcess[str]:
        # The schema of chart 0.3 rejects this value.
        recommended = {"admissionPolicy": True} if chart == CHART else {}
        merged = json.dumps({**recommended, **self.values, **values})
        return self.helm("upgrade", "--install", "muster", chart, "--values", "-", *options, stdin=merged)

    def apply(self, *options: str, chart: Path = CHART, **values: Any) -> None:
        result = self.try_apply(*options, chart=chart, **values)
        assert result.returncode == 0, result.stderr

    def roll_back(self) -> None:
        result = self.helm("rollback", "muster")
        assert result.returncode == 0, result.stderr

    def install(self, chart: Path = CHART, **values: Any) -> Client:
        self.apply(chart=chart, **values)
        self.wait_for_rollout()
        key = self.kubelet.sandbox.file("admin.key", self.execute(1, "admin", "init"), 0o600)
        return self.connect(Client(self.muster, [], self._tls / "ca.pem", key), 1, 2, 3)

    def connect(self, client: Client, *nodes: int) -> Client:
        return replace(client, urls=[f"https://{self.host(node)}:7001" for node in nodes])

    def execute(self, node: int, *arguments: str) -> str:
        """Runs `muster` in a pod."""
        return run(*self.kubelet.execute(f"muster-{node}", "muster", *arguments))

    def wait_until(self, condition: Callable[[], T | None], description: str) -> T:
        def check() -> T | None:
            assert not self.kubelet.failure, repr(self.kubelet.failure)
            return condition()

        return eventually(check, description, timeout=ROLLOUT_DEADLINE)

    def statefulset(self) -> Any:
        return self.namespace.call("GET", "statefulsets/muster")

    def wait_for_status(self, **expected: int) -> None:
        """Waits until the controller has observed the latest change, and reports these numbers of pods."""

        def matches() -> bool:
            statefulset = self.statefulset()
            wanted = {**expected, "observedGeneration": statefulset["metadata"]["generation"]}
            return all(statefulset["status"].get(field, 0) == value for field, value in wanted.items())

        self.wait_until(matches, f"the StatefulSet has {expected}")

    def wait_for_rollout(self) -> None:
        count = self.statefulset()["spec"]["replicas"]
        self.wait_for_status(replicas=count, updatedReplicas=count, availableReplicas=count)

    def wait_for_denial(self, node: int, reason: str) -> None:
        """Waits until the API server has prevented the controller from deleting a pod that still exists."""
        uid = self.uid(node)

        def is_denied() -> bool:
            pod = self.namespace.objects("pods").get(f"muster-{node}", {"metadata": {}})["metadata"]
            assert pod.get("uid") == uid and "deletionTimestamp" not in pod, f"the controller deleted muster-{node}"
            events = self.namespace.objects("events?fieldSelector=reason=FailedDelete").values()
            return any(f"muster-{node} " in event["message"] and reason in event["message"] for event in events)

        self.wait_until(is_denied, f"the deletion of muster-{node} is denied")

    def controller_may_delete(self, node: int) -> bool:
        path = self.namespace.path(f"pods/muster-{node}?dryRun=All")
        status, text = self.namespace.api.request("DELETE", path, user=CONTROLLER)
        assert status == 200 or "ValidatingAdmissionPolicy" in text, text
        return status == 200

    def wait_for_exit(self, node: int) -> int:
        """Returns the exit code of a container that fails."""
        pods, name = self.kubelet.pods, f"muster-{node}"
        return self.wait_until(lambda: ((pod := pods.get(name)) and pod.exit_code) or None, f"{name} has failed")

    def uid(self, node: int) -> str:
        return str(self.namespace.call("GET", f"pods/muster-{node}")["metadata"]["uid"])

    def recreate(self, *nodes: int) -> None:
        """Deletes pods, and waits until the kubelet has admitted their replacements."""
        old = {f"muster-{node}": self.namespace.call("DELETE", f"pods/muster-{node}") for node in nodes}

        def is_replaced(name: str) -> bool:
            pod = self.kubelet.pods.get(name)
            return bool(pod and pod.manifest["metadata"]["uid"] != old[name]["metadata"]["uid"] and pod.starts)

        self.wait_until(lambda: all(map(is_replaced, old)), f"the pods {nodes} are recreated")

    def restart_container(self, node: int) -> None:
        """Restarts a container inside its pod, and waits until it is ready."""
        pod = self.kubelet.pods[f"muster-{node}"]
        self.kubelet.power_off(pod.name)
        pod.exit_code = None
        self.kubelet.power_on(pod.name)

        def is_ready() -> bool:
            assert pod.exit_code is None, f"{pod.name} exited with {pod.exit_code} after its restart"
            return pod.ready

        self.wait_until(is_ready, f"{pod.name} is ready again")

    def join(self, client: Client, node: int, replacing: int | None = None, **values: Any) -> None:
        """Adds a node to the cluster, and applies the values that create its pod."""
        command = ["replace", str(replacing)] if replacing else ["add"]
        addresses = ["--api", f"{self.host(node)}:7001", "--peer", f"{self.host(node)}:7101"]
        token = client.query("cluster", *command, str(node), *addresses, "--no-wait")["token"]
        self.namespace.create_secret("muster-join", {"token": token})
        self.apply(updateStrategy="OnDelete", **values)
        self.wait_until(lambda: node in (ids := members(client)) and replacing not in ids, f"node {node} has joined")
        self.namespace.call("DELETE", "secrets/muster-join")


def members(client: Client) -> list[int]:
    """The ids of the members. The list is empty while the membership changes."""
    status = client.call_any("ClusterService/GetStatus")
    return [] if "change" in status else sorted(int(member["nodeId"]) for member in status.get("members", []))
