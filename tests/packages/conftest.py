import os
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from chart import Release
from compose import Compose
from processes import run
from sandbox import Image, Sandbox


@pytest.fixture(scope="session", autouse=True)
def clean_environment(tmp_path_factory: pytest.TempPathFactory) -> None:
    """Hides the caller's contexts and keys, and leaves the checkout."""
    home = tmp_path_factory.mktemp("home")
    kept = {"MUSTER_PACKAGES", "MUSTER_DEBIAN_ROOT", "MUSTER_CARGO_ROOT", "MUSTER_ISOLATED", "MUSTER_RELEASE_0_3"}
    for name in os.environ.keys() - kept - {"PATH", "PYTEST_CURRENT_TEST"}:
        del os.environ[name]
    os.environ.update(HOME=str(home), TMPDIR=str(home))
    os.chdir(home)
    os.umask(0o022)


@pytest.fixture(scope="session")
def packages() -> Path:
    return Path(os.environ["MUSTER_PACKAGES"])


@pytest.fixture(scope="session")
def muster(packages: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The binary from the tarball."""
    [archive], prefix = packages.glob("*.tar.gz"), tmp_path_factory.mktemp("tarball")
    run("tar", "--extract", "--file", archive, "--directory", prefix, "--strip-components", "1")
    return prefix / "bin/muster"


@pytest.fixture(scope="session")
def image(packages: Path, tmp_path_factory: pytest.TempPathFactory) -> Image:
    [archive] = packages.glob("*.oci.tar")
    return Image.unpack(archive, tmp_path_factory.mktemp("image"))


@pytest.fixture
def sandbox(tmp_path: Path) -> Iterator[Sandbox]:
    with ExitStack() as cleanup:
        yield Sandbox(tmp_path, cleanup)


@pytest.fixture
def compose(sandbox: Sandbox, image: Image) -> Compose:
    return Compose(sandbox, image)


@pytest.fixture
def release(sandbox: Sandbox, image: Image) -> Release:
    return Release(sandbox, image)


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    """Prints the figures that tests recorded."""
    for report in terminalreporter.stats.get("passed", []):
        for name, value in report.user_properties:
            terminalreporter.write_line(f"{name}: {value}")
