"""Renders the Helm chart, and turns its StatefulSet into containers as a kubelet would."""

import json
import os
from dataclasses import replace
from pathlib import Path
from subprocess import CompletedProcess
from typing import Any

import yaml

import cert_manager
from cluster import Cluster, Node
from processes import REPOSITORY, attempt
from sandbox import Image, Mount, Sandbox

CHART = REPOSITORY / "packaging/helm/muster"
NAMESPACE = "jobs"
SERVICE = f"muster.{NAMESPACE}.svc.cluster.local"
CERT_MANAGER = {"image": {"repository": "localhost/muster"}, "tls": {"certManager": {"enabled": True}}}
EXISTING_SECRET = {"image": {"repository": "localhost/muster"}, "tls": {"existingSecret": "muster-tls"}}


def template(values: Any) -> CompletedProcess[str]:
    return attempt("helm", "template", "muster", CHART, "--namespace", NAMESPACE, "-f", "-", stdin=json.dumps(values))


def render(values: Any) -> list[Any]:
    result = template(values)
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
        return {ordinal: self._pod(spec, ordinal) for ordinal in range(first, first + spec["replicas"])}

    def _pod(self, spec: Any, ordinal: int) -> Node:
        pod, name = spec["template"]["spec"], f"muster-{ordinal}"
        [container], security = pod["containers"], pod["securityContext"]
        assert container["image"] == self.image.name
        # The sandbox has no supplementary groups.
        assert security["fsGroup"] == security["runAsGroup"]

        volumes = {volume["name"]: self._secret_volume(volume, security["fsGroup"]) for volume in pod["volumes"]}
        for claim in (claim["metadata"]["name"] for claim in spec["volumeClaimTemplates"]):
            volumes[claim] = self.sandbox.directory / f"{claim}-{name}"
            (volumes[claim] / "lost+found").mkdir(mode=0o700, parents=True, exist_ok=True)
            os.chown(volumes[claim], 0, security["fsGroup"])
            volumes[claim].chmod(0o2775)
        mounts = {
            mount["mountPath"]: Mount(volumes[mount["name"]], writable=not mount.get("readOnly"))
            for mount in container["volumeMounts"]
        }
        variables = {variable["name"]: self._value(variable, ordinal) for variable in container["env"]}
        environment = {name: value for name, value in variables.items() if value is not None}
        process = replace(
            self.image.defaults,
            command=[*container.get("command", self.image.entrypoint), *container["args"]],
            user=security["runAsUser"],
            group=security["runAsGroup"],
            environment={**self.image.defaults.environment, **environment},
            mounts=mounts,
        )
        host = f"{name}.{spec['serviceName']}.{NAMESPACE}.svc.cluster.local"
        return Node(host, process, volumes["config"] / "cluster.toml", *self.probe("readinessProbe"))

    def probe(self, name: str) -> tuple[int, str]:
        """The port and the path of a probe."""
        [container] = find(self.objects, "StatefulSet")["spec"]["template"]["spec"]["containers"]
        ports = {port["name"]: port["containerPort"] for port in container["ports"]}
        return ports[container[name]["httpGet"]["port"]], container[name]["httpGet"]["path"]

    def _value(self, variable: Any, ordinal: int) -> str | None:
        match variable:
            case {"value": str(value)}:
                return value
            case {"valueFrom": {"fieldRef": {"fieldPath": "metadata.labels['apps.kubernetes.io/pod-index']"}}}:
                return str(ordinal)
            case {"valueFrom": {"secretKeyRef": {"name": name, "key": key, "optional": True}}}:
                return self.secrets.get(name, {}).get(key)
        raise AssertionError(f"unsupported variable {variable}")

    def _secret_volume(self, volume: Any, group: int) -> Path:
        if "secret" in volume:
            mode, files = volume["secret"]["defaultMode"], self.secrets[volume["secret"]["secretName"]]
        else:
            mode = volume["projected"]["defaultMode"]
            sources = [source["secret"] for source in volume["projected"]["sources"]]
            files = {item["path"]: self.secrets[s["name"]][item["key"]] for s in sources for item in s["items"]}
        # A kubelet links each file to a hidden directory.
        directory = self.sandbox.path(volume["name"])
        (directory / "..data").mkdir(parents=True)
        for name, text in files.items():
            file = directory / "..data" / name
            file.write_text(text)
            os.chown(file, 0, group)
            file.chmod(mode)
            (directory / name).symlink_to(f"..data/{name}")
        return directory
