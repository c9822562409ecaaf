"""Reads the shipped files."""

from pathlib import Path
from typing import Any

import yaml

SHIPPED = Path(__file__).resolve().parents[2] / "packaging" / "monitoring"
RULES = SHIPPED / "prometheus-rules.yaml"


def manifest(file: str, kind: str) -> Any:
    """Returns the Kubernetes object of this kind in a shipped file."""
    (found,) = (item for item in yaml.safe_load_all((SHIPPED / file).read_text()) if item["kind"] == kind)
    return found


def alert_rules() -> dict[str, Any]:
    return {rule["alert"]: rule for group in yaml.safe_load(RULES.read_text())["groups"] for rule in group["rules"]}
