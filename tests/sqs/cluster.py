"""Three real nodes that serve SQS and require credentials."""

import secrets
from pathlib import Path

import muster_harness
from muster_harness import Process, environment, run_cli

SETTINGS = '[identity]\nrequired = true\n[sqs]\nsecret_file = "sqs-secret"\n'


def start_client(directory: Path, *command: str | Path, **variables: str) -> Process:
    return Process(command, directory / "client.log", cwd=directory, env=environment(**variables))


class Cluster(muster_harness.Cluster):
    def __init__(self, directory: Path, settings: str = "", tls: bool = False, arguments: tuple[str, ...] = ()) -> None:
        settings = SETTINGS + settings + "\n[tls]" * tls
        super().__init__(directory, 3, settings, listeners=("metrics", "sqs"), arguments=arguments)
        self.sqs_ports = self.ports["sqs"]
        self.ca = str(directory / "tls" / "ca.pem") if tls else None
        (directory / "sqs-secret").touch(0o600)
        (directory / "sqs-secret").write_text(secrets.token_hex(32))
        if self.ca:
            self.variables["MUSTER_CA"] = self.ca
            run_cli(directory, "tls", "init")
            for node in self.ids:
                run_cli(directory, "tls", "issue", node, "--host", "127.0.0.1")

    def set_up(self) -> None:
        super().set_up()
        self.create_admin_key()

    def start_stopped_nodes(self) -> None:
        self.start(*(node for node in self.ids if node not in self.nodes))
        self.wait_until_ready()

    def endpoint(self, node: int) -> str:
        return self.url(node, "sqs")

    def follower(self) -> int:
        return self.leader() % 3 + 1
