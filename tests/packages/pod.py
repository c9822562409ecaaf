"""Translates a Pod object into a container of the sandbox."""

import os
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

from cert_manager import Secrets
from sandbox import Container, Image, Mount, Sandbox

POD_INDEX = "apps.kubernetes.io/pod-index"


def host_name(pod: Any) -> str:
    return f"{pod['metadata']['name']}.{pod['spec']['subdomain']}.{pod['metadata']['namespace']}.svc.cluster.local"


def probe_target(pod: Any, probe: str) -> tuple[int, str]:
    """The port and the path of a probe."""
    [container] = pod["spec"]["containers"]
    ports = {port["name"]: port["containerPort"] for port in container["ports"]}
    return ports[container[probe]["httpGet"]["port"]], container[probe]["httpGet"]["path"]


def build_container(sandbox: Sandbox, image: Image, pod: Any, secrets: Secrets, claims: Mapping[str, str]) -> Container:
    """Creates the pod's volumes. `claims` maps the name of each claim to the name of its directory."""
    [container], security = pod["spec"]["containers"], pod["spec"]["securityContext"]
    group = security["fsGroup"]
    # The sandbox has no supplementary groups.
    assert security["runAsGroup"] == group

    volumes = {}
    for volume in pod["spec"]["volumes"]:
        if claim := volume.get("persistentVolumeClaim"):
            volumes[volume["name"]] = persistent_volume(sandbox.directory / claims[claim["claimName"]], group)
        else:
            volumes[volume["name"]] = secret_volume(sandbox.path(volume["name"]), volume, secrets, group)
    variables = {variable["name"]: variable_value(variable, pod, secrets) for variable in container["env"]}
    environment = {name: value for name, value in variables.items() if value is not None}
    return replace(
        image.defaults,
        command=[*container.get("command", image.entrypoint), *container.get("args", [])],
        user=security["runAsUser"],
        group=group,
        environment={**image.defaults.environment, **environment},
        mounts={
            mount["mountPath"]: Mount(volumes[mount["name"]], writable=not mount.get("readOnly"))
            for mount in container["volumeMounts"]
        },
    )


def variable_value(variable: Any, pod: Any, secrets: Secrets) -> str | None:
    match variable:
        case {"value": str(value)}:
            return value
        case {"valueFrom": {"fieldRef": {"fieldPath": path}}} if path == f"metadata.labels['{POD_INDEX}']":
            return str(pod["metadata"]["labels"][POD_INDEX])
        case {"valueFrom": {"secretKeyRef": {"name": name, "key": key, "optional": True}}}:
            return secrets.get(name, {}).get(key)
    raise AssertionError(f"unsupported variable {variable}")


def persistent_volume(directory: Path, group: int) -> Path:
    (directory / "lost+found").mkdir(mode=0o700, parents=True, exist_ok=True)
    os.chown(directory, 0, group)
    directory.chmod(0o2775)
    return directory


def secret_volume(directory: Path, volume: Any, secrets: Secrets, group: int) -> Path:
    if spec := volume.get("secret"):
        sources = [{**spec, "name": spec["secretName"]}]
    else:
        spec = volume["projected"]
        sources = [source["secret"] for source in spec["sources"]]
    # A kubelet links each file to a hidden directory.
    (directory / "..data").mkdir(parents=True)
    for source in sources:
        data = secrets[source["name"]]
        for item in source.get("items") or [{"key": key, "path": key} for key in data]:
            file = directory / "..data" / item["path"]
            file.write_text(data[item["key"]])
            os.chown(file, 0, group)
            file.chmod(spec["defaultMode"])
            (directory / item["path"]).symlink_to(f"..data/{item['path']}")
    return directory
