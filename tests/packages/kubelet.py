"""Stands in for the scheduler, the kubelets and DNS: runs the pods of a namespace, and reports their status."""

import signal
import threading
import time
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from typing import Any

from control_plane import Namespace
from muster_harness import Process
from pod import build_container, host_name, probe_target
from processes import Argument, attempt
from sandbox import Container, Host, Image, Sandbox

RESTART_DELAY = 5


@dataclass
class Pod:
    """The state of a Pod object on its machine."""

    manifest: Any
    host: Host
    container: Container | None = None
    process: Process | None = None
    exit_code: int | None = None
    starts: int = 0
    next_start: float = 0
    next_probe: float = 0
    failed_probes: int = 0
    ready: bool = False
    reported_ready: bool | None = None
    kill_at: float | None = None

    @property
    def name(self) -> str:
        return str(self.manifest["metadata"]["name"])


@dataclass(frozen=True)
class Stop:
    """The deletion of a ready pod, with the number of other pods that were ready at that time."""

    pod: str
    others_ready: int


class Kubelet:
    def __init__(self, sandbox: Sandbox, namespace: Namespace, images: Mapping[str, Image]) -> None:
        self.sandbox = sandbox
        self.namespace = namespace
        self.images = images
        self.pods: dict[str, Pod] = {}
        self.stops: list[Stop] = []
        self.failure: BaseException | None = None
        self._powered_off: set[str] = set()
        self._lock = threading.Lock()

    @contextmanager
    def running(self) -> Iterator[None]:
        stopping = threading.Event()

        def synchronise_until_stopped() -> None:
            try:
                while not stopping.wait(0.3):
                    with self._lock:
                        self._synchronise()
            except BaseException as error:
                self.failure = error
                raise

        with ThreadPoolExecutor() as pool:
            task = pool.submit(synchronise_until_stopped)
            try:
                yield
            finally:
                stopping.set()
        task.result()

    def power_off(self, name: str) -> None:
        """Kills a container, and reports that its pod is not ready. No pod of this name starts until `power_on`."""
        with self._lock:
            self._powered_off.add(name)
            pod = self.pods[name]
            if pod.process:
                pod.process.stop(signal.SIGKILL)
            self._synchronise()

    def power_on(self, name: str) -> None:
        with self._lock:
            self._powered_off.remove(name)

    def execute(self, name: str, *command: str) -> list[Argument]:
        """The equivalent of `kubectl exec`."""
        pod = self.pods[name]
        assert pod.container and pod.process, f"{name} is not running"
        return self.sandbox.command(replace(pod.container, command=command), pod.host)

    def _synchronise(self) -> None:
        manifests = self.namespace.objects("pods")
        for name, pod in list(self.pods.items()):
            if name not in manifests or manifests[name]["metadata"]["uid"] != pod.manifest["metadata"]["uid"]:
                self._remove(pod)
        for name, manifest in manifests.items():
            pod = self.pods.get(name) or self._admit(manifest)
            if pod.process and (code := pod.process.process.poll()) is not None:
                pod.process, pod.exit_code, pod.ready = None, code, False
                pod.next_start = time.monotonic() + RESTART_DELAY
            if "deletionTimestamp" in manifest["metadata"]:
                self._terminate(pod, manifest["metadata"]["deletionGracePeriodSeconds"])
            elif pod.process:
                self._probe(pod)
            elif name not in self._powered_off and time.monotonic() >= pod.next_start:
                self._start(pod)
            self._report(pod)

    def _admit(self, manifest: Any) -> Pod:
        pod = Pod(manifest, self.sandbox.add_host())
        # The API server deletes an unscheduled pod without waiting for its kubelet.
        self._send("POST", pod, "/binding", {"metadata": {"name": pod.name}, "target": {"name": f"machine-{pod.name}"}})
        self.sandbox.set_name(host_name(manifest), pod.host.address)
        self.pods[pod.name] = pod
        return pod

    def _start(self, pod: Pod) -> None:
        """Starts the container with the current content of its Secrets. A pod whose image is unknown stays pending."""
        if image := self.images.get(pod.manifest["spec"]["containers"][0]["image"]):
            claims = self.namespace.objects("persistentvolumeclaims")
            directories = {name: claim["metadata"]["uid"] for name, claim in claims.items()}
            pod.container = build_container(self.sandbox, image, pod.manifest, self.namespace.secrets(), directories)
            pod.process = self.sandbox.start(pod.name, *self.sandbox.command(pod.container, pod.host))
            pod.starts += 1

    def _probe(self, pod: Pod) -> None:
        if time.monotonic() < pod.next_probe:
            return
        probe = pod.manifest["spec"]["containers"][0]["readinessProbe"]
        port, path = probe_target(pod.manifest, "readinessProbe")
        url = f"{probe['httpGet']['scheme']}://{pod.host.address}:{port}{path}"
        # Like a kubelet, curl offers HTTP/2 in the TLS handshake.
        result = attempt("curl", "--silent", "--fail", "--insecure", "--max-time", str(probe["timeoutSeconds"]), url)
        pod.failed_probes = 0 if result.returncode == 0 else pod.failed_probes + 1
        pod.ready = result.returncode == 0 or (pod.ready and pod.failed_probes < probe["failureThreshold"])
        pod.next_probe = time.monotonic() + probe["periodSeconds"]

    def _terminate(self, pod: Pod, grace_period: int) -> None:
        if not pod.process:
            preconditions = {"uid": pod.manifest["metadata"]["uid"]}
            self._send("DELETE", pod, "", {"gracePeriodSeconds": 0, "preconditions": preconditions})
        elif pod.kill_at is None:
            pod.kill_at = time.monotonic() + grace_period
            if pod.ready:
                self.stops.append(
                    Stop(pod.name, sum(other.ready and not other.kill_at for other in self.pods.values()))
                )
            pod.process.process.terminate()
        elif time.monotonic() >= pod.kill_at:
            pod.process.process.kill()

    def _remove(self, pod: Pod) -> None:
        if pod.process:
            pod.process.stop(signal.SIGKILL)
        self.sandbox.unplug(pod.host)
        self.sandbox.set_name(host_name(pod.manifest), None)
        del self.pods[pod.name]

    def _report(self, pod: Pod) -> None:
        if pod.ready != pod.reported_ready:
            now = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
            condition = {"type": "Ready", "status": str(pod.ready), "lastTransitionTime": now}
            status = {"phase": "Running" if pod.starts else "Pending", "conditions": [condition]}
            self._send(
                "PATCH", pod, "/status", {"metadata": {"uid": pod.manifest["metadata"]["uid"]}, "status": status}
            )
            pod.reported_ready = pod.ready

    def _send(self, method: str, pod: Pod, suffix: str, body: Any) -> None:
        """Sends a request about a pod that may have been deleted or replaced since it was listed."""
        status, text = self.namespace.api.request(method, self.namespace.path(f"pods/{pod.name}{suffix}"), body)
        assert status < 300 or status in (404, 409) or "metadata.uid" in text, f"{method} {pod.name}{suffix}: {text}"
