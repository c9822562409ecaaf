"""A Kubernetes control plane on loopback: etcd, the API server, and the StatefulSet controller."""

import base64
import http.client
import json
import secrets
import ssl
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from cert_manager import Secrets
from muster_harness import Process, eventually
from processes import Argument

PORT = 6443
ETCD = "http://127.0.0.1:2379"
ETCD_PEER = "http://127.0.0.1:2380"


class ControlPlane:
    def __init__(self, directory: Path, cleanup: ExitStack) -> None:
        self.kubeconfig = directory / "kubeconfig"
        self._token = secrets.token_hex()
        self._ca = directory / "apiserver.crt"
        tokens, key = directory / "tokens.csv", directory / "service-accounts.key"
        tokens.write_text(f"{self._token},admin,admin,system:masters\n")
        signer = ec.generate_private_key(ec.SECP256R1())
        key.write_bytes(signer.private_bytes(Encoding.PEM, PrivateFormat.TraditionalOpenSSL, NoEncryption()))
        self._write_kubeconfig()

        def start(program: str, *arguments: Argument) -> Process:
            process = Process([program, *arguments], directory / f"{program}.log")
            cleanup.callback(process.close)
            return process

        start(
            "etcd",
            *[f"--data-dir={directory}/etcd", f"--listen-client-urls={ETCD}", f"--advertise-client-urls={ETCD}"],
            *[f"--listen-peer-urls={ETCD_PEER}", f"--initial-advertise-peer-urls={ETCD_PEER}"],
            f"--initial-cluster=default={ETCD_PEER}",
        )
        server = start(
            "kube-apiserver",
            *[f"--etcd-servers={ETCD}", f"--cert-dir={directory}", f"--secure-port={PORT}"],
            *["--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none"],
            *[f"--token-auth-file={tokens}", "--authorization-mode=RBAC", "--service-cluster-ip-range=10.78.0.0/24"],
            *[f"--service-account-key-file={key}", f"--service-account-signing-key-file={key}"],
            f"--service-account-issuer=https://127.0.0.1:{PORT}",
            # The cache needs progress notifications that the etcd of conda-forge does not send.
            "--watch-cache=false",
            # These plugins depend on controllers that do not run here.
            "--disable-admission-plugins=ServiceAccount,StorageObjectInUseProtection",
        )

        def is_ready() -> bool:
            server.assert_running()
            try:
                return self.request("GET", "/readyz")[0] == 200
            except OSError:
                return False

        eventually(is_ready, "the API server is ready")
        start(
            "kube-controller-manager",
            *[f"--kubeconfig={self.kubeconfig}", "--secure-port=0", "--leader-elect=false"],
            *["--controllers=statefulset", "--use-service-account-credentials"],
        )

    def _write_kubeconfig(self) -> None:
        cluster = {"server": f"https://127.0.0.1:{PORT}", "certificate-authority": str(self._ca)}
        config = {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "test", "cluster": cluster}],
            "users": [{"name": "admin", "user": {"token": self._token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "admin"}}],
            "current-context": "test",
        }
        self.kubeconfig.write_text(json.dumps(config))
        self.kubeconfig.chmod(0o600)

    def request(self, method: str, path: str, body: Any = None, user: str | None = None) -> tuple[int, str]:
        context = ssl.create_default_context(cafile=self._ca)
        connection = http.client.HTTPSConnection("127.0.0.1", PORT, timeout=60, context=context)
        media_type = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"authorization": f"Bearer {self._token}", "content-type": media_type}
        if user:
            headers["impersonate-user"] = user
        try:
            connection.request(method, path, None if body is None else json.dumps(body), headers)
            response = connection.getresponse()
            return response.status, response.read().decode()
        finally:
            connection.close()

    def call(self, method: str, path: str, body: Any = None) -> Any:
        """Returns the response to a request that must succeed."""
        status, text = self.request(method, path, body)
        assert status < 300, f"{method} {path} returned {status}: {text}"
        return json.loads(text)


class Namespace:
    def __init__(self, api: ControlPlane, name: str) -> None:
        self.api = api
        self.name = name
        api.call("POST", "/api/v1/namespaces", {"metadata": {"name": name}})

    def path(self, resource: str) -> str:
        """The URL path of a resource such as `pods` or `pods/muster-1`."""
        group = "apis/apps/v1" if resource.startswith("statefulsets") else "api/v1"
        return f"/{group}/namespaces/{self.name}/{resource}"

    def call(self, method: str, resource: str, body: Any = None) -> Any:
        return self.api.call(method, self.path(resource), body)

    def objects(self, resource: str) -> dict[str, Any]:
        return {item["metadata"]["name"]: item for item in self.call("GET", resource)["items"]}

    def create_secret(self, name: str, data: dict[str, str]) -> None:
        self.call("POST", "secrets", {"metadata": {"name": name}, "stringData": data})

    def secrets(self) -> Secrets:
        return {
            name: {key: base64.b64decode(value).decode() for key, value in secret["data"].items()}
            for name, secret in self.objects("secrets?fieldSelector=type=Opaque").items()
        }
