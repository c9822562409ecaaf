"""Renders the Helm chart, and turns its StatefulSet into containers as a kubelet would."""

import json
from pathlib import Path
from subprocess import CompletedProcess
from typing import Any

import yaml

import cert_manager
from cluster import Cluster, Node
from pod import POD_INDEX, build_container, host_name, probe_target
from processes import REPOSITORY, attempt
from sandbox import Image, Sandbox

CHART = REPOSITORY / "packaging/helm/muster"
NAMESPACE = "jobs"
SERVICE = f"muster.{NAMESPACE}.svc.cluster.local"
CERT_MANAGER = {"image": {"repository": "localhost/muster"}, "tls": {"certManager": {"enabled": True}}}
EXISTING_SECRET = {"image": {"repository": "localhost/muster"}, "tls": {"existingSecret": "muster-tls"}}


def template(values: Any, *options: str, chart: Path = CHART) -> CompletedProcess[str]:
    arguments = ["--namespace", NAMESPACE, "--values", "-", *options]
    return attempt("helm", "template", "muster", chart, *arguments, stdin=json.dumps(values))


def render(values: Any, *options: str, chart: Path = CHART) -> list[Any]:
    result = template(values, *options, chart=chart)
    assert result.returncode == 0, result.stderr
    return [item for item in yaml.safe_load_all(result.stdout) if item]


def find(objects: list[Any], kind: str, name: str = "muster") -> Any:
    [found] = [item for item in objects if (item["kind"], item["metadata"]["name"]) == (kind, name)]
    return found


class Release:
    """The Secrets and persistent volumes of one installation, which outlive its pods and upgrades."""

    def __init__(self, sandbox: Sandbox, image: Image) -> None:
        self.sandbox = sandbox
        self.image = image
        self.secrets: cert_manager.Secrets = {}
        self.objects: list[Any] = []

    def install(self, values: Any) -> Cluster:
        nodes = self.apply(values)
        return Cluster(self.sandbox, nodes, nodes[min(nodes)].container.mounts["/etc/muster/tls"].source / "ca.pem")

    def apply(self, values: Any) -> dict[int, Node]:
        """Returns the pods that the StatefulSet would now create."""
        self.objects = render(values)
        cert_manager.reconcile(self.objects, self.secrets)
        self.secrets["muster-config"] = find(self.objects, "Secret", "muster-config")["stringData"]
        spec = find(self.objects, "StatefulSet")["spec"]
        first = spec["ordinals"]["start"]
        return {ordinal: self._node(spec, ordinal) for ordinal in range(first, first + spec["replicas"])}

    def _node(self, spec: Any, ordinal: int) -> Node:
        name, template = f"muster-{ordinal}", spec["template"]["spec"]
        assert template["containers"][0]["image"] == self.image.name
        [volume] = (claim["metadata"]["name"] for claim in spec["volumeClaimTemplates"])
        claim = f"{volume}-{name}"
        volumes = [*template["volumes"], {"name": volume, "persistentVolumeClaim": {"claimName": claim}}]
        pod = {
            "metadata": {"name": name, "namespace": NAMESPACE, "labels": {POD_INDEX: str(ordinal)}},
            "spec": {**template, "subdomain": spec["serviceName"], "volumes": volumes},
        }
        container = build_container(self.sandbox, self.image, pod, self.secrets, {claim: claim})
        config = container.mounts["/etc/muster/config"].source / "cluster.toml"
        return Node(host_name(pod), container, config, *self.probe("readinessProbe"))

    def probe(self, name: str) -> tuple[int, str]:
        """The port and the path of a probe."""
        return probe_target(find(self.objects, "StatefulSet")["spec"]["template"], name)
