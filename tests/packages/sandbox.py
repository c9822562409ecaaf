"""Stands in for a container runtime, with network namespaces, bind mounts and chroot."""

import itertools
import json
import os
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path

from muster_harness import Process
from processes import Argument, run

# The tests themselves have this address on the bridge.
GATEWAY = "10.77.0.1"
# An address on the bridge that no host has, so connections to it time out.
UNUSED_ADDRESS = "10.77.0.254"
HOSTS = Path("/etc/hosts")

_numbers = itertools.count(2)


@dataclass(frozen=True)
class Mount:
    source: Path
    writable: bool = False


@dataclass(frozen=True)
class Container:
    """How to run a process. The root directory is always read-only."""

    root: Path
    command: Sequence[str]
    user: int
    group: int
    directory: str = "/"
    environment: Mapping[str, str] = field(default_factory=dict)
    mounts: Mapping[str, Mount] = field(default_factory=dict)


@dataclass(frozen=True)
class Image:
    name: str
    entrypoint: list[str]
    defaults: Container

    @staticmethod
    def unpack(archive: Path, directory: Path) -> "Image":
        run("tar", "--extract", "--file", archive, "--directory", directory)

        def blob(descriptor: dict[str, str]) -> Path:
            return directory / "blobs" / descriptor["digest"].replace(":", "/")

        [entry] = json.loads((directory / "index.json").read_text())["manifests"]
        manifest = json.loads(blob(entry).read_text())
        root = directory / "root"
        root.mkdir()
        for layer in manifest["layers"]:
            run("tar", "--extract", "--numeric-owner", "--file", blob(layer), "--directory", root)
        config = json.loads(blob(manifest["config"]).read_text())["config"]
        user, group = map(int, config["User"].split(":"))
        environment = dict(variable.split("=", 1) for variable in config["Env"])
        defaults = Container(root, config["Entrypoint"] + config["Cmd"], user, group, config["WorkingDir"], environment)
        return Image(entry["annotations"]["org.opencontainers.image.ref.name"], config["Entrypoint"], defaults)


@dataclass(frozen=True)
class Host:
    """A network namespace on the bridge."""

    namespace: str
    address: str


class Sandbox:
    """One test's bridge, hosts, names, mounts and processes."""

    def __init__(self, directory: Path, cleanup: ExitStack) -> None:
        assert os.environ.get("MUSTER_ISOLATED"), "run these tests with scripts/test-packages"
        self.directory = directory
        self._cleanup = cleanup
        self._names = {"localhost": "127.0.0.1"}
        self._paths = itertools.count(1)
        self.set_name("localhost", "127.0.0.1")
        run("ip", "link", "add", "bridge0", "address", "02:00:00:00:00:01", "up", "type", "bridge")
        cleanup.callback(run, "ip", "link", "delete", "bridge0")
        run("ip", "address", "add", f"{GATEWAY}/24", "dev", "bridge0")

    def path(self, name: str) -> Path:
        """Returns a path that is not in use."""
        return self.directory / f"{next(self._paths)}-{name}"

    def file(self, name: str, text: str, mode: int = 0o644) -> Path:
        path = self.path(name)
        path.write_text(text)
        path.chmod(mode)
        return path

    def add_host(self) -> Host:
        """Creates a host with an address that no earlier host had."""
        number = next(_numbers)
        host = Host(f"host{number}", f"10.77.0.{number}")
        run("ip", "netns", "add", host.namespace)
        run("ip", "link", "add", host.namespace, "type", "veth", "peer", "eth0", "netns", host.namespace)
        run("ip", "link", "set", host.namespace, "master", "bridge0", "up")
        commands = f"link set lo up\nlink set eth0 up\naddress add {host.address}/24 dev eth0\n"
        run("ip", "-netns", host.namespace, "-batch", "-", stdin=commands)
        return host

    def unplug(self, host: Host) -> None:
        run("ip", "link", "delete", host.namespace)

    def set_name(self, name: str, address: str | None) -> None:
        """Updates the hosts file that the tests and, by default, all containers share."""
        self._names[name] = address or ""
        text = "".join(f"{ip} {host}\n" for host, ip in self._names.items() if ip)
        # Overwrite it without truncating, so that a concurrent lookup never reads an empty file.
        with HOSTS.open("r+") as file:
            file.write(text.ljust(4000, "\n"))

    def command(self, container: Container, host: Host | None = None) -> list[Argument]:
        """Sets up the container's mounts, and returns the command line that runs it."""
        root = self.path("root")
        run("cp", "--archive", "--link", container.root, root)
        system = {"/etc/hosts": Mount(HOSTS), "/proc": Mount(Path("/proc"))}
        devices = {device: Mount(Path(device), writable=True) for device in ["/dev/null", "/dev/urandom"]}
        mounts = {root / target[1:]: mount for target, mount in (system | devices | dict(container.mounts)).items()}
        for target, mount in mounts.items():
            target.parent.mkdir(parents=True, exist_ok=True)
            if mount.source.is_dir():
                target.mkdir(exist_ok=True)
            elif not target.exists():
                target.touch()
        for target, mount in ({root: Mount(root)} | mounts).items():
            run("mount", "--bind", "--options", "rw" if mount.writable else "ro", mount.source, target)
        self._cleanup.callback(run, "umount", "--lazy", root)
        return [
            *["env", "-i", *(f"{name}={value}" for name, value in container.environment.items())],
            *["/usr/bin/nsenter", f"--root={root}", f"--wd={root}{container.directory}"],
            *[f"--setuid={container.user}", f"--setgid={container.group}"],
            *([f"--net=/run/netns/{host.namespace}"] if host else []),
            *container.command,
        ]

    def start(self, name: str, *command: Argument) -> Process:
        process = Process(command, self.path(f"{name}.log"))
        self._cleanup.callback(process.close)
        return process

    def start_balancer(self, frontends: Mapping[str, Sequence[str]], check: str = "") -> None:
        """Forwards TCP from each frontend address to its backends. `check` is the path of a health check."""
        lines = ["global", "maxconn 200", "defaults", "mode tcp", "option redispatch 1"]
        lines += ["timeout connect 1s", "timeout client 5m", "timeout server 5m"]
        if check:
            lines += [f"option httpchk GET {check}", "default-server check port 7201 inter 500ms fall 2 rise 1"]
        for number, (frontend, backends) in enumerate(frontends.items()):
            lines += [f"listen frontend{number}", f"bind {frontend}"]
            lines += [f"server backend{index} {backend}" for index, backend in enumerate(backends)]
        self.start("haproxy", "haproxy", "-db", "-f", self.file("haproxy.cfg", "\n".join(lines) + "\n"))
