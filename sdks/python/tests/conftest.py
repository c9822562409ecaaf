import contextlib
import os
import uuid

import pytest

from harness import WorkerProcess
from muster_harness import TIMEOUT, Cluster, running_postgres
from postgres import Postgres

pytest_plugins = ["pytest_muster"]

for variable in ("MUSTER_ADDRESS", "MUSTER_TENANT", "MUSTER_KEY", "MUSTER_CA", "MUSTER_KEYRING", "MUSTER_BUILD"):
    os.environ.pop(variable, None)


@pytest.fixture(scope="session")
def cluster(tmp_path_factory):
    with Cluster(tmp_path_factory.mktemp("cluster"), 1) as cluster:
        yield cluster


@pytest.fixture
def app(cluster):
    from jobs import app

    app.configure(address=cluster.address, timeout=TIMEOUT, attempt_timeout=TIMEOUT, keyring=None, tenant=None)
    return app


@pytest.fixture(scope="session")
def shared_worker(cluster):
    with WorkerProcess(
        cluster.directory, "-q", "default", "--session-ttl=2m", MUSTER_ADDRESS=cluster.address
    ) as worker:
        worker.wait_for_log("Connected")
        yield worker


@pytest.fixture
def queue():
    """A queue that the shared worker does not serve."""
    return f"queue-{uuid.uuid4()}"


@pytest.fixture
def start_worker(app, cluster, queue, tmp_path):
    with contextlib.ExitStack() as stack:

        def start(*arguments, **variables):
            variables = {"MUSTER_ADDRESS": cluster.address, **variables}
            return stack.enter_context(
                WorkerProcess(
                    tmp_path, "-q", queue, "--session-ttl=2m", "--reconnect-grace=0s", *arguments, **variables
                )
            )

        yield start


@pytest.fixture(scope="session")
def postgres(cluster, tmp_path_factory):
    """A database with the default outbox table and a running relay."""
    if "MUSTER_POSTGRES_BIN" not in os.environ:
        pytest.skip("needs PostgreSQL, which scripts/sdk-python installs")
    with running_postgres() as url:
        postgres = Postgres(url, tmp_path_factory.mktemp("outbox"))
        postgres.create_outbox()
        with postgres.relay(cluster):
            yield postgres
