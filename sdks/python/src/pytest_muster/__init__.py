"""The pytest plugin. It is a separate package, so that test runs that do not use it never import the SDK and gRPC."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from muster.testing import Server


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "muster_server(start_time, seed, timeout): configure the muster_server fixture")


@pytest.fixture
def muster_server(request: pytest.FixtureRequest) -> Iterator[Server]:
    """A temporary Muster cluster for this test alone. See `muster.testing.Server`."""
    from muster.testing import Server

    marker = request.node.get_closest_marker("muster_server")
    with Server(*marker.args, **marker.kwargs) if marker else Server() as server:
        yield server
        if log := server.log():
            request.node.add_report_section("teardown", "muster test-server", log)
