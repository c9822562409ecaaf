import re
from pathlib import Path

ROOT = Path(__file__).parents[2]
VERSIONED = [
    "Cargo.toml",
    "sdks/python/src/muster/__init__.py",
    "sdks/typescript/package.json",
    "packaging/compose/compose.yaml",
    "packaging/helm/muster/Chart.yaml",
]


def test_release_needs_matching_versions_and_publishes_nothing_without_tokens(checkout):
    version = re.search(r'^version = "(.*)"', (ROOT / "Cargo.toml").read_text(), re.MULTILINE)[1]
    for name in VERSIONED:
        checkout.write(name, (ROOT / name).read_text())
    checkout.write("CHANGELOG.md", f"## {version} (unreleased)\n")
    assert "Cargo.toml does not match" in checkout.run("scripts/release", "check", "v0.0.1", status=1)
    assert "CHANGELOG.md does not match" in checkout.run("scripts/release", "check", f"v{version}", status=1)
    checkout.write("CHANGELOG.md", f"## {version}\n")
    assert checkout.run("scripts/release", "publish", f"v{version}", "artefacts").count("not publishing") == 3
