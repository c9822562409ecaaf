"""Installs each package and runs a job through it."""

import gzip
import json
import os
import re
import signal
import socket
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any
from urllib.request import Request, urlopen

import pytest

from processes import DEADLINE, Argument, attempt, run
from sandbox import Container, Image, Mount, Sandbox
from sqs import CREATE_KEY, SqsClient, create_secret

Record = Callable[[str, object], None]
UNIT = "lib/systemd/system/muster.service"


@contextmanager
def measure(packages: Path, pattern: str, record: Record) -> Iterator[Path]:
    [package] = packages.glob(pattern)
    started = time.monotonic()
    yield package
    size, seconds = package.stat().st_size / 2**20, time.monotonic() - started
    record(package.name, f"{size:.1f} MiB, {seconds:.1f} s from install to first job")


def run_echo_job(muster: Path, *options: str) -> None:
    result = attempt(muster, "job", "enqueue", "echo", "--payload", '"marker"', "--wait", "--timeout", "100s", *options)
    assert result.returncode == 0 and "marker" in result.stderr, result.stderr


def run_dev_cluster(sandbox: Sandbox, muster: Path) -> None:
    sandbox.start("dev", muster, "dev").wait_for_log("Muster is running")
    run_echo_job(muster)


def test_checksums_cover_all_packages(packages: Path) -> None:
    checked = run("env", "--chdir", packages, "sha256sum", "--check", "--strict", "SHA256SUMS")
    assert [checked.count(f"{suffix}: OK") for suffix in (".tar.gz", ".deb", ".oci.tar", ".whl")] == [1, 1, 1, 1]


def test_tarball(sandbox: Sandbox, packages: Path, record_property: Record) -> None:
    with measure(packages, "*.tar.gz", record_property) as archive:
        run("tar", "-xzf", archive, "-C", sandbox.directory, "--strip-components=1", "--no-overwrite-dir")
        run_dev_cluster(sandbox, sandbox.directory / "bin/muster")
    assert "ExecStart=/usr/local/bin/muster " in (sandbox.directory / UNIT).read_text()


def test_man_page_and_completions(muster: Path) -> None:
    share = muster.parents[1] / "share"
    source = gzip.decompress((share / "man/man1/muster.1.gz").read_bytes()).decode()
    page = attempt("groff", "-Kutf8", "-man", "-ww", "-Tutf8", "-P-cbou", stdin=source)
    assert page.stderr == ""
    for text in ["muster cluster token create", "--payload", "--key-file", "/etc/muster/cluster.toml"]:
        assert text in page.stdout
    assert page.stdout.count("--no-discovery") == 1
    complete = 'source "$0"; COMP_WORDS=(muster clu); COMP_CWORD=1; _muster muster clu muster; echo "${COMPREPLY[@]}"'
    assert run("bash", "-c", complete, share / "bash-completion/completions/muster") == "cluster\n"


def test_wheel(sandbox: Sandbox, packages: Path, record_property: Record) -> None:
    environment = sandbox.path("venv")
    run(sys.executable, "-m", "venv", "--without-pip", environment)
    with measure(packages, "*.whl", record_property) as wheel:
        pip: list[Argument] = [sys.executable, "-m", "pip", "--python", environment / "bin/python"]
        run(*pip, "install", "--no-index", "--find-links", wheel.parent, "muster-jobs-server")
        run_dev_cluster(sandbox, environment / "bin/muster")
    is_portable = not foreign_libraries(environment / "bin/muster")
    assert ("-py3-none-manylinux_" in wheel.name) == is_portable


def test_image(sandbox: Sandbox, packages: Path, muster: Path, record_property: Record) -> None:
    buildah: list[Argument] = ["buildah", "--root", sandbox.path("storage"), "--runroot", sandbox.path("run")]
    buildah += ["--storage-driver", "vfs"]
    host = sandbox.add_host()
    with measure(packages, "*.oci.tar", record_property) as archive:
        container = run(*buildah, "from", "--quiet", f"oci-archive:{archive}").strip()
        enter = ["nsenter", f"--net=/run/netns/{host.namespace}"]
        command = ["run", "--isolation", "chroot", container, "muster", "dev", "--insecure-public"]
        sandbox.start("buildah", *enter, *buildah, *command).wait_for_log("Muster is running")
        run_echo_job(muster, "--address", f"{host.address}:7001")
    SqsClient("AWS_ACCESS_KEY_ID=test\nAWS_SECRET_ACCESS_KEY=test").round_trip(f"http://{host.address}:7401")


def test_image_has_no_shell_and_no_root_user(image: Image) -> None:
    root = image.defaults.root
    assert {str(path.relative_to(root)) for path in root.glob("**/*bin/*")} == {"usr/bin/muster", "usr/bin/sleep"}
    assert image.defaults.user != 0 and image.defaults.group != 0


def foreign_libraries(muster: Path) -> list[str]:
    """The libraries outside the system directories, which only a development build needs."""
    return re.findall(r"=> (?!/lib|/usr/lib)(\S+)", run("ldd", muster))


class Debian:
    """A minimal system in a directory."""

    def __init__(self, sandbox: Sandbox, muster: Path) -> None:
        self.sandbox = sandbox
        self.root = sandbox.path("debian")
        self.root.mkdir()
        run("tar", "--extract", "--numeric-owner", "--file", os.environ["MUSTER_DEBIAN_ROOT"], "-C", self.root)
        if libraries := foreign_libraries(muster):
            run("cp", *libraries, self.root / "usr/local/lib")
            self.run("ldconfig")

    def run(self, *command: str) -> str:
        return run("chroot", self.root, "env", "PATH=/usr/sbin:/usr/bin:/sbin:/bin", *command)

    def install(self, package: Path) -> None:
        run("cp", package, self.root / "tmp/muster.deb")
        self.run("dpkg", "--install", "/tmp/muster.deb")

    def setting(self, name: str) -> list[str]:
        return re.findall(rf"^{name}=(.*)$", (self.root / UNIT).read_text(), re.MULTILINE)

    def service(self) -> Container:
        """The process that the installed unit describes, with only its writable paths."""
        variables = (self.root / self.setting("EnvironmentFile")[0][1:]).read_text()
        paths = [f"/var/lib/{self.setting('StateDirectory')[0]}", self.setting("ReadWritePaths")[0].lstrip("-")]
        return Container(
            self.root,
            self.setting("ExecStart")[0].split(),
            user=int(self.run("id", "-u", *self.setting("User"))),
            group=int(self.run("getent", "group", *self.setting("Group")).split(":")[2]),
            environment=dict(re.findall(r"^(\w+)=(.*)$", variables, re.MULTILINE)),
            mounts={path: Mount(self.root / path[1:], writable=True) for path in paths},
        )


@pytest.fixture
def debian(sandbox: Sandbox, muster: Path) -> Debian:
    return Debian(sandbox, muster)


def run_polled_job(muster: Path) -> str:
    """Enqueues a job, completes it as a polling worker, and returns its id."""

    def call(method: str, **request: object) -> Any:
        url = f"http://127.0.0.1:7001/muster.v1.WorkerService/{method}"
        headers = {"content-type": "application/json"}
        with urlopen(Request(url, json.dumps(request).encode(), headers), timeout=DEADLINE) as response:
            return json.load(response)

    job = run(muster, "job", "enqueue", "polled", "--timeout", "100s").strip()
    [leased] = call("FetchJobs", kinds=[{"kind": "polled"}])["jobs"]
    call("ReportAttempt", report={"jobId": job, "fence": leased["fence"], "succeeded": {}})
    run(muster, "job", "wait", job)
    return job


def test_debian_package_has_a_changelog_and_a_maintainer_address(packages: Path, tmp_path: Path) -> None:
    [package] = packages.glob("*.deb")
    maintainer = run("dpkg-deb", "--field", package, "Maintainer")
    assert re.fullmatch(r".+ <\S+@\S+>\n", maintainer)
    run("dpkg-deb", "--extract", package, tmp_path)
    documents = tmp_path / "usr/share/doc/muster"
    entry = attempt("dpkg-parsechangelog", "--file", documents / "changelog.gz")
    assert (entry.returncode, entry.stderr) == (0, "")
    fields = run("dpkg-deb", "--field", package, "Version", "Maintainer")
    assert set(fields.splitlines()) <= set(entry.stdout.splitlines())
    assert run("zcat", documents / "NEWS.gz").startswith("# Changelog")


def test_debian_package(debian: Debian, packages: Path, muster: Path, record_property: Record) -> None:
    sandbox = debian.sandbox
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.bind(str(debian.root / "run/notify"))
        (debian.root / "run/notify").chmod(0o666)
        systemd.settimeout(DEADLINE)
        with measure(packages, "*.deb", record_property) as package:
            debian.install(package)
            service = debian.service()
            service = replace(service, environment={**service.environment, "NOTIFY_SOCKET": "/run/notify"})
            node = sandbox.start("service", *sandbox.command(service))
            assert debian.setting("Type") == ["notify"] and b"READY=1" in systemd.recv(100)
            job = run_polled_job(muster)
        assert node.stop() == 0

        # An upgrade keeps the edited configuration and the data.
        config = debian.root / "etc/muster/cluster.toml"
        config.write_text(config.read_text().replace("127.0.0.1:7201", "127.0.0.1:7299"))
        debian.install(package)
        assert "7299" in config.read_text()
        node = sandbox.start("service", *sandbox.command(service))
        run(muster, "job", "wait", job, "--timeout", "100s")
        assert node.stop() == 0

    modes = debian.run("stat", "--format", "%U:%G %a", "/etc/muster", "/etc/muster/tls", "/var/lib/muster")
    assert modes.splitlines() == ["root:muster 750", "muster:muster 750", "muster:muster 750"]
    debian.run("dpkg", "--purge", "muster")
    assert not (debian.root / "usr/bin/muster").exists()
    assert any((debian.root / "var/lib/muster/local").iterdir())


def system_calls(names: str) -> set[str]:
    """Expands systemd's groups of system calls."""
    calls = set()
    for name in names.split():
        if name.startswith("@"):
            members = run("systemd-analyze", "syscall-filter", name).splitlines()[1:]
            calls |= system_calls(" ".join(member for member in members if "#" not in member))
        else:
            calls.add(name)
    return calls


def test_unit_is_hardened_and_permits_what_the_node_does(debian: Debian, packages: Path, muster: Path) -> None:
    debian.install(*packages.glob("*.deb"))
    run("systemd-analyze", "security", "--offline=yes", "--threshold=20", debian.root / UNIT)
    # `verify` needs the targets that the unit depends on.
    run("cp", "--archive", "--no-clobber", "/lib/systemd/system", debian.root / "lib/systemd")
    verified = attempt("systemd-analyze", "verify", "--man=no", f"--root={debian.root}", "muster.service")
    assert verified.returncode == 0 and "muster" not in verified.stderr, verified.stderr

    sandbox, service = debian.sandbox, debian.service()
    # Uncomment the SQS settings, so that the trace includes that listener.
    config = debian.root / "etc/muster/cluster.toml"
    config.write_text(re.sub(r"^# (?=\w+ = |\[)", "", config.read_text(), flags=re.MULTILINE))
    create_secret(debian.root / "etc/muster/sqs-secret", service.group)
    trace = sandbox.path("trace")
    node = sandbox.start("strace", "strace", "--follow-forks", "--output", trace, *sandbox.command(service))
    run_polled_job(muster)
    SqsClient(run(muster, *CREATE_KEY)).round_trip("http://127.0.0.1:7401")
    os.kill(int(trace.read_text().split()[0]), signal.SIGTERM)
    assert node.wait() == 0

    text = trace.read_text().split(f'execve("{service.command[0]}"')[1]
    used = set(re.findall(r"^\d+ +(\w+)\(", text, re.MULTILINE))
    allowed, denied = debian.setting("SystemCallFilter")
    assert "fdatasync" in used
    assert used - (system_calls(allowed) - system_calls(denied.lstrip("~"))) == set()
    assert set(re.findall(r" socket\((\w+)", text)) <= set(debian.setting("RestrictAddressFamilies")[0].split())
    assert "PROT_WRITE|PROT_EXEC" not in text
