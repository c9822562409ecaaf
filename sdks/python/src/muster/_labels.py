"""The labels that a worker reports."""

from __future__ import annotations

import os
from collections.abc import Mapping

from . import _values as check

_BUILD_LABEL = "muster.build"
_BUILD_BYTES_MAX = 128


def worker_labels(labels: Mapping[str, str], build: str | None, field: str = "build") -> dict[str, str]:
    """Adds the build id to the labels. `None` selects `MUSTER_BUILD`, and an empty id means no build."""
    result = check.pairs("labels", labels)
    if build is None and _BUILD_LABEL in result:
        return result
    if build is None:
        field, build = "MUSTER_BUILD", os.environ.get("MUSTER_BUILD", "")
    if check.text(field, build, _BUILD_BYTES_MAX):
        result[_BUILD_LABEL] = build
    return check.pairs("labels", result)
