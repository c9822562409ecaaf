"""The examples of the README, the outbox guide and the Python reference."""

import contextvars
import shutil
import subprocess
import sys
import time
from collections.abc import AsyncIterator, Iterator
from unittest.mock import AsyncMock, Mock

import psycopg
import sqlalchemy
from sqlalchemy.orm import Session

import muster
from harness import TESTS, WorkerProcess, environment
from muster_harness import TIMEOUT, eventually

app = muster.App()
request_id = contextvars.ContextVar("request_id", default="request-17")
durations, Pool = Mock(), Mock(return_value=AsyncMock())


@app.middleware
def timed(job: muster.Context) -> Iterator[None]:  # Wraps each attempt.
    started = time.monotonic()
    try:
        yield
    finally:
        durations.observe(job.kind, time.monotonic() - started)


@app.before_enqueue
def add_request_id(kind: str, metadata: dict[str, str]) -> None:
    metadata["request_id"] = request_id.get()


@app.resource
async def database() -> AsyncIterator[Pool]:  # Handlers call database.get().
    async with Pool() as pool:
        yield pool


@app.job("receipt.send", queue="mail", timeout="2m")
def send_receipt(order: int) -> str: ...


@app.job("request.find")
async def find_request() -> str:
    await database.get().execute()
    return muster.current().metadata["request_id"]


def test_middleware_and_resources(muster_server):
    muster_server.work(app)
    assert find_request.enqueue().result(TIMEOUT) == "request-17"
    assert durations.observe.call_args.args[0] == "request.find"


def test_outbox(postgres, cluster):
    url = postgres.url
    engine = sqlalchemy.create_engine(
        url.replace("postgresql:", "postgresql+psycopg:"), poolclass=sqlalchemy.NullPool
    )
    postgres.execute("CREATE TABLE orders (id integer)")
    with psycopg.connect(url) as connection:
        connection.execute("INSERT INTO orders (id) VALUES (17)")
        app.outbox(connection).enqueue(send_receipt.prepare(order=17))

    with Session(engine) as session, session.begin():  # SQLAlchemy
        session.execute(sqlalchemy.text("INSERT INTO orders (id) VALUES (18)"))
        app.outbox(session).enqueue(send_receipt.prepare(order=18))
    client = muster.Client(address=cluster.address, timeout=TIMEOUT)
    eventually(lambda: len(list(client.list_jobs(kind="receipt.send"))) == 2)


def test_readme(cluster, tmp_path):
    cluster.cli("tenant", "create", "readme")
    shutil.copy(TESTS.parent / "examples" / "greet.py", tmp_path / "jobs.py")
    variables = {"MUSTER_ADDRESS": cluster.address, "MUSTER_TENANT": "readme"}
    options = {"cwd": tmp_path, "env": environment(**variables), "timeout": TIMEOUT}
    with WorkerProcess(tmp_path, **variables) as worker:
        worker.wait_for_log("Connected")
        output = subprocess.check_output([sys.executable, "jobs.py"], **options)
    assert output == b"Hello, Ada!\n"
